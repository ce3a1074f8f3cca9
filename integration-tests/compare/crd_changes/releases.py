"""Takes projects' CRDs from release to release, and compares our warnings with the fields that the Go server prunes.

Each PROJECT is a directory with one directory for each release, which has its CRDs and examples as YAML files at any
depth. Every release is replaced by every other. Conversion webhooks are left out, because nothing serves them.
"""

import argparse
import base64
import itertools
import json
import re
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

import yaml

from testbed.client import HOST, Client, Json, Response
from testbed.definitions import UNPROTECTED
from testbed.isolation import run_isolated
from testbed.processes import BESIDE_STOCK, ApiServer, EtcdMember, write_server_files

CRDS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
LOSS = re.compile(r"(\d+) of \d+ objects lose ((?:\S+, )*\S+) \(such as")
# The Go server delays creates under a new CRD, and does not tell when a changed one has taken effect.
SETTLE_SECONDS = 6


@dataclass
class Change:
    """One CRD's way from one release to another, in a group of its own."""

    title: str
    group: str
    old: Json
    new: Json
    examples: list[Json]
    stored: dict[str, Json] = field(default_factory=dict)
    warned: Counter[str] = field(default_factory=Counter)

    @property
    def name(self) -> str:
        """The CRD's name."""
        return f"{self.old['names']['plural']}.{self.group}"

    def path(self, version: str) -> str:
        """Returns the path of the objects."""
        return f"/apis/{self.group}/{version}/{self.old['names']['plural']}"


def read_release(directory: Path) -> list[Json]:
    """Returns a release's documents, without those of templates."""
    documents = []
    for file in sorted(directory.rglob("*.yaml")):
        try:
            documents += json.loads(json.dumps(list(yaml.load_all(file.read_text(), yaml.CSafeLoader)), default=str))
        except yaml.YAMLError:
            print(f"skipped {file}: not plain YAML")
    return [each for each in documents if isinstance(each, dict) and {"apiVersion", "kind", "spec"} <= each.keys()]


def changes_of(project: Path, groups: Iterator[str]) -> Iterator[Change]:
    """Yields the changes of each CRD that has examples."""
    releases = {release.name: read_release(release) for release in sorted(project.iterdir())}
    specs = {
        name: {each["metadata"]["name"]: each["spec"] for each in found if each["kind"] == "CustomResourceDefinition"}
        for name, found in releases.items()
    }
    for source, target in itertools.permutations(releases, 2):
        for name in sorted(specs[source].keys() & specs[target].keys()):
            old, new = specs[source][name], specs[target][name]
            kind = (old["group"], old["names"]["kind"])
            examples = [each for each in releases[source] if (each["apiVersion"].split("/")[0], each["kind"]) == kind]
            if examples and old["versions"] != new["versions"]:
                yield Change(f"{name} {source} to {target}", next(groups), old, new, examples)


def missing(before: object, after: object, at: str) -> set[str]:
    """Returns the outermost fields that only the first value has."""
    found: set[str] = set()
    if isinstance(before, dict) and isinstance(after, dict):
        for name, value in before.items():
            path = f"{at}.{name}" if at else name
            if path != "metadata":
                found |= missing(value, after[name], path) if name in after else {path}
    elif isinstance(before, list) and isinstance(after, list):
        for old, new in zip(before, after, strict=True):
            found |= missing(old, new, f"{at}[*]")
    return found


