"""Reads the feature gates that Go modules declare, and compares them with the server's tables."""

import re
from collections.abc import Iterator
from pathlib import Path

FEATURES = Path(__file__).resolve().parents[2] / "crates/registry/src/features"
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
    rows = re.findall(r'row\("(\w+)", (.*)', (FEATURES / "gates.rs").read_text())
    return {gate: [(int(n), a, b) for n, a, b in re.findall(r"(\d+), (\w+), (\w+)", phases)] for gate, phases in rows}
