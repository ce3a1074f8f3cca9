"""Adds, changes and drops each flag on a used data directory.

A client that worked before a restart must work after it, unless `check` has named it. One that has worked with some
flags must work again when they return.
"""

import argparse
import os
import re
import shutil
import sys
import tempfile
import time
from pathlib import Path

from testbed.isolation import run_isolated

from . import backends, clients
from .changes import CHANGES, Change, unclassified
from .clients import Client
from .machine import Machine, shell, write_files


def failures(expected: list[Client], timeout: float) -> list[str]:
    """Waits for clients to work, and describes those that do not."""
    deadline = time.monotonic() + timeout
    found = []
    for client in expected:
        while (failure := client.failure()) and time.monotonic() < deadline:
            time.sleep(0.1)
        if failure:
            found.append(f"{client.name}: {failure}")
    return found


class Installation:
    """A used data directory, to which each change is made afresh."""

    def __init__(self, machine: Machine, timeout: float) -> None:
        self.machine = machine
        self.timeout = timeout
        write_files()
        assert machine.start(), machine.server.log()
        shell("for name in a b; do cat data/pki/ca.crt $name-ca.crt > $name-both.crt; done")
        backends.start(machine)
        clients.populate(machine)
        tasks = list(clients.tasks(machine))
        assert not (failed := failures(tasks, 60)), failed
        self.tasks = {task.name for task in tasks}
        self.holders = self._new_holders()
        assert len(self.holders) == 10, [holder.name for holder in self.holders]
        machine.run("backup", "first.tar")
        machine.configure("")
        shutil.copytree("data", "used")

    def _new_holders(self) -> set[Client]:
        return {holder for holder in clients.holders(self.machine) if not holder.failure()}

    def walk(self, change: Change, steps: list[str]) -> list[str]:
        """Restarts with each of these flags in turn, and returns the faults of the first step that has any."""
        machine = self.machine
        machine.configure("")
        shell("rm -r data; cp -a used data")
        # The holders and tasks that work with the flags of each earlier step.
        working = {"": (self.holders, self.tasks)}
        last = ""
        for wanted in steps:
            machine.configure(flags := wanted)
            findings = machine.check()
            step = f"from [{last}] to [{flags}], where check said {findings}"
            if any(line.startswith("error") for line in findings):
                if change.is_harmless:
                    return [step]
                # An operator who starts it all the same can go back.
                machine.start("listening|serving|^ready$")
                machine.configure(flags := last)
            if not machine.start():
                return [step, machine.server.log()]
            tasks = list(clients.tasks(machine))
            before = [*working[last][0], *(task for task in tasks if task.name in working[last][1])]
            expected = {client for client in before if not client.is_named(findings)}
            faults = ["a false alarm"] if change.is_harmless and findings else []
            if flags in working:
                expected |= working[flags][0] | {task for task in tasks if task.name in working[flags][1]}
            if faults := faults + failures(list(expected), self.timeout):
                return [step, *faults]
            held = expected.difference(tasks) | (set() if flags in working else self._new_holders())
            working[flags] = (held, {task.name for task in expected.intersection(tasks)})
            last = flags
        return []

    def restore(self) -> list[str]:
        """Restores the first backup over the changed directory, and returns the first clients that then fail."""
        self.machine.configure("")
        self.machine.run("restore", "--force", "first.tar")
        assert self.machine.start(), self.machine.server.log()
        return failures(list(self.holders), self.timeout)


def main() -> int:
    """Runs the changes, and prints their faults."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("server", type=lambda path: Path(path).resolve())
    parser.add_argument("--short", action="store_true", help="make fewer changes, and undo only the whole of each")
    parser.add_argument("--only", default="", metavar="PATTERN", help="make the changes whose flags match this")
    parser.add_argument("--timeout", type=float, default=60, help="seconds for clients to work after a start")
    parser.add_argument("--isolated", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if not options.isolated:
        return run_isolated("faults.flag_changes", [])
    os.chdir(tempfile.mkdtemp())
    machine = Machine(options.server)
    assert not (flags := unclassified(machine.run("reference", "markdown"))), f"update changes.py for {flags}"
    installation = Installation(machine, options.timeout)
    failed = 0
    for change in CHANGES:
        if re.search(options.only, change.flags) and (change.is_in_short_run or not options.short):
            first, second = change.values()
            steps = [first, second, ""] if options.short else [first, second, first, "", first]
            faults = installation.walk(change, steps)
            if not faults and (change.is_harmless or not options.short):
                faults = installation.restore()
            print(f"{'FAILED' if faults else 'ok'}: {change.flags}", *faults, sep="\n    ", flush=True)
            failed += bool(faults)
    return int(failed > 0)


if __name__ == "__main__":
    sys.exit(main())