@dataclass
class Trial:
    """The two servers, and the counts for one project."""

    ours: ApiServer
    go: ApiServer
    etcd: EtcdMember
    client: Client = field(default_factory=lambda: Client(timeout=120))
    counts: Counter[str] = field(default_factory=Counter)

    def run(self, changes: list[Change]) -> None:
        """Takes all changes through each step together, so that they share the waits."""
        for step in (self._define, self._populate, self._update, self._compare):
            changes = [change for change in changes if step(change)]
            time.sleep(SETTLE_SECONDS if step in (self._define, self._update) else 0)

    def _both(self, change: Change, method: str, path: str, body: Json | None = None) -> Response:
        ours, go = (self.client.request(server.endpoint, method, path, body) for server in (self.ours, self.go))
        if ours.status != go.status:
            print(f"{change.title}: {method} {path}: {ours}; {go}")
            self.counts["differences"] += 1
        return ours

    def _stored(self, change: Change, name: str) -> Json:
        key = f"/registry/{change.group}/{change.old['names']['plural']}/{name}"
        found = self.etcd.call("kv/range", {"key": base64.b64encode(key.encode()).decode()}, 60)
        return dict(json.loads(base64.b64decode(found["kvs"][0]["value"])))

    def _define(self, change: Change) -> bool:
        spec = change.old | {"group": change.group, "scope": "Cluster", "conversion": None}
        metadata = {"name": change.name, "annotations": UNPROTECTED}
        answer = self._both(change, "POST", CRDS, {"metadata": metadata, "spec": spec})
        self.counts["refused CRDs"] += not answer.ok
        return answer.ok

    def _populate(self, change: Change) -> bool:
        for i, example in enumerate(change.examples):
            version, name = example["apiVersion"].split("/")[1], f"example-{i}"
            body = example | {"apiVersion": f"{change.group}/{version}", "metadata": {"name": name}}
            if self._both(change, "POST", change.path(version), body).ok:
                change.stored[name] = self._stored(change, name)
        return bool(change.stored)

    def _update(self, change: Change) -> bool:
        # The version that the objects are in cannot be dropped yet.
        versions = change.new["versions"]
        stored = next(version for version in change.old["versions"] if version["storage"])
        if all(version["name"] != stored["name"] for version in versions):
            versions = [*versions, stored | {"storage": False, "served": False}]
        answer = self._both(change, "PATCH", f"{CRDS}/{change.name}", {"spec": {"versions": versions}})
        for count, fields in LOSS.findall(answer.warnings):
            change.warned.update(dict.fromkeys(fields.split(", "), int(count)))
        self.counts["refused CRDs"] += not answer.ok
        return answer.ok

    def _compare(self, change: Change) -> bool:
        storage = next(version["name"] for version in change.new["versions"] if version["storage"])
        pruned: Counter[str] = Counter()
        for name, before in change.stored.items():
            path = f"{change.path(storage)}/{name}"
            if self._both(change, "PATCH", path, {}).ok:
                after = self._stored(change, name)
            else:
                self.counts["unwritable objects"] += 1
                after = self.client.request(self.go.endpoint, "GET", path).body
            pruned.update(missing(before, after, ""))
        if pruned != change.warned:
            print(f"{change.title}: only pruned: {pruned - change.warned}; only warned of: {change.warned - pruned}")
            self.counts["differences"] += 1
        self.counts.update({"changes": 1, "objects": len(change.stored), "pruned fields": len(pruned)})
        return self._both(change, "DELETE", f"{CRDS}/{change.name}").ok


def main() -> int:
    """Returns the exit status."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("server", type=Path)
    parser.add_argument("projects", type=Path, nargs="+", metavar="PROJECT")
    parser.add_argument("--peers", type=Path, help=argparse.SUPPRESS)
    parser.add_argument("--isolated", action="store_true", help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if not arguments.isolated:
        peers = subprocess.check_output(Path(__file__).parents[3] / "tools/go-peers", text=True).strip()
        return run_isolated("compare.crd_changes.releases", [f"--peers={peers}"])
    # The directory and the processes end with the namespace.
    directory = Path(tempfile.mkdtemp())
    write_server_files(directory)
    etcd = EtcdMember("etcd", directory)
    etcd.configure({etcd.name: f"http://{HOST}:{etcd.peer_port}"}, "http")
    etcd.start()
    flags = [f"--etcd-servers=http://{HOST}:{etcd.client_port}"]
    go = ApiServer("Go", directory, arguments.peers / "kube-apiserver", flags, is_go=True)
    ours = ApiServer("ours", directory, arguments.server.resolve(), [BESIDE_STOCK])
    for server in (go, ours):
        server.start()
        if not server.wait_until(server.is_ready):
            sys.exit(f"{server.name} did not start:\n{server.log()}")
    groups, has_failed = (f"change-{i}.test" for i in itertools.count()), False
    for project in arguments.projects:
        trial = Trial(ours, go, etcd, counts=Counter(differences=0))
        trial.run(list(changes_of(project, groups)))
        print(f"{project.name}:", ", ".join(f"{n} {what}" for what, n in trial.counts.items()), flush=True)
        has_failed |= trial.counts["differences"] > 0 or trial.counts["changes"] == 0
    return int(has_failed)


if __name__ == "__main__":
    sys.exit(main())
