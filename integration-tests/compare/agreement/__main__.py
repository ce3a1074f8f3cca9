"""Compares the verdicts of `kube-apiserver validate` with those of `kubectl apply` on the stock Go server.

Fails if any differ.
"""

import argparse
import json
import random
import subprocess
import sys
from collections import Counter, defaultdict
from pathlib import Path

from testbed import TESTS
from testbed.isolation import ISOLATE

from . import cluster, corpus
from .corpus import Document

# kubectl silently drops the first value of such a key. `validate` must report that, and nothing else.
REPEATED_KEY = "applied with a repeated key"
ONLY_REPEATED_KEY = "invalid only for a repeated key"


def parse_arguments() -> argparse.Namespace:
    """Parses the command line."""
    parser = argparse.ArgumentParser(prog="agreement", description=__doc__)
    add = parser.add_argument
    add("server", type=Path, help="this project's kube-apiserver")
    add("sources", type=Path, nargs="+", help="directories with manifests")
    add("--out", type=Path, required=True, help="for the bundles and the Go server's verdicts, which later runs reuse")
    add("--per-source", type=int, default=1000, help="read no further file of a source after this many documents")
    add("--seed", type=int, default=1)
    add("--peers", type=Path, help=argparse.SUPPRESS)
    return parser.parse_args()


def write_bundles(arguments: argparse.Namespace) -> None:
    """Writes each bundle as a directory with a file for each document, and beside it the Go server's verdicts."""
    rng = random.Random(arguments.seed)
    documents = [each for source in arguments.sources for each in corpus.read(source, arguments.per_source, rng)]
    if not documents:
        sys.exit("the sources have no manifests")
    for number, bundle in enumerate(filter(None, corpus.bundles(documents))):
        # What other documents need stays whole.
        used = {each.type for each in bundle}
        whole = [each for each in bundle if each.defines in used or each.type == ("", "Namespace")]
        variants = whole + [corpus.broken(each, rng) for each in bundle if each not in whole]
        variants = list({each.identity: each for each in variants}.values())
        write_bundle(arguments.out / f"original-{number}", bundle, arguments.peers)
        write_bundle(arguments.out / f"broken-{number}", variants, arguments.peers)


def write_bundle(directory: Path, bundle: list[Document], peers: Path) -> None:
    """Writes one bundle, unless an earlier run did."""
    if directory.with_suffix(".json").exists():
        return
    directory.mkdir(parents=True, exist_ok=True)
    # A quota goes to those that come first, so `validate` must read them in the order in which the cluster is charged.
    bundle = sorted(bundle, key=lambda each: (each.type in corpus.WORKLOADS, each.has_generated_name))
    files = {directory / f"{number:05}.yaml": document for number, document in enumerate(bundle)}
    for file, document in files.items():
        file.write_text(document.text)
    refused = cluster.refusals(files, peers)
    verdicts = {file.name: {"source": each.source, "error": refused.get(file.name)} for file, each in files.items()}
    directory.with_suffix(".json").write_text(json.dumps(verdicts, indent=1))
    print(f"{directory.name}: the Go server refuses {len(refused)} of {len(files)}", flush=True)


def differ(go: str, ours: str) -> bool:
    """Returns whether only one side refuses a document, or finds a repeated key as its only fault."""
    if go == REPEATED_KEY or ours == ONLY_REPEATED_KEY:
        return (go, ours) != (REPEATED_KEY, ONLY_REPEATED_KEY)
    return (ours == "invalid") != (go == "refused")


def compare(server: Path, directory: Path) -> Counter[tuple[str, str]]:
    """Validates a bundle, prints each difference, and counts the verdicts."""
    theirs = json.loads(directory.with_suffix(".json").read_text())
    # Files in a directory could be skipped as other tools' configuration.
    command = [str(server.resolve()), "validate", "--kubernetes-version=1.34", "--output=json"]
    command += [*cluster.RANGES, *theirs]
    done = subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False)
    if done.returncode not in (0, 1):
        sys.exit(f"{directory}: exit status {done.returncode}: {done.stderr}")
    report = json.loads(done.stdout)
    verdicts = {document["file"]: document["verdict"] for document in report["documents"]}
    findings, broken_rules = defaultdict(list), defaultdict(set)
    for finding in report["findings"]:
        if finding["severity"] == "error":
            broken_rules[finding["file"]].add(finding["rule"])
        if finding["severity"] != "warning":
            findings[finding["file"]].append(f"{finding['rule']}: {finding['field']}: {finding['message']}")
    counts: Counter[tuple[str, str]] = Counter()
    for file, verdict in theirs.items():
        ours, go = verdicts.get(file, "invalid"), "refused" if verdict["error"] else "applied"
        if go == "applied" and corpus.repeats_key((directory / file).read_text()):
            go = REPEATED_KEY
        if ours == "invalid" and broken_rules[file] == {"duplicate-field"}:
            ours = ONLY_REPEATED_KEY
        counts[go, ours] += 1
        if differ(go, ours):
            print(f"{directory / file} from {verdict['source']}: {go}, {ours}")
            print(f"    Go: {verdict['error']}", *(f"    ours: {each[:400]}" for each in findings[file]), sep="\n")
    return counts


def main() -> int:
    """Returns the exit status."""
    arguments = parse_arguments()
    arguments.out = arguments.out.resolve()
    if not arguments.peers:
        peers = subprocess.check_output(TESTS.parent / "tools/go-peers", text=True).strip()
        return subprocess.call(
            [*ISOLATE, sys.executable, "-B", "-m", "compare.agreement", *sys.argv[1:], f"--peers={peers}"]
        )
    write_bundles(arguments)
    differences = 0
    for kind in ("original", "broken"):
        bundles = sorted(arguments.out.glob(f"{kind}-*.json"))
        counts = sum((compare(arguments.server, file.with_suffix("")) for file in bundles), Counter[tuple[str, str]]())
        summary = "; ".join(f"{n} {go}, {ours}" for (go, ours), n in sorted(counts.items()))
        print(f"{counts.total()} {kind} documents: {summary}")
        differences += sum(n for verdicts, n in counts.items() if differ(*verdicts))
    print(f"Verdicts that differ: {differences}")
    return 1 if differences else 0


if __name__ == "__main__":
    sys.exit(main())
