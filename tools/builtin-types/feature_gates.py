"""Reads the feature gates that Go modules declare, and compares them with the server's tables."""

import re
from collections.abc import Iterator
from pathlib import Path

FEATURES = Path(__file__).resolve().parents[2] / "crates/framework/registry/src/features"
# The minor version that starts it, the stage, and the preset.
Phase = tuple[int, str, str]

SOURCES = (
    "kubernetes/pkg/features/kube_features.go",
    "apiserver/pkg/features/kube_features.go",
    "apiextensions-apiserver/pkg/features/kube_features.go",
    "controller-manager/pkg/features/kube_features.go",
    "component-base/logs/api/v1/kube_features.go",
    "component-base/metrics/features/kube_features.go",
    "component-base/zpages/features/kube_features.go",
    "client-go/features/known_features.go",
)


def phase(text: str) -> Phase:
    minor, stage = re.findall(r'"1\.(\d+)', text)[0], re.findall(r"PreRelease: (?:\w+\.)?(\w+)", text)[0]
    preset = ("Locked" if "LockToDefault: true" in text else "") + ("On" if " Default: true" in text else "Off")
    return int(minor), "Stable" if stage == "GA" else stage, preset


def declared(root: Path) -> tuple[dict[str, list[Phase]], dict[str, list[str]]]:
    """Returns each gate's history, and its dependencies."""
    text = re.sub(r"//.*", "", "".join((root / source).read_text() for source in SOURCES))
    names = dict(re.findall(r'(\w+)(?: +[\w.]*Feature)? += "(\w+)"', text))
    histories = {
        names.get(gate, gate): [phase(spec) for spec in re.findall(r"\{Version.*", specs)]
        for gate, specs in re.findall(r"(\w+): +\{\s*((?:\{Version.*\s*)+)", text)
    }
    dependencies = {
        names.get(gate, gate): sorted(names.get(name, name) for name in re.findall(r"(\w+)\s*(?:,|$)", needed))
        for gate, needed in re.findall(r"(\w+): +\{([\w\s.,]+)\},", text)
    }
    return histories, dependencies


def ours() -> dict[str, list[Phase]]:
    rows = re.findall(r"(?m)^    (\w+): (\[\(.*)", (FEATURES / "gates.rs").read_text())
    return {gate: [(int(n), a, b) for n, a, b in re.findall(r"(\d+), (\w+), (\w+)", phases)] for gate, phases in rows}


def add_phases(minor: int, root: Path) -> None:
    """Adds the release's phases to gates.rs. Upstream backdates some new gates, but earlier servers lack them."""
    table, file = ours(), FEATURES / "gates.rs"
    for gate, phases in declared(root)[0].items():
        if gate not in table or table[gate][-1][0] < phases[-1][0] == minor:
            table.setdefault(gate, []).append((minor, *phases[-1][1:]))
    rows = "".join(f"    {gate}: {table[gate]},\n".replace("'", "") for gate in sorted(table, key=str.lower))
    if (text := re.sub(r"(?m)(?:^    \w+: \[\(.*\n)+", rows, file.read_text())) != file.read_text():
        file.write_text(text)


def differences(minor: int, root: Path) -> Iterator[str]:
    histories, dependencies = declared(root)
    gates, needs = ((FEATURES / name).read_text() for name in ("gates.rs", "dependencies.rs"))
    for gate, phases in ours().items():
        is_listed = f"(FeatureGate::{gate}, " in gates
        if gate not in histories:
            if not is_listed and gate not in ("AllAlpha", "AllBeta"):
                yield f"REMOVED lacks (FeatureGate::{gate}, {minor})"
        elif histories[gate][-1][1:] != phases[-1][1:]:
            yield f"{gate} is {phases[-1]} here, and {histories[gate][-1]} there"
        elif [phase[0] for phase in histories[gate]].count(minor) > 1 and not is_listed:
            yield f"{gate} depends on the minimum compatibility version: see HELD_BACK"
    for gate, needed in dependencies.items():
        row = re.findall(r"\w+", "".join(re.findall(rf"\({gate}, (.*)", needs)))
        if missing := [name for name in needed if name not in row and histories[name][-1][2] != "LockedOn"]:
            yield f"{gate} depends on {', '.join(missing)}"
