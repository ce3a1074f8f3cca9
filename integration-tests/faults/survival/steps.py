"""What operators do, and what happens to them. Each step begins and ends with a running server."""

import hashlib
import re
import shutil
import signal
import time
from collections.abc import Callable
from random import Random

from testbed.client import until
from testbed.continuous import IDENTITY

from . import invariants
from .installation import SECRETS, Installation, read_state
from .machine import MAPS, TIMEOUT, printed_flags

Step = Callable[[Installation, Random], None]
# A step that repeats recent times, one within the longer retention, and one beyond it.
CLOCK_STEPS = [8, 600, 5 * 86400]


def restart(site: Installation, _: Random) -> None:
    """Stops the server right after a write, and starts it."""
    site.write()
    _stop(site)
    site.machine.start()


def crash_loop(site: Installation, random: Random) -> None:
    """Kills the server again and again, each time at about its first upload."""
    for _ in range(3):
        site.write()
        time.sleep(random.uniform(0, 0.3))
        site.machine.server.end()
        site.machine.start()


def clock_forward(site: Installation, random: Random) -> None:
    """Sets the clock of the running server forward."""
    site.clock.step(random.choice(CLOCK_STEPS))


def clock_back(site: Installation, random: Random) -> None:
    """Sets the clock of the running server back."""
    site.clock.step(-random.choice(CLOCK_STEPS))


def boot_with_wrong_clock(site: Installation, random: Random) -> None:
    """Starts the server with a wrong clock, and corrects that later."""
    error = random.choice(CLOCK_STEPS) * random.choice([-1, -1, 1])
    site.machine.server.end()
    site.clock.reboot()
    site.clock.step(error)
    # Nothing tells a fast clock at a start from a long time without power.
    site.model.skipped += max(error, 0)
    site.machine.start()
    site.write()
    site.settle()
    site.clock.step(-error)


def sleep(site: Installation, random: Random) -> None:
    """Lets time pass while the machine is off, or the server is frozen. The uptime does not follow."""
    seconds = random.choice([1500, 7200])
    site.write()
    if random.random() < 0.5:
        _stop(site)
        site.clock.reboot()
    site.machine.server.send(signal.SIGSTOP)
    site.clock.step(seconds)
    site.model.skipped += seconds
    site.machine.server.send(signal.SIGCONT)
    site.machine.start()


def clone(site: Installation, _: Random) -> None:
    """Runs a copy of the machine's disk with the same flags, beside the quiet original."""
    shutil.rmtree(site.spare.directory / "data", ignore_errors=True)
    site.machine.server.send(signal.SIGSTOP)
    time.sleep(0.1)
    shutil.copytree(site.machine.directory / "data", site.spare.directory / "data")
    site.machine.server.send(signal.SIGCONT)
    site.spare.flags = site.machine.flags
    _use_copy(site)


def drill(site: Installation, random: Random) -> None:
    """Restores beside the quiet original, and runs a copy that writes, without or with the original's URL."""
    succeeded, output = _restore_to_spare(site)
    if succeeded:
        site.spare.flags = printed_flags(output)
        _use_copy(site, *random.choice([[], [f"--backup-url={site.machine.url}"]]))


def destination_absent(site: Installation, _: Random) -> None:
    """Unmounts the directory, or takes the bucket away."""
    site.destination.make("absent")


def destination_full(site: Installation, _: Random) -> None:
    """Leaves the destination no free space."""
    site.destination.make("full")


def destination_pruned(site: Installation, random: Random) -> None:
    """Deletes objects behind the server's back: all, the bases, the newest segment or any one."""
    names = site.destination.objects()
    bases, segments = ([name for name in names if kind in name] for kind in ("/base_", "/segment_"))
    kind, place = random.randrange(4), int(random.random() * len(names))
    for name in [names, bases, segments[-1:], names[place : place + 1]][kind]:
        site.destination.delete(name)
    site.model.release()
    invariants.healthy_means_restorable(site)


def prune(site: Installation, _: Random) -> None:
    """Runs `prune` with the server's retention."""
    succeeded, output = site.machine.run("prune", site.machine.url, f"--backup-url-retention={site.model.retention}s")
    assert succeeded or site.destination.condition == "absent" or "holds no backup" in output, output


def rotate_key(site: Installation, _: Random) -> None:
    """Adds an encryption key, rewrites the Secrets with it, and removes the old one."""
    site.key += 1
    _reload_keys(site, site.key, site.key - 1)
    for path in site.model.state:
        if path.startswith(SECRETS):
            site.put(path)
    _reload_keys(site, site.key)


def repair(site: Installation, _: Random) -> None:
    """Damages a value on the disk, and repairs it from the backup."""
    machine, path = site.machine, f"{MAPS}/object0"
    site.put(path)
    recover(site)
    _stop(site)
    value = site.model.state[path].encode()
    for file in (machine.directory / "data/store").glob("store.*"):
        file.write_bytes(file.read_bytes().replace(value, value.upper()))
    flags = "--data-dir=data", f"--from-backup={machine.url}", f"--identity={IDENTITY}"
    succeeded, output = machine.run("repair", "repaired", *flags)
    assert succeeded and re.search("from backup: .*/object0", output), output
    shutil.rmtree(machine.directory / "data")
    (machine.directory / "repaired").rename(machine.directory / "data")
    machine.start()
    assert read_state(machine) == site.model.state, output


def replace_machine(site: Installation, _: Random) -> None:
    """Loses the data directory, and goes on from a restore."""
    recover(site)
    site.machine.server.end()
    succeeded, output = _restore_to_spare(site)
    assert succeeded, output
    shutil.rmtree(site.machine.directory / "data")
    (site.spare.directory / "data").rename(site.machine.directory / "data")
    site.machine.start()
    assert read_state(site.machine) == site.model.state


def recover(site: Installation) -> None:
    """Ends any outage, after which the server has to complete its backup by itself."""
    site.destination.make("working")
    site.settle()
    is_complete = until(lambda: site.restore_own().state == site.model.state, TIMEOUT, 3)
    assert is_complete, f"the backup does not recover: {site.restore_own()}"


def _stop(site: Installation) -> None:
    # A shutdown would wait for a failing destination.
    site.machine.server.end(signal.SIGTERM if site.destination.condition == "working" else signal.SIGKILL)


def _restore_to_spare(site: Installation) -> tuple[bool, str]:
    shutil.rmtree(site.spare.directory / "data", ignore_errors=True)
    succeeded, output = site.spare.restore()
    return (True, output) if succeeded else site.spare.restore(*site.own_branch(output))


def _use_copy(site: Installation, *flags: str) -> None:
    copy = site.spare
    copy.start(*flags)
    copy.request("DELETE", SECRETS)
    copy.write("copy")
    time.sleep(1)
    copy.server.end(signal.SIGTERM if site.destination.condition == "working" else signal.SIGKILL)
    invariants.healthy_means_restorable(site)


def _reload_keys(site: Installation, *numbers: int) -> None:
    site.set_keys(*numbers)
    digest = hashlib.sha256((site.machine.directory / "keys.json").read_bytes()).hexdigest().encode()
    time.sleep(0.7)
    assert until(lambda: digest in site.machine.request("GET", "/metrics").content, TIMEOUT, 0.5), "no reload"


STEPS: dict[str, Step] = {
    step.__name__: step
    for step in (
        restart,
        crash_loop,
        clock_forward,
        clock_back,
        boot_with_wrong_clock,
        sleep,
        clone,
        drill,
        destination_absent,
        destination_full,
        destination_pruned,
        prune,
        rotate_key,
        repair,
        replace_machine,
    )
}
