"""Damage to the files of a server that is down, and the way back that docs/guides/damage.md describes."""

import re
import shutil
from pathlib import Path
from random import Random

from testbed.client import Json, until

from .api import SECRETS, TIMEOUT, Key, Resource, Write
from .installation import Installation
from .violation import Check, require
from .workload import Workload

ACCOUNTS = Resource("v1", "serviceaccounts", "ServiceAccount", True)
ROOT_KEYS = ["pki/ca.key", "pki/ca.crt", "pki/front-proxy-ca.key", "pki/front-proxy-ca.crt"]
FILE_FLAGS = [
    "audit-policy-file",
    "encryption-provider-config",
    "tls-cert-file",
    "tls-private-key-file",
    "token-auth-file",
]
DAMAGE = ["emptied", "truncated", "zeroed", "flipped"]
PAGE = 4096


def harm(path: Path, how: str, random: Random) -> None:
    """Removes a file, or does one kind of `DAMAGE` to it."""
    content = bytearray(path.read_bytes())
    # The middle third of a PEM file has nothing that a reader may ignore.
    at = random.randrange(len(content) // 3, len(content) * 2 // 3 + 1)
    if how == "removed":
        path.unlink()
        return
    if how == "zeroed":
        page = slice(at - at % PAGE, at - at % PAGE + PAGE)
        content[page] = bytes(len(content[page]))
    elif how == "flipped" and content:
        content[at] ^= 0x40 if content[at] == ord("\n") else 1
    else:
        del content[at if how == "truncated" else 0 :]
    path.write_bytes(content)


def harm_files(site: Installation, workload: Workload, kinds: list[str]) -> None:
    """Harms some files after a backup. That has to be noticed, and a repair has to bring everything back."""
    backup, random, data = site.new_path("backup"), workload.random, site.data
    site.run("backup", str(backup), f"--data-dir={data}")
    keys, given = [data / name for name in ROOT_KEYS], [site.directory / str(site.flag(name)) for name in FILE_FLAGS]
    needed = {path: path.read_bytes() for path in keys + given}
    others = sorted({*data.glob("*.*"), *data.glob("pki/*")} - {*keys})
    groups = random.sample([keys, given, others, sorted(data.glob("store/*"))], 2)
    harmed = {random.choice(group): random.choice(kinds) for group in groups}
    for path, how in harmed.items():
        workload.report.log(f"- {path.relative_to(site.directory)} {how}")
        workload.report.count(f"harmed {path.name}")
        harm(path, how, random)
    # A configuration file can be valid after such damage. Only the inventory then shows that it has changed.
    has_inventory = data / "store/inventory" not in harmed
    is_plain = {"removed": True, "zeroed": True, "emptied": has_inventory}
    certain = [path for path, how in harmed.items() if path in keys or (path in given and is_plain.get(how))]
    if certain:
        _check_noticed(site, backup, [path for path in certain if path in keys])
    elif not any(path in given or path.name.startswith(("store.", "FORMAT")) for path in harmed):
        printed = site.run("backup", str(site.new_path("backup")), f"--data-dir={data}")
        require("Wrote and verified" in printed, Check.COMMAND, f"a file that is not needed spoils a backup: {printed}")

    report = _repair(site, workload, f"--from-backup={backup}")
    for target, source in re.findall(r"^from backup: (.+): copy it there from (\S+)", report, re.MULTILINE):
        shutil.copyfile(data / source, target)
    for path, content in needed.items():
        if not path.exists() or path.read_bytes() != content:
            is_named = f"changed: {path}:" in report or not has_inventory
            require(is_named and path not in certain, Check.COMMAND, f"`repair` does not mend {path}: {report:.600}")
            path.write_bytes(content)
    site.start()


def _check_noticed(site: Installation, backup: Path, keys: list[Path]) -> None:
    good = backup.read_bytes()
    ended = site.attempt("backup", str(backup), f"--data-dir={site.data}")
    require(ended.returncode and backup.read_bytes() == good, Check.COMMAND, "a bad backup replaces the good one")
    for key in keys:
        output = site.attempt("check", *site.server.arguments[1:]).stdout
        require(f"pki/{key.name}" in output, Check.CHECK, f"`check` does not name {key.name}: {output:.600}")


def _repair(site: Installation, workload: Workload, *flags: str) -> str:
    """Puts a repaired directory in place of the old one, and returns the lines that it has not checked."""
    repaired = site.new_path("repaired")
    report = site.run("repair", str(repaired), f"--data-dir={site.data}", *flags)
    shutil.rmtree(site.data)
    repaired.rename(site.data)
    if "The keys of the lost writes are unknown" in report:
        for key in workload.model.mark_lost_owners():
            name = f"{key.namespace}/{key.name}"
            line = f"dependent: /registry/services/endpoints/{name}: it has lost /registry/services/specs/{name}\n"
            require(line in report, Check.COMMAND, f"`repair` does not name {key}: {report:.600}")
            report = report.replace(line, "")
    return report


def lose_owner(site: Installation, workload: Workload) -> None:
    """Destroys one value, and repairs without a backup. Its dependent and all other objects have to stay."""
    api, name = workload.api, f"repair-{workload.number()}"

    def create(key: Key, metadata: Json) -> Json:
        response = api.send(Write("POST", key, {"metadata": {"name": key.name} | metadata}))
        require(response.ok, Check.WRITE, f"POST {key}: {response}")
        created: Json = response.body["metadata"]
        return created

    owner = create(Key(ACCOUNTS, "default", name), {"annotations": {"mark": f"{name}-intact"}})
    owned = {"ownerReferences": [{"apiVersion": "v1", "kind": ACCOUNTS.kind, "name": name, "uid": owner["uid"]}]}
    dependent, garbage = Key(SECRETS, "default", name), Key(SECRETS, "default", f"{name}-garbage")
    create(dependent, owned)
    (site.stop if workload.random.random() < 0.5 else site.kill)()
    for path in site.data.glob("store/store.*"):
        path.write_bytes(path.read_bytes().replace(f"{name}-intact".encode(), f"{name}-broken".encode()))
    report = _repair(site, workload)
    named = re.findall(r"^([a-z ]+): /registry/([^:\s]+)", report, re.MULTILINE)
    expected = [("lost", f"serviceaccounts/default/{name}"), ("dependent", f"secrets/default/{name}")]
    # A damaged frame of the journal takes its keys with it.
    is_unnamed = named == expected[1:] and "lost: the write" in report
    require(named == expected or is_unnamed, Check.COMMAND, f"`repair` reports: {report:.600}")
    site.start()
    create(garbage, owned)
    is_collected = until(lambda: api.request("GET", garbage.path).status == 404, TIMEOUT, 0.02)
    require(is_collected, Check.READ, f"{garbage} is not collected")
    require(api.send(Write("DELETE", dependent)).ok, Check.READ, f"{dependent} is gone after a repair")
