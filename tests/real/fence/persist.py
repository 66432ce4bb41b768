"""A stand-in for sg_persist and mpathpersist: persist.py TOOL INITIATOR ARGUMENT... A disk is a JSON file.

It follows SPC-4 for reservations of type 5, and prints what Debian's tools print. A preempted initiator gets a unit
attention. If the script DISK.INITIATOR.ACTION exists, it is removed and run before that command is carried out.
With "cannot_save" the disk answers as LIO does without its directory pr/. "prkey" is multipathd's stored key.
"""

# It starts very often, so it does without pathlib and subprocess.
# ruff: noqa: PTH104, PTH110, PTH123, S606

import fcntl
import json
import os
import sys

NOT_READY, SYNTAX_ERROR, UNIT_ATTENTION, CONFLICT, NO_DEVICE = 2, 1, 6, 24, 15
ACTIONS = {
    "-k": "keys",
    "-r": "reservation",
    "-c": "capabilities",
    "-G": "register",
    "--register": "register",
    "-I": "ignore",
    "--register-ignore": "ignore",
    "-R": "reserve",
    "--reserve": "reserve",
    "-A": "preempt",
    "-P": "preempt",
    "--preempt-abort": "preempt",
}


def empty():
    return {"keys": {}, "holder": None, "attention": [], "log": [], "aptpl": False}


def show(tool, action, disk):
    keys, head = list(disk["keys"].values()), f"  PR generation={len(disk['log']):#x}, "
    if action == "capabilities":
        print("Report capabilities response:")
        print(f"  Persist Through Power Loss Capable(PTPL_C): {int(disk.get('capable', True))}")
        print(f"  Persist Through Power Loss Active(PTPL_A): {int(disk['aptpl'])}")
        print(f"      Write Exclusive, registrants only: {int(disk.get('type5', True))}")
    elif action == "keys":
        count = (
            "1 registered reservation key follows:"
            if len(keys) == 1
            else f"{len(keys)} registered reservation keys follow:"
        )
        none = "there are NO registered reservation keys" if tool == "sg" else "\t0 registered reservation key."
        print(head + (count if keys else none), *(f"    {key:#x}" for key in keys), sep="\n")
    elif disk["holder"] is None:
        print(f"{head}there is NO reservation held")
    else:
        key, kind = disk["keys"][disk["holder"]], "Write Exclusive, registrants only"
        sg = f"    Key={key:#x}\n    scope: LU_SCOPE,  type: {kind}"
        print(
            f"{head}Reservation follows:",
            sg if tool == "sg" else f"   Key = {key:#x}\n  scope = LU_SCOPE, type = {kind}",
            sep="\n",
        )


def change(disk, me, action, own, other):
    """Returns whether the disk accepts the command."""
    keys = disk["keys"]
    if action != "ignore" and keys.get(me, 0) != own:
        return False
    if action == "register" and own == other:  # the test of a connection, which changes nothing
        return True
    if action in {"ignore", "register"}:
        keys[me] = other
    elif me not in keys or (action == "reserve" and disk["holder"] not in {None, me}):
        return False
    elif action == "reserve":
        disk["holder"] = me
    elif other not in keys.values():
        return False
    else:
        takes_over = keys.get(disk["holder"]) == other
        for each in [each for each, key in keys.items() if key == other and not (takes_over and each == me)]:
            del keys[each]
            disk["attention"] += [each] if each != me else []
        disk["holder"] = me if takes_over else disk["holder"]
    disk["log"].append(f"{me} {action}")
    return True


def main(tool, me, *arguments):
    if "-V" in arguments:
        return 0
    words = [part for word in arguments for part in word.split("=", 1)]

    def value(*names):
        return next((words[words.index(name) + 1] for name in names if name in words), "0")

    path, action = os.path.realpath(value("-d")), next(ACTIONS[word] for word in words if word in ACTIONS)
    if os.path.exists(hook := f"{path}.{me}.{action}"):
        os.rename(hook, f"{hook}.ran")
        if os.spawnl(os.P_WAIT, "/bin/sh", "sh", f"{hook}.ran"):
            return 99
    if not os.path.exists(path):
        return NO_DEVICE
    with open(path, "r+") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        disk, code, new = json.load(file), 0, int(value("-S", "--param-sark"), 16)
        if me in disk["attention"] and tool == "sg":  # mpathpersist retries by itself
            disk["attention"].remove(me)
            code = UNIT_ATTENTION
        elif "-i" in words:
            show(tool, action, disk)
        elif tool == "mpath" and action == "register" and disk.get("prkey", new) != new:
            print("configured reservation key doesn't match", file=sys.stderr)
            code = SYNTAX_ERROR
        elif not change(disk, me, action, int(value("-K", "--param-rk"), 16), new):
            print("PR out: Reservation conflict", file=sys.stderr)
            code = CONFLICT
        elif action in {"ignore", "register"} and disk.get("cannot_save"):
            print("PR out (Register): Device not ready", file=sys.stderr)
            code = NOT_READY
        elif action in {"ignore", "register"}:
            disk["aptpl"] = "-Z" in words
        # In one write, so that a node that is powered off just now leaves a whole file.
        os.pwrite(file.fileno(), json.dumps(disk).ljust(file.tell()).encode(), 0)
    return code


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
