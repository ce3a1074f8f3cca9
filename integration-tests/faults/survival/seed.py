"""One seed: an operator's steps in a random order, with the invariants after each."""

import re
from random import Random

from testbed.client import until

from . import invariants
from .destinations import Bucket, Directory
from .installation import GENERATION, SECRETS, Installation
from .machine import TIMEOUT, Machine
from .steps import STEPS, recover


def run(machine: Machine, seed: int, names: list[str], count: int) -> str:
    """Runs `count` of the named steps, and describes the run. Odd seeds use the bucket, and even ones a directory."""
    random, done = Random(seed), []
    site = Installation(machine, Bucket(machine) if seed % 2 else Directory(machine), Random(random.random()))
    try:
        machine.start()
        site.put(f"{SECRETS}/object0")
        site.settle()
        assert not (found := invariants.complaints(site)), f"a false alarm: {found}"
        for name in random.choices(names, k=count):
            if random.random() < 0.4 and site.destination.condition != "working":
                done.append("(destination back)")
                site.destination.make("working")
            done.append(name)
            site.note_moment()
            STEPS[name](site, Random(random.random()))
            site.write()
            site.settle()
            _check(site)
        done.append("(end)")
        _check_recovery(site)
    except AssertionError as error:
        listing = machine.run("restore", machine.url, "--list")[1]
        error.add_note(f"Retention: {site.model.retention} s. Steps: {' '.join(done)}\n{listing}")
        raise
    finally:
        site.spare.server.end()
        machine.server.end()
        site.destination.close()
    return ", ".join(f"{number} {what}" for what, number in sorted(site.counts.items()))


def _check(site: Installation) -> None:
    invariants.healthy_means_restorable(site)
    invariants.retained_objects_stay(site)
    if site.destination.condition != "absent":
        invariants.at_is_right(site, site.model.moments[-1])
        invariants.retained_moment_stays(site)


def _check_recovery(site: Installation) -> None:
    """A server that always raises the alarm, or a restore that always refuses, would keep the invariants too."""
    recover(site)
    assert until(lambda: _is_calm(site), TIMEOUT, 2), f"a false alarm: {invariants.complaints(site)}"
    invariants.healthy_means_restorable(site)
    if not site.counts["moments"]:
        # This leaves behind all times that the clock has shown.
        site.clock.step(365 * 86400)
        site.write()
        site.settle()
        site.note_moment()
        site.write()
        site.settle()
        moment = site.model.moments[-1]
        assert invariants.at_is_right(site, moment) or not site.model.is_retained(moment.elapsed), "--at always refuses"


def _is_calm(site: Installation) -> bool:
    """Returns whether `check` has no complaint. Deletes the branches that it warns of, as it advises."""
    found = invariants.complaints(site)
    for branch in re.findall(GENERATION, " ".join(line.partition("does not write to:")[2] for line in found)):
        succeeded, output = site.machine.run("prune", site.machine.url, f"--generation={branch}")
        assert succeeded, output
    return not found
