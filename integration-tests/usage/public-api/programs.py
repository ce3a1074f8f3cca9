"""Compiles the samples and the manual's Rust programs as crates outside the workspace, and those of a release too.

Usage: programs.py RELEASE

rustc checks each against the libraries of the test build, and sees only the crates that its reader would depend on.
"""

import json
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory

ROOT = Path(__file__).resolve().parents[3]
SAMPLES = "generic-server/samples/src"
# Those of docs/guides/library.md. The samples also name the three after them.
DEPENDENCIES = "admission anyhow futures_util generic_server k8s_openapi kube kube_apiserver schemars serde tokio"
OF_SAMPLES = "jiff rusqlite serde_json"
# What the manual's fragments about control planes take for granted.
GIVEN = """
use std::{net::SocketAddr, time::Duration};
use kube_apiserver::{ControlPlane, control_plane::RunAs};
use kube::CustomResourceExt;

#[derive(kube::CustomResource, Clone, Debug, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
#[kube(group = "example.com", version = "v1", kind = "Foo")]
struct FooSpec {}

async fn serve_webhooks(_: SocketAddr, _: String, _: String) {}
"""
# The manual's backend is the sample's, with a function of its own for a create.
CREATE = """
impl Database {
    async fn create(self: Arc<Self>, request: RequestContext, note: Note) -> Result<Note, Status> {
        self.put(request, note, 0).await
    }
}
"""
ARGUMENTS = "control_plane: ControlPlane, user: &str, timeout: Duration"


def git(*arguments: str) -> str:
    return subprocess.check_output(["git", *arguments], cwd=ROOT, text=True)


def libraries() -> list[str]:
    """Returns the flags with which rustc finds the libraries of the test build."""
    build = ["cargo", "build", "--locked", "--workspace", "--bins", "--test=suite", "--message-format=json"]
    messages = map(json.loads, subprocess.check_output(build, cwd=ROOT, text=True).splitlines())
    artifacts = [it for it in messages if it["reason"] == "compiler-artifact"]
    directories = {Path(file).parent for it in artifacts for file in it["filenames"]}
    built = [it for it in artifacts if "lib" in it["target"]["kind"]]
    # A build script may have a copy of its own, with fewer features.
    built.sort(key=lambda it: len(it["features"]))
    files = {it["target"]["name"]: it["filenames"][-1] for it in built}
    externs = [f"--extern={name}={files[name]}" for name in f"{DEPENDENCIES} {OF_SAMPLES}".split()]
    return externs + [f"-Ldependency={directory}" for directory in sorted(directories)]


def programs(release: str | None) -> Iterator[tuple[str, str]]:
    """Yields the place and the source of each program in a release, or else in the working tree."""
    if release:
        paths = git("ls-tree", "-r", "--name-only", release, SAMPLES, "docs").splitlines()
        files = {path: git("show", f"{release}:{path}") for path in paths if path.endswith((".rs", ".md"))}
    else:
        found = [*(ROOT / SAMPLES).glob("*.rs"), *(ROOT / "docs").rglob("*.md")]
        files = {str(path.relative_to(ROOT)): path.read_text() for path in found}
    for path, text in sorted(files.items()):
        if path.endswith(".rs"):
            yield path, text
        for fence in re.finditer(r"^```rust\n(.*?)^```", text, re.MULTILINE | re.DOTALL):
            line = text.count("\n", 0, fence.start()) + 1
            yield f"{path}:{line}", completed(fence[1], files)


def completed(code: str, files: dict[str, str]) -> str:
    """Returns a program as it is, and a fragment in the surroundings that the manual assumes."""
    if code.startswith("use "):
        return code
    around, arguments = GIVEN, ARGUMENTS
    if "Lamp" in code:
        around, arguments = files[f"{SAMPLES}/lamps.rs"], ""
    elif "Database" in code:
        around, arguments = files[f"{SAMPLES}/notes.rs"] + CREATE, "database: Database"
    return f"{around}\nasync fn fragment({arguments}) -> anyhow::Result<()> {{\n{code}Ok(()) }}\n"


def main() -> int:
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    release = sys.argv[1]
    sources = {source: place for place, source in programs(None)}
    if subprocess.run(["git", "cat-file", "-e", release], cwd=ROOT, capture_output=True, check=False).returncode:
        print(f"SKIPPED: the programs of {release}, which this clone lacks")
    else:
        sources = {source: f"{release}:{place}" for place, source in programs(release)} | sources
    flags = libraries()
    environment = {**os.environ, "CARGO_BIN_EXE_operator": "operator"}
    # Make's pipe for jobs is not passed on.
    for name in ("MAKEFLAGS", "MFLAGS"):
        environment.pop(name, None)
    failed = []
    with TemporaryDirectory() as out:
        rustc = ["rustc", "--edition=2024", "--emit=metadata", "-Awarnings", f"--out-dir={out}", *flags]
        for source, place in sources.items():
            kind = "--test" if "#[tokio::test]" in source else "--crate-type=lib"
            run = subprocess.run([*rustc, kind, "-"], input=source, text=True, cwd=ROOT, env=environment, check=False)
            failed += [place] if run.returncode else []
    print(*(f"{place} does not compile" for place in failed), f"{len(sources)} programs checked", sep="\n")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
