"""Compares this server with the Go server on generated requests. README.md explains the options and the output."""

import argparse
import io
import re
import subprocess
import sys
import tempfile
from pathlib import Path

from testbed import TESTS
from testbed.isolation import interrupt, on_interruption, run_isolated
from testbed.seeds import seed_list

from . import crd_server, shapes
from .emulation import MUTATING_POLICY_FLAGS, EmulationRun, Emulator
from .judgment import judge_again
from .plan import FAMILIES
from .reach import Reach
from .run import Run
from .servers import ACCESS, COMBINATIONS, PROFILES, Servers, profile_flags
from .webhook import Webhook

# This server serves earlier releases as the Go server of this release emulates them.
EMULATOR_RELEASE = "1.36"


def parse_arguments() -> argparse.Namespace:
    """Parses the command line."""

    def words(text: str) -> list[str]:
        return text.lower().split(",")

    parser = argparse.ArgumentParser(prog="differential", description=__doc__)
    add = parser.add_argument
    add("server", nargs="?", type=Path, help="this project's kube-apiserver")
    add("--go", type=Path, help="the Go server (default: that of tools/go-peers)")
    add("--crd-server", metavar="RELEASE", help="the Go server serves only CRDs, and is of this release, such as 1.37")
    add("--emulated-version", help="the version that both serve (default: that of the Go server)")
    add("--emulator", type=Path, help=f"a Go server of {EMULATOR_RELEASE}, whose emulation may explain differences")
    add("--go-against-go", action="store_true", help="use a second Go server as ours, to find this tool's own noise")
    add("--profile", choices=PROFILES, default="default", help="the APIs and feature gates to enable")
    add("--flag", action="append", default=[], help="another flag for both servers, as --flag=--name=value")
    add("--groups", type=words, help="API groups by their first word, such as core,apps,rbac")
    add("--kinds", type=words, help="such as pods, Service or autoscaling/v1/horizontalpodautoscalers")
    mixed = f"{','.join(FAMILIES)} (default: all, but no scenarios with a selection)"
    add("--families", type=words, help=f"{ACCESS}, {COMBINATIONS}, or some of {mixed}")
    add("--seeded-only", action="store_true", help="leave out the cases that no seed changes")
    add("--seeds", type=seed_list, default=[1], help="such as 1,4-6; they share the requests and the seconds")
    add("--requests", type=int, help="start no case after this many (default: 20,000, unless --seconds is given)")
    add("--seconds", type=float, default=1e9, help="start no case after this time")
    add("--restart-after", type=int, default=100_000, help="requests after which the servers start with empty stores")
    add("--shrink-seconds", type=float, default=30, help="the time for repeating and shrinking findings (default: 30)")
    add("--only", default="", help="shrink and report only the signatures that match this regular expression")
    add("--out", type=Path, help="write scenarios and reach to this directory, and print only the signatures")
    add("--replay", type=Path, nargs="+", help="run these scenario files, and print both servers' answers")
    add("--mutate", type=float, default=0, help="test this tool by spoiling this share of our responses, such as 0.1")
    add("--record", type=Path, help="append the pairs of answers that differ to this file")
    add("--judge", type=Path, nargs="+", help="judge these recordings by today's tables, without servers")
    add("--merge", type=Path, nargs="+", help="print what these reach.json files miss together, and their totals")
    add("--isolated", action="store_true", help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    arguments.requests = arguments.requests or (20_000 if arguments.seconds == 1e9 else 10**12)
    arguments.groups = ["apiextensions"] if arguments.crd_server else arguments.groups
    if arguments.profile == COMBINATIONS or COMBINATIONS in (arguments.families or ()):
        if arguments.families not in (None, [COMBINATIONS]) or arguments.profile not in ("default", COMBINATIONS):
            parser.error(f"the family {COMBINATIONS} runs alone, in the profile of that name")
        arguments.families, arguments.profile = [COMBINATIONS], COMBINATIONS
    if ACCESS in (arguments.families or ()) and (arguments.families != [ACCESS] or arguments.groups or arguments.kinds):
        parser.error(f"the family {ACCESS} runs alone, on all resources")
    arguments.families = arguments.families or FAMILIES[2 * bool(arguments.groups or arguments.kinds) :]
    if unknown := set(arguments.families) - {*FAMILIES, ACCESS, COMBINATIONS}:
        parser.error(f"no such family: {', '.join(unknown)}")
    if arguments.emulator and (arguments.emulated_version or arguments.crd_server or arguments.replay):
        parser.error("--emulator goes with none of --emulated-version, --crd-server and --replay")
    if not (arguments.server or arguments.go_against_go or arguments.merge or arguments.judge):
        parser.error("name a server")
    return arguments


def compare(arguments: argparse.Namespace, directory: Path) -> bool:
    """Starts the servers, and returns whether they agree."""
    if not (release := arguments.crd_server):
        release = re.findall(r"v(\d+\.\d+)", subprocess.check_output([arguments.go, "--version"], text=True))[0]
    version = arguments.emulated_version or release
    minor = int(version.split(".")[1])
    shapes.use_release(minor)

    emulation = f"--emulated-version={version}"
    flags = [*profile_flags(arguments.profile, minor), *arguments.flag]
    go = [str(arguments.go.resolve()), *flags, *([emulation] if version != release else [])]
    if ACCESS in arguments.families and release in ("1.33", "1.34"):
        # This server lacks that alpha gate, which excuses pods in a user namespace.
        go.append("--feature-gates=UserNamespacesPodSecurityStandards=false")
    ours = None if arguments.go_against_go else [str(arguments.server.resolve()), *flags, emulation]

    servers = Servers(directory, ours, go, arguments.profile, is_access=ACCESS in arguments.families)
    if arguments.crd_server:
        crd_server.prepare(servers, directory)
    servers.start()
    setting = f"go={release} emulated={version} profile={arguments.profile}"
    run: Run
    if arguments.emulator:
        command = [str(arguments.emulator.resolve()), emulation]
        if arguments.profile == COMBINATIONS:
            command += MUTATING_POLICY_FLAGS
        emulator = Emulator(command, f"go={EMULATOR_RELEASE} emulated={version} profile={arguments.profile}")
        run = EmulationRun(arguments, servers, Webhook(directory), setting, emulator)
    else:
        run = (crd_server.CrdRun if arguments.crd_server else Run)(arguments, servers, Webhook(directory), setting)
    try:
        return run.replay() if arguments.replay else run.generate()
    finally:
        servers.stop()
        print("CPU seconds: " + ", ".join(f"{name} {time:.1f}" for name, time in servers.cpu_seconds().items()) + ".")


def main() -> int:
    """Returns the exit status."""
    arguments = parse_arguments()
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(errors="backslashreplace", line_buffering=True)
    if arguments.judge:
        return 0 if judge_again(arguments.judge) else 1
    if arguments.merge:
        reach = Reach()
        for file in arguments.merge:
            reach.merge(file)
        print(*reach.missing(), reach.summary(), sep="\n")
        return 0
    if not arguments.go:
        peers = subprocess.check_output(TESTS.parent / "tools/go-peers", text=True).strip()
        arguments.go = Path(peers) / "kube-apiserver"
    if not arguments.isolated:
        return run_isolated("compare.differential", [f"--go={arguments.go}"])
    on_interruption(interrupt)
    return 0 if compare(arguments, Path(tempfile.mkdtemp())) else 1


if __name__ == "__main__":
    sys.exit(main())
