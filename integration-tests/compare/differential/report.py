"""What a run has found so far, as text and as files."""

import re
from collections import Counter
from dataclasses import dataclass, field
from pathlib import Path

from .findings import Finding, Findings
from .mutations import Mutations
from .reach import Reach
from .tables import Tables


@dataclass
class Report:
    """The results of a run. `only` selects the signatures."""

    accepted: Tables
    mutations: Mutations
    only: str
    findings: Findings = field(default_factory=Findings)
    reach: Reach = field(default_factory=Reach)
    counts: Counter[str] = field(default_factory=Counter)
    # The other verdicts and stored objects, by their reason.
    divergences: Counter[str] = field(default_factory=Counter)

    def selected(self, *, unstable: bool = False) -> list[Finding]:
        """Returns the findings that count, or else those that failed to repeat, the most frequent first."""
        found = [it for it in self.findings.values() if re.search(self.only, it.signature)]
        return sorted((it for it in found if (it.state == "unstable") == unstable), key=lambda it: -it.groups.total())

    def totals(self) -> str:
        """Returns the counts as a sentence."""
        counts = dict(self.counts) | {"accepted": self.accepted.uses.total(), "signatures": len(self.selected())}
        return ", ".join(f"{count:,} {name}" for name, count in counts.items()) + "."

    def save(self, out: Path) -> None:
        """Writes the files, in place of earlier ones."""
        files = {
            "reach.json": self.reach.json(),
            "missing.txt": "".join(f"{line}\n" for line in self.reach.missing()),
            "unused.txt": "".join(f"{line}\n" for line in self._unused()),
            "unreported.txt": "".join(f"{line}\n" for line in self.mutations.misses),
            "totals.txt": f"{self._summary()}\n",
            "unstable.http": "".join(f"{it.scenario()}\n" for it in self.selected(unstable=True)),
        }
        for finding in self.selected():
            name = f"{finding.group}.http"
            files[name] = f"{files.get(name, '')}{finding.scenario()}\n"
        out.mkdir(parents=True, exist_ok=True)
        for name, text in files.items():
            (out / "partial").write_text(text, errors="backslashreplace")
            (out / "partial").replace(out / name)
        for file in out.glob("*.http"):
            if file.name not in files:
                file.unlink()

    def show(self, *, in_full: bool) -> None:
        """Prints the findings, as scenarios or only their signatures, and the totals."""
        for finding in sorted(self.selected(), key=lambda it: it.group):
            print(
                finding.scenario() if in_full else f"{finding.groups.total():>6} {finding.group}: {finding.signature}"
            )
        for finding in self.selected(unstable=True):
            print(f"{finding.groups.total():>6} did not repeat: {finding.signature}")
        print(self._summary())

    def _summary(self) -> str:
        lines = [f"{count:>6} with another {what}" for what, count in self.divergences.most_common()]
        lines += [self.reach.summary(), self.accepted.summary(), *self.mutations.summary(), self.totals()]
        return "\n".join(lines)

    def _unused(self) -> list[str]:
        return [f"{line.origin}: {line.reason}" for line in self.accepted.lines if not self.accepted.uses[line.origin]]
