"""Runs a seed in network and process namespaces of its own."""

import json
import shutil
import subprocess
import sys
from pathlib import Path

from . import TESTS
from .client import Json
from .isolation import ISOLATE

SEED_TIMEOUT = 900


def seed_list(text: str) -> list[int]:
    """Parses `1,4-6`."""
    ranges = [part.partition("-") for part in text.split(",")]
    return [seed for first, _, last in ranges for seed in range(int(first), int(last or first) + 1)]


def run_isolated_seed(module: str, seed: int, directory: Path, arguments: list[str]) -> Json:
    """Runs `python3 -m MODULE SEED DIRECTORY ARGUMENTS`, and returns the `Report` that it saved, plus any crash."""
    command = [*ISOLATE, sys.executable, "-B", "-m", module, str(seed), str(directory), *arguments]
    try:
        ended = subprocess.run(command, cwd=TESTS, capture_output=True, text=True, timeout=SEED_TIMEOUT, check=False)
        error = f"exit status {ended.returncode}: {ended.stderr[-1000:]}" if ended.returncode else None
    except subprocess.TimeoutExpired:
        error = f"not finished after {SEED_TIMEOUT} s"
    file = directory / "result.json"
    result: Json = json.loads(file.read_text()) if file.exists() else {"violations": [], "counts": {}, "recoveries": []}
    result["violations"] += [("error", error)] if error else []
    return result


def clean_up(directory: Path, result: Json) -> None:
    """Removes a seed's directory, except for the logs of one that failed."""
    for path in [path for path in directory.iterdir() if path.is_dir()] if result["violations"] else [directory]:
        shutil.rmtree(path)
