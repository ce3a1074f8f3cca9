"""The three promises of a continuous backup."""

import math
import re
import time
from datetime import UTC, datetime

from .installation import Installation
from .model import Moment


def complaints(site: Installation) -> list[str]:
    """Returns the errors and warnings that `check` has about the backup."""
    report = site.machine.run("check", "--data-dir=data")[1]
    return re.findall(r"(?im)^(?:error|warning):.*backup.*", report)


def healthy_means_restorable(site: Installation) -> None:
    """1. If the lag and `check` say healthy, a restore on an empty machine has every write older than the lag."""
    now, lag = time.monotonic(), site.machine.metric("lag_seconds")
    promised = site.model.states(now - lag, math.inf)
    if site.destination.condition != "absent" and site.restore().state in promised:
        site.counts["restores"] += 1
        return
    # `check` matters only now. The server may have mended the backup meanwhile, so the restore is repeated after it.
    found = complaints(site)
    if {} in promised or any(line.lower().startswith("error") for line in found):
        site.counts["alarms"] += 1
        return
    # A warning excuses a question about branches, and no more.
    restored = site.restore_own() if found else site.restore()
    assert restored.state in promised, f"invariant 1: the lag is {lag:.1f} s and check says {found}, but {restored}"
    site.counts["restores"] += 1


def at_is_right(site: Installation, moment: Moment) -> bool:
    """2. `--at` gives the model's state, or refuses. Returns whether it gave it."""
    restored, model = site.restore_own(_at(moment)), site.model
    if restored.state is None:
        site.counts["refusals"] += 1
        return False
    is_beyond_end = "the backup ends at" in restored.output
    if restored.state == moment.state:
        site.counts["moments"] += 1
        if not is_beyond_end:
            moment.generation, moment.revision = restored.generation, restored.revision
        return True
    # If the backup lacks the moment, it may end earlier, or have only another one with the same time.
    others = [state for instant in site.clock.instants(moment.shown) for state in model.states(instant, instant)]
    is_excused = not _is_promised(site, moment) and (is_beyond_end or restored.state in others)
    assert is_excused, f"invariant 2: {_at(moment)} had {moment.state}, but {restored}"
    return False


def retained_moment_stays(site: Installation) -> None:
    """3. Nothing within the retention was deleted: a moment that was restored once can be restored again."""
    earlier, choice = site.model.moments[:-1], site.random.random()
    moments = [moment for moment in earlier if _is_promised(site, moment)] or earlier
    if not moments:
        return
    # The oldest are the most likely to go.
    moment = moments[int(choice**2 * len(moments))]
    if at_is_right(site, moment) or not _is_promised(site, moment):
        return
    # Its time may have become ambiguous, or it is in another branch by now.
    for flag in f"--revision={moment.revision}", _at(moment):
        restored = site.restore(f"--generation={moment.generation}", flag)
        if restored.state is not None:
            assert restored.state == moment.state, f"invariant 2: {flag} had {moment.state}, but {restored}"
            return
    assert not _is_promised(site, moment), f"invariant 3: {moment} is gone: {restored}"


def retained_objects_stay(site: Installation) -> None:
    """3. Nothing within the retention was deleted: no base, and no segment of a chain that has a beginning."""
    model, now = site.model, site.model.elapsed()
    names = site.destination.objects()
    for name in model.objects.keys() - names:
        assert not model.is_retained(model.objects.pop(name)), f"invariant 3: {name} was deleted"
        site.counts["deletions"] += 1
    chains = tuple(name.rpartition("/")[0] for name in names if re.search("/(base|after)_", name))
    for name in names:
        if name.startswith(chains) and re.search("/(base|segment)_", name):
            model.objects.setdefault(name, model.listed)
    model.listed = now


def _is_promised(site: Installation, moment: Moment) -> bool:
    return bool(moment.generation) and site.model.is_retained(moment.elapsed)


def _at(moment: Moment) -> str:
    return f"--at={datetime.fromtimestamp(moment.shown, UTC):%Y-%m-%dT%H:%M:%S.%fZ}"
