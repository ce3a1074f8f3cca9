"""Reads Prometheus's text format."""

import re
from dataclasses import dataclass, field

Labels = tuple[tuple[str, str], ...]
_LABEL = re.compile(r'(\w+)="((?:[^"\\]|\\.)*)"')


@dataclass
class Family:
    """A metric family. The value of a histogram's or a summary's series is its count."""

    kind: str = ""
    labels: set[str] = field(default_factory=set)
    buckets: set[float] = field(default_factory=set)
    values: dict[Labels, float] = field(default_factory=dict)

    def shape(self) -> list[str]:
        """Returns the type, the label names and the buckets, as the table has them."""
        buckets = ",".join(f"{bound:.12g}" for bound in sorted(self.buckets))
        return [self.kind, ",".join(sorted(self.labels)) or "-", buckets or "-"]


Scrape = dict[str, Family]


def parse(text: str) -> Scrape:
    """Returns the families by name."""
    families: Scrape = {}
    name = ""
    for line in text.splitlines():
        if line.startswith("# TYPE "):
            name, kind = line.split()[2:]
            families[name] = Family(kind)
        elif not line.startswith("#"):
            family = families[name]
            series, _, value = line.rpartition(" ")
            suffix = series.partition("{")[0].removeprefix(name)
            if suffix == "_bucket":
                family.buckets |= {float(series.rpartition('le="')[2].partition('"')[0])} - {float("inf")}
            elif suffix == ("_count" if family.kind in ("histogram", "summary") else ""):
                labels = tuple(sorted(_LABEL.findall(series)))
                family.labels.update(label for label, _ in labels)
                family.values[labels] = float(value)
    return families
