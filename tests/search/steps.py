"""Executes single steps of the model from a saved state."""

from tests.search.canon import Canon
from tests.search.checks import InvariantViolation
from tests.search.fencing import model_of
from tests.search.scenario import Option, Scenario
from tests.search.states import Saved, States


class Steps:
    """The model of a scenario, which can take a step from any of its states.

    Args:
        scenario: the searched configuration.

    Attributes:
        model: the model, in the state after the last step.
        canon: the search's store of parts.
        states: the search's states.
        count: steps so far.
        bad: the invariant that the last step violated, until it is cleared.
    """

    def __init__(self, scenario: Scenario) -> None:
        self.cluster = model_of(scenario)
        self.canon = Canon(places=scenario.budget.unreceived > 0)
        self.states = States(self.cluster, self.canon)
        self.count = 0
        self.bad: str | None = None

    def take(self, saved: Saved, option: Option) -> bool:
        """Take a step from a saved state, and return whether it was possible. A violation is stored in `bad`."""
        self.states.load(saved)
        return self.go_on(option)

    def go_on(self, option: Option) -> bool:
        """Take a step from the current state."""
        self.count += 1
        try:
            return self.cluster.take(option)
        except InvariantViolation as e:
            self.bad = str(e)
            return True

    def well(self, saved: Saved, *options: Option) -> bool:
        """Take these steps in order, and return whether all were possible and violated no invariant."""
        self.states.load(saved)
        return all(self.go_on(option) and self.clear_violation() for option in options)

    def clear_violation(self) -> bool:
        """Clear the violation of the last step, and return whether there was none."""
        bad, self.bad = self.bad, None
        return bad is None


__all__ = ["Steps"]
