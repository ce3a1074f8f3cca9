"""What an operator, or an accident, does to a server between writes."""

import re
import shlex
import shutil
from collections.abc import Callable
from datetime import UTC, datetime
from random import Random

from testbed import continuous, nesting
from testbed.client import HOST, SNAPSHOT_PATH, Response, until

from . import damage, definitions, races
from .api import CONFIG_MAPS, DEFINITIONS, SECRETS, TIMEOUT, Key, Resource, Write
from .installation import Installation
from .limits import MAX_STORED
from .migration import Migration
from .model import Entry
from .violation import Check, require
from .workload import WRITERS, Workload

ANY_STORE = ["stop", "kill", "kill-writing", "schema-race", "rotate-key", "compact", "storage-version"]
EMBEDDED_ONLY = ["backup", "live-restore", "from-snapshot", "fork", "damage-files", "lose-files", "repair", "to-etcd"]
EMBEDDED_ONLY += ["point-in-time"]
ETCD_ONLY = ["to-embedded"]
STEPS = ANY_STORE + EMBEDDED_ONLY + ETCD_ONLY
RELOADS = re.compile(
    rb"^apiserver_encryption_config_controller_automatic_reloads_total.*success.* (\d+)$", re.MULTILINE
)


def plan(random: Random, count: int, without: set[str]) -> list[str]:
    """Returns steps that can follow each other. None is repeated until all that are possible have been taken."""
    steps: list[str] = []
    for _ in range(count):
        on_etcd = steps.count("to-etcd") > steps.count("to-embedded")
        possible = [name for name in ANY_STORE + (ETCD_ONLY if on_etcd else EMBEDDED_ONLY) if name not in without]
        fewest = min(map(steps.count, possible))
        steps.append(random.choice([name for name in possible if steps.count(name) == fewest]))
    return steps


