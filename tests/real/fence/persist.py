"""A stand-in for sg_persist, mpathpersist and nvme: persist.py TOOL INITIATOR ARGUMENT... A disk is a JSON file.

It follows SPC-4 for reservations of type 5, and prints what Debian's tools print. A preempted initiator gets a unit
attention. If the script DISK.INITIATOR.ACTION exists, it is removed and run before that command is carried out.
With "cannot_save" the disk answers as LIO does without its directory pr/. "prkey" is multipathd's stored key.
"fails" gives the exit code of an action that is refused, and "fails_after" that of one that is carried out first.
With "blank" it answers that it has neither keys nor a reservation, and with "ignores" a preemption changes nothing.
With "unenforced" it accepts the writes of an initiator without a key. "aborts" counts the preemptions with an abort.
With "lacks_abort" it refuses those as unknown commands, as tgt does.
"""

# It starts very often, so it does without pathlib and subprocess.
# ruff: noqa: PTH104, PTH110, PTH123, S606

import fcntl
import json
import os
import sys

NOT_READY, SYNTAX_ERROR, ILLEGAL_REQUEST, UNIT_ATTENTION, MISCOMPARE, CONFLICT, NO_DEVICE = 2, 1, 5, 6, 14, 24, 15
ACTIONS = {
    "--lba=0": "write",
    "flush": "write",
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
    "-C": "clear",
    "--rrela=1": "clear",
    "--preempt-abort": "preempt",
    "resv-report": "keys",
    "id-ns": "capabilities",
    "--rrega=0": "ignore",
    "--rrega=2": "register",
    "--racqa=0": "reserve",
    "--racqa=1": "preempt",
    "--racqa=2": "preempt",
}


def empty():
    return {"keys": {}, "holder": None, "attention": [], "log": [], "aptpl": False, "aborts": 0}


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


def show_nvme(action, disk):
    entries = [{"cntlid": 65535, "rcsts": 0, "rkey": key, "hostid": host} for host, key in disk["keys"].items()]
    report = {"rtype": 5 * (disk["holder"] is not None), "regctl": len(entries), "ptpls": int(disk["aptpl"])}
    rescap = disk.get("rescap", 0xFE | disk.get("capable", True))
    print(json.dumps({"rescap": rescap} if action == "capabilities" else {**report, "regctlext": entries}, indent=2))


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
    elif action == "clear":
        disk.update(keys={}, holder=None)
    elif other not in keys.values():
        return False
    elif not disk.get("ignores"):
        takes_over = keys.get(disk["holder"]) == other
        for each in [each for each, key in keys.items() if key == other and not (takes_over and each == me)]:
            del keys[each]
            disk["attention"] += [each] if each != me else []
        disk["holder"] = me if takes_over else disk["holder"]
    disk["log"].append(f"{me} {action}")
    return True


def try_write(tool, me, disk):
    """COMPARE AND WRITE of a block that does not match, or Flush."""
    if disk["holder"] is None or me in disk["keys"] or disk.get("unenforced"):
        return 0 if tool == "nvme" else MISCOMPARE
    return conflict(tool)


def conflict(tool):
    print("NVMe status: Conflict(0x4083)" if tool == "nvme" else "PR out: Reservation conflict", file=sys.stderr)
    return 1 if tool == "nvme" else CONFLICT


def carry_out(tool, me, action, disk, words):
    """Returns the exit code."""

    def key(*names):
        text = next((words[words.index(name) + 1] for name in names if name in words), "0")
        return int(text, 10 if tool == "nvme" else 16)

    new, persistent = key("-S", "--param-sark", "--nrkey", "--prkey"), "-Z" in words or "--cptpl" in words
    if me in disk["attention"] and tool == "sg":  # mpathpersist retries by itself
        disk["attention"].remove(me)
        return UNIT_ATTENTION
    aborts = "-A" in words or "--preempt-abort" in words or key("--racqa") == 2
    unknown = (persistent and not disk.get("capable", True)) or (aborts and disk.get("lacks_abort", False))
    if unknown and aborts and tool == "nvme":
        print("NVMe status: Invalid Field in Command(0x4002)", file=sys.stderr)
        return 1
    if code := disk.get("fails", {}).get(action) or ILLEGAL_REQUEST * unknown:
        print("Illegal request" if code == ILLEGAL_REQUEST else "Transport error", file=sys.stderr)
        return code
    if "--eds" in words and disk.get("short_host_ids"):
        print("NVMe status: Host Identifier Inconsistent Format(0x4018)", file=sys.stderr)
        return 1
    if action == "write":
        return try_write(tool, me, disk)
    if action in {"keys", "reservation", "capabilities"}:
        shown = empty() if disk.get("blank") else disk
        return show_nvme(action, shown) if tool == "nvme" else show(tool, action, shown)
    if tool == "mpath" and action == "register" and disk.get("prkey", new) != new:
        print("configured reservation key doesn't match", file=sys.stderr)
        return SYNTAX_ERROR
    taken = tool == "nvme" and action == "ignore" and disk["keys"].get(me, new) != new
    if taken or not change(disk, me, action, key("-K", "--param-rk", "--crkey"), new):
        return conflict(tool)
    disk["aborts"] += aborts
    if action in {"ignore", "register"} and disk.get("cannot_save"):
        print("PR out (Register): Device not ready", file=sys.stderr)
        return NOT_READY
    if action in {"ignore", "register"}:
        disk["aptpl"] = persistent or (tool == "nvme" and disk["aptpl"])
    return disk.get("fails_after", {}).get(action)


def main(tool, me, *arguments):
    if "-V" in arguments:
        return 0
    words = [part for word in arguments for part in word.split("=", 1)]
    path = os.path.realpath(words[words.index("-d") + 1] if "-d" in words else words[-1])
    action = next(ACTIONS[word] for word in (*arguments, *words) if word in ACTIONS)
    if os.path.exists(hook := f"{path}.{me}.{action}"):
        os.rename(hook, f"{hook}.ran")
        if os.spawnl(os.P_WAIT, "/bin/sh", "sh", f"{hook}.ran"):
            return 99
    if not os.path.exists(path):
        return NO_DEVICE
    with open(path, "r+") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        disk = json.load(file)
        code = carry_out(tool, me, action, disk, words)
        # In one write, so that a node that is powered off just now leaves a whole file.
        os.pwrite(file.fileno(), json.dumps(disk).ljust(file.tell()).encode(), 0)
    return code


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
