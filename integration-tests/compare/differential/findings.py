"""Groups the unexplained differences by signature, and turns each group into a minimal scenario."""

import contextlib
import time
from collections import Counter
from dataclasses import dataclass, field, replace

from . import scenarios
from .session import Exchange, NotReady, Pair, Session
from .shrinking import shrink
from .steps import Step

# The runs that the shrinking of one finding may take.
MAX_ATTEMPTS = 250
# Further signatures are only counted.
MAX_FINDINGS = 1000
REPEATS = 3
# The states of findings that a run with an emulator has settled. They count without being repeated.
UNCHECKED = "not explained by the emulator, which did not get that far"
DIFFERS_FROM_BOTH = "differs from the emulator too"
SETTLED = (UNCHECKED, DIFFERS_FROM_BOTH)


@dataclass
class Finding:
    """A signature, with the smallest example that was seen."""

    signature: str
    title: str
    purpose: str
    exchanges: list[Exchange]
    size: int
    # How often it was seen in each API group.
    groups: Counter[str] = field(default_factory=Counter)
    # Later `unstable`, or `repeated` and then `shrunk`.
    state: str = "not repeated"

    @property
    def group(self) -> str:
        """The API group in which it was seen most."""
        return self.groups.most_common(1)[0][0]

    def repeat(self, pair: Pair, steps: list[Step]) -> bool:
        """Runs steps, and keeps them as the example if the last one shows the difference."""
        session = Session(pair, self.title, self.purpose)
        try:
            for step in steps:
                exchange = session.send(step)
                if step is not steps[-1] and (
                    exchange.diverged or (step.until and step.is_setup and not exchange.go.ok)
                ):
                    return False
        except NotReady:
            return False
        finally:
            session.close()
        shows = any(difference.signature == self.signature for difference in exchange.unexplained)
        if shows:
            self.exchanges = session.exchanges
        return shows

    def confirm(self, pair: Pair) -> None:
        """Notes whether the difference shows again each time. One that does not came from timing or Go's map order."""
        if self.state in SETTLED:
            return
        steps = [exchange.step for exchange in self.exchanges]
        if self.group == "scenarios":
            is_stable = not self._passes_slowly(pair)
        else:
            is_stable = all(self.repeat(pair, steps) for _ in range(REPEATS))
        self.state = "repeated" if is_stable else "unstable"

    def _passes_slowly(self, pair: Pair) -> bool:
        """Returns whether a scenario takes its course without the difference if Go's informers get more time."""
        with contextlib.closing(Session(pair, self.title, f"{self.purpose} again {self.signature}")) as session:
            again = [
                session.send(replace(it.step, pause=it.step.pause and it.step.pause + 0.3)) for it in self.exchanges
            ]
        return [it.ours.status for it in again] == [it.ours.status for it in self.exchanges] and not again[
            -1
        ].unexplained

    def minimize(self, pair: Pair, deadline: float) -> None:
        """Shrinks the example, until the deadline at most."""
        if self.state == UNCHECKED:
            return
        attempts = iter(range(MAX_ATTEMPTS, 0, -1))

        def shows(steps: list[Step]) -> bool:
            return next(attempts, 0) > 0 and time.monotonic() < deadline and self.repeat(pair, steps)

        shrink([exchange.step for exchange in self.exchanges], shows)
        if time.monotonic() < deadline and self.state not in SETTLED:
            self.state = "shrunk"

    def scenario(self) -> str:
        """Returns the example as a scenario."""
        seen = ", ".join(f"{count} in {group}" for group, count in self.groups.most_common(4))
        title = f"{self.signature}\n#   seen {seen}; from {self.title}; {self.state}"
        return scenarios.write(title, self.exchanges)


class Findings(dict[str, Finding]):
    """The findings by signature."""

    def add(self, session: Session, group: str, steps: int | None = None, state: str = Finding.state) -> None:
        """Notes the first unexplained difference of the session's last step, or of the last of its first `steps`."""
        *earlier, last = session.exchanges[:steps]
        earlier = [it for it in earlier if it.step.bears_on(last.step)]
        # Requests that changed nothing matter only if they bound a variable.
        text = str(last.step)
        kept = [it for it in earlier if it.step.is_setup or (it.step.is_stored and it.go.ok) or _binds(it, text)]
        kept = earlier if group == "scenarios" else kept
        size = len(text) + sum(200 + len(it.step.body_text()) for it in kept)
        signature = last.unexplained[0].signature
        # The signature of these tells too little about the cause, so one finding would hide another.
        is_vague = last.unexplained[0].place.endswith((".resourceVersion", ".generation", ".managedFields"))
        key = f"{signature} {session.title.partition(',')[0]}" if is_vague else signature
        finding = Finding(signature, session.title, session.purpose, [*kept, last], size, Counter([group]), state)
        self.merge({key: finding})

    def merge(self, others: dict[str, Finding]) -> None:
        """Adds up the counts of each key, and keeps its smallest example."""
        for key, other in others.items():
            if known := self.get(key):
                self[key] = replace(min(known, other, key=lambda it: it.size), groups=known.groups + other.groups)
            elif len(self) < MAX_FINDINGS:
                self[key] = other


def _binds(exchange: Exchange, text: str) -> bool:
    return any(f"${kind}{exchange.step.number}" in text for kind in ("continue", "list", "rv"))
