"""The body of a log record: JSON with the whole roster, so that a reader can start at any record. Pure.

Readers ignore keys that they do not know. Any other change of the format needs a new log.VERSION.
"""

import base64
import json

from libo2cb.engine.o2cb.roster import Client, Entry, Roster
from protocol.frozen import FrozenMap, frozen
from protocol.json_messages import MALFORMED


@frozen
class Record:
    """One entry of the log: either a change of the roster, or messages.

    Attributes:
        roster: the state after this record.
        writer: node and pid of the process that wrote it.
        sender: the client that sent the messages, if there are any.
        messages: in the order in which they were sent.
    """

    roster: Roster
    writer: tuple[int, int] = (0, 0)
    sender: Client | None = None
    messages: tuple[bytes, ...] = ()


def encode(record: Record) -> str:
    """Return the record as one line of ASCII."""
    roster = record.roster
    fields = {
        "log": roster.log_id,
        "ring": roster.ring,
        "nodes": dict(roster.nodes),
        "clients": sorted(roster.clients),
        "writer": record.writer,
        "sender": record.sender,
        "messages": [base64.b64encode(message).decode() for message in record.messages],
    }
    return json.dumps(fields, separators=(",", ":"))


def decode(text: str) -> Record:
    """Parse a record whose checksum has been verified.

    Raises:
        ValueError: it is not a record.
    """
    try:
        fields = json.loads(text)
        nodes = {
            int(number): Entry(str(boot), bool(member), tuple((str(region), int(value)) for region, value in armed))
            for number, (boot, member, armed) in fields["nodes"].items()
        }
        clients = frozenset(_client(*each) for each in fields["clients"])
        node, pid = map(int, fields["writer"])
        record = Record(
            Roster(str(fields["log"]), int(fields["ring"]), FrozenMap(nodes), clients),
            (node, pid),
            _client(*fields["sender"]) if fields["sender"] else None,
            tuple(base64.b64decode(message, validate=True) for message in fields["messages"]),
        )
    except MALFORMED as error:
        raise ValueError(f"a field is missing or malformed ({error!r})") from error
    if not {client.node for client in clients} <= set(record.roster.members):
        raise ValueError("it lists a process on a node that is not a member")
    return record


def _client(channel: str, *numbers: int) -> Client:
    return Client(str(channel), *map(int, numbers))