class Steps:
    """Takes steps. Each leaves a server running, and the model in the state that this server has to have."""

    def __init__(self, installation: Installation, workload: Workload, write: Callable[[], None]) -> None:
        self._site, self._workload, self._write = installation, workload, write
        self._api, self._model = workload.api, workload.model
        # The snapshots that the current key can read.
        self._snapshots: list[tuple[bytes, dict[Key, Entry]]] = []

    def take(self, name: str) -> None:
        """Takes one of `STEPS`."""
        getattr(self, "_" + name.replace("-", "_"))()

    def _either(self, one: str, other: str) -> bool:
        """Picks a variant of a step, and returns whether it is the first."""
        choice = self._workload.random.choice([one, other])
        self._workload.report.log(f"- {choice}")
        return choice == one

    def _end(self) -> None:
        (self._site.stop if self._either("stopped", "killed") else self._site.kill)()

    def _request(self, method: str, path: str, body: bytes | None = None) -> Response:
        response = self._api.request(method, path, body)
        require(response.ok, Check.COMMAND, f"{method} {path}: {response}")
        return response

    def _stop(self) -> None:
        self._site.stop()
        self._site.start()

    def _kill(self) -> None:
        self._site.kill()
        self._site.start()

    def _kill_writing(self) -> None:
        races.kill_writers(self._workload, self._site.kill, self._site.start)

    def _schema_race(self) -> None:
        races.change_schema(self._workload, concurrently=True)

    def _storage_version(self) -> None:
        Migration(self._site, self._workload).run()

    def _backup(self) -> None:
        site, file, saved = self._site, self._site.new_path("backup"), self._model.save()
        if not (is_running := self._either("backup of a running server", "backup of a server that is down")):
            self._end()
        site.run("backup", str(file), f"--data-dir={site.data}")
        if is_running:
            self._write()
            self._end()
        if self._either("restored after the loss of all files", "restored with --force"):
            for argument in site.server.arguments[1:]:
                if (lost := site.directory / argument.partition("=")[2]).is_file() and lost.is_relative_to(
                    site.directory
                ):
                    lost.unlink()
            shutil.rmtree(site.data)
            printed = site.run("restore", str(file), f"--data-dir={site.new_path('data')}")
        else:
            printed = site.run("restore", str(file), f"--data-dir={site.data}", "--force")
        commands = re.findall(r"^\s*kube-apiserver (--.*)$", printed, re.MULTILINE)
        require(len(commands) == 2, Check.COMMAND, f"`restore` does not print two commands: {printed}")
        site.server.arguments[1:] = shlex.split(commands[0])
        site.start()
        self._model.restore(saved)

    def _damage_files(self) -> None:
        self._end()
        damage.harm_files(self._site, self._workload, damage.DAMAGE)

    def _lose_files(self) -> None:
        self._end()
        damage.harm_files(self._site, self._workload, ["removed"])

    def _repair(self) -> None:
        damage.lose_owner(self._site, self._workload)

    def _snapshot(self) -> tuple[bytes, dict[Key, Entry]]:
        """Takes a snapshot and writes on. Returns that snapshot or an earlier one."""
        self._snapshots.append((self._request("GET", SNAPSHOT_PATH).content, self._model.save()))
        self._write()
        return self._workload.random.choice(self._snapshots)

    def _point_in_time(self) -> None:
        """Restores a moment of a continuous backup that goes on over a restart."""
        site = self._site
        url = site.new_path("remote").as_uri()
        interval = self._workload.random.choice(["20ms", "500ms"])
        flags = {"backup-url": url, "backup-recipient": continuous.RECIPIENT, "backup-url-interval": interval}
        for name, value in flags.items():
            site.set_flag(name, value)
        moments = []
        for _ in range(2):
            self._end()
            site.start()
            self._write()
            moments.append((datetime.now(UTC).isoformat(), self._model.save()))
        self._write()
        is_uploaded = continuous.is_uploaded(lambda: self._api.get("/metrics", "text/plain").content, TIMEOUT)
        require(is_uploaded, Check.COMMAND, "the continuous backup stays behind")
        site.kill()
        (at, saved), data = self._workload.random.choice(moments), site.new_path("data")
        printed = site.run("restore", url, f"--identity={continuous.IDENTITY}", f"--at={at}", f"--data-dir={data}")
        site.server.arguments[1:] = shlex.split(re.findall(r"^\s*kube-apiserver (--.*)$", printed, re.MULTILINE)[0])
        for name in flags:
            site.set_flag(name, None)
        site.start()
        self._model.restore(saved)

    def _live_restore(self) -> None:
        snapshot, saved = self._snapshot()
        self._request("PUT", SNAPSHOT_PATH, snapshot)
        self._model.restore(saved)
        self._model.forget_versions()

    def _from_snapshot(self) -> None:
        (snapshot, saved), file = self._snapshot(), self._site.new_path("snapshot")
        file.write_bytes(snapshot)
        self._start_from(str(file), saved)

    def _fork(self) -> None:
        file, saved = self._request("POST", "/debug/storage/fork").body["path"], self._model.save()
        self._write()
        self._start_from(file, saved)

    def _start_from(self, file: str, saved: dict[Key, Entry]) -> None:
        self._site.kill()
        self._site.set_flag("data-dir", str(self._site.new_path("data")))
        self._site.set_flag("from-snapshot", file)
        self._site.start()
        self._model.restore(saved)

    def _to_etcd(self) -> None:
        site = self._site
        site.start_etcd()
        site.delete_from_etcd("/registry/")
        address = f"http://{HOST}:{site.etcd.client_port}"
        while True:
            self._end()
            ended = site.attempt("migrate", "--to=etcd", f"--etcd-servers={address}", *site.server.arguments[1:])
            if ended.returncode == 0:
                break
            # The embedded store takes slightly larger values than etcd. The command names such an object.
            named = [key for key in self._largest() if f"/{key.name} has " in ended.stderr]
            require(
                named and "too large for etcd" in ended.stderr,
                Check.COMMAND,
                f"`migrate` failed: {ended.stderr[-600:]}",
            )
            self._workload.report.count("migration refused for an object too large for etcd")
            site.start()
            self._workload.delete(named[0])
        for flag in ("from-snapshot", "history"):
            site.set_flag(flag, None)
        site.set_flag("etcd-servers", address)
        site.start()
        self._model.forget_versions()

    def _largest(self) -> list[Key]:
        entries = self._model.entries.items()
        return [key for key, entry in entries if len(nesting.encode(entry.item)) > MAX_STORED * 0.99]

    def _to_embedded(self) -> None:
        site = self._site
        self._end()
        # As if the server's leases had expired. Otherwise the command watches them for 12 seconds.
        for prefix in ("masterleases/", "peerserverleases/", "leases/kube-system/apiserver-"):
            site.delete_from_etcd(f"/registry/{prefix}")
        shutil.rmtree(site.data / "store")
        site.run("migrate", "--to=embedded", *site.server.arguments[1:])
        site.set_flag("etcd-servers", None)
        site.start()
        self._model.forget_versions()

    def _rotate_key(self) -> None:
        """Follows docs/guides/security.md."""
        old = self._site.keys[0]
        self._use_keys([old + 1, old])
        defined = [entry.item for key, entry in self._model.entries.items() if key.resource == DEFINITIONS]
        custom = [resource for resource in map(definitions.resource_of, defined) if resource.group == definitions.GROUP]
        for resource in [SECRETS, CONFIG_MAPS, *custom]:
            self._rewrite(resource)
        self._use_keys([old + 1])
        self._snapshots.clear()

    def _use_keys(self, keys: list[int]) -> None:
        def reloads() -> list[bytes]:
            return RELOADS.findall(self._api.get("/metrics", "text/plain").content)

        is_reloading = self._site.flag("encryption-provider-config-automatic-reload") == "true"
        before = reloads() if is_reloading else []
        self._site.keys = keys
        self._site.write_keys()
        if is_reloading:
            require(until(lambda: reloads() != before, TIMEOUT, 0.2), Check.COMMAND, "the keys are not reloaded")
        else:
            self._stop()

    def _rewrite(self, resource: Resource) -> None:
        for item in self._api.get(resource.path()).body["items"]:
            write = Write("PUT", Key.of(resource, item), item)
            if write.key in self._model.entries:
                self._model.observe(write.key, item, "a list during a key rotation")
                self._workload.apply(write)
            else:
                # One of the server's own. After a conflict, the server has just written it.
                response = self._api.send(write)
                require(response.ok or response.status == 409, Check.WRITE, f"{write}: {response}")

    def _compact(self) -> None:
        """Restarts with a short interval, which holds until the next start, and waits for a version to expire."""
        creation = self._workload.creation(
            CONFIG_MAPS, {"metadata": {"name": f"item-{self._workload.number()}"}}, WRITERS
        )
        self._workload.apply(creation)
        version = self._model.entries[creation.key].version
        past = f"{CONFIG_MAPS.path()}?resourceVersionMatch=Exact&limit=1&resourceVersion={version}"
        self._workload.delete(creation.key)
        self._site.set_flag("etcd-compaction-interval", "200ms")
        self._stop()
        self._site.set_flag("etcd-compaction-interval", None)
        expired = until(lambda: self._api.request("GET", past).status == 410, TIMEOUT, 0.05)
        require(expired, Check.COMMAND, "old versions are not compacted")
