"""Takes custom resources to a new storage version with `--migrate-custom-resources`, and then drops the old one.

The oracle is what each manager has applied: its manifest has to apply as before, in either version.
"""

import json
import threading
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from testbed.client import Json, Response, until

from .api import DEFINITIONS, TIMEOUT, Api
from .installation import Installation
from .versions import GROUP, TEXT, Kind, Webhooks, convert, merged, typed
from .violation import Check, difference, require
from .workload import Workload

APPLIERS = ["git", "helm", "operator"]
OBJECTS = 4
MUTATORS = "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations"


@dataclass
class Item:
    """An object, with the spec in v1 that each manager applies."""

    kind: Kind
    name: str
    specs: dict[str, Json]
    # The number of a controller's updates.
    count: int = 0

    def __str__(self) -> str:
        return f"{self.kind.plural}/{self.name}"


class Migration:
    """One step. Its kinds are not in the model, and are deleted at its end."""

    def __init__(self, installation: Installation, workload: Workload) -> None:
        self._site, self._api = installation, installation.api
        self._random, self._report, self._model = workload.random, workload.report, workload.model
        self._kinds = [
            Kind("plains", has_webhook=False, has_default=self._random.random() < 0.8),
            Kind("hookeds", has_webhook=True, has_default=self._random.random() < 0.5),
        ]
        self._items = [
            Item(kind, f"item-{n}", kind.specs(self._random, APPLIERS)) for kind in self._kinds for n in range(OBJECTS)
        ]

    def run(self) -> None:
        """Takes the step."""
        self._restart("true")
        with Webhooks(self._site.new_path("webhooks")) as webhooks:
            self._install(webhooks)
            self._migrate(webhooks)
            self._check_managers("v1")
            self._check_applies("v1")
            self._send("DELETE", f"{MUTATORS}/{GROUP}")
            self._drop_v1()
            webhooks.shutdown()
        self._check_applies("v2")
        self._check_removals()
        for kind in self._kinds:
            self._send("DELETE", _definition(kind))
        is_gone = until(lambda: not any(self._api.request("GET", _definition(k)).ok for k in self._kinds), TIMEOUT)
        require(is_gone, Check.WRITE, "the migrated definitions are not deleted")
        self._restart(None)
        # Earlier changes of schemas have given the model's kinds other storage versions too.
        for key in [key for key in self._model.entries if key.resource.custom]:
            self._model.note_migration(key, self._api.get(key.path).body)
        self._report.count("objects migrated to a new version", len(self._items))

    def _restart(self, flag: str | None) -> None:
        self._site.set_flag("migrate-custom-resources", flag)
        self._site.stop()
        self._site.start()

    def _install(self, webhooks: Webhooks) -> None:
        rule = {"apiGroups": [GROUP], "apiVersions": ["*"], "resources": ["*"], "operations": ["UPDATE"]}
        hook: Json = {"name": f"hook.{GROUP}", "clientConfig": webhooks.client_config, "rules": [rule]}
        hook |= {"sideEffects": "None", "admissionReviewVersions": ["v1"], "failurePolicy": "Ignore"}
        self._send("POST", MUTATORS, {"metadata": {"name": GROUP}, "webhooks": [hook]})
        for kind in self._kinds:
            names = {"plural": kind.plural, "kind": kind.plural.capitalize() + "Item"}
            spec = {"group": GROUP, "scope": "Cluster", "names": names, "versions": [kind.version("v1", storage=True)]}
            self._send("POST", DEFINITIONS.path(), {"metadata": {"name": f"{kind.plural}.{GROUP}"}, "spec": spec})
        for item in self._items:
            for manager, manifest in item.specs.items():
                self._apply(item, "v1", manager, manifest)

    def _migrate(self, webhooks: Webhooks) -> None:
        """Changes the storage version while a controller writes."""
        for kind in self._kinds:
            spec: Json = {"versions": [kind.version("v1", storage=False), kind.version("v2", storage=True)]}
            if kind.has_webhook:
                webhook = {"conversionReviewVersions": ["v1"], "clientConfig": webhooks.client_config}
                spec["conversion"] = {"strategy": "Webhook", "webhook": webhook}
            self._send("PATCH", _definition(kind), {"spec": spec})
        if self._random.random() < 0.5:
            self._report.log("- killed during the migration")
            self._site.kill()
            self._site.start()
        is_done = threading.Event()
        with ThreadPoolExecutor(1) as pool:
            controller = pool.submit(self._control, is_done)
            try:
                self._wait()
            finally:
                is_done.set()
            controller.result()

    def _control(self, is_done: threading.Event) -> None:
        api = Api(self._api.endpoint)
        while not is_done.is_set():
            for item in self._items[::OBJECTS]:
                # As on the Go server, a default that only v2 has would make an update there erase the managers of v1.
                path = item.kind.path("v2" if item.kind.has_webhook else "v1", item.name)
                found = api.get(path).body
                found["spec"]["count"] = found["spec"].get("count", 0) + 1
                response = api.request("PUT", f"{path}?fieldManager=controller", json.dumps(found).encode())
                require(response.ok or response.status == 409, Check.WRITE, f"an update of {item}: {response}")
                item.count += response.ok
            is_done.wait(0.1)
        api.close()

    def _wait(self) -> None:
        def outcome(kind: Kind) -> Json:
            found = self._api.get(_definition(kind)).body
            wanted = ("StorageMigrated", found["metadata"]["generation"])
            own = (it for it in found["status"]["conditions"] if (it["type"], it.get("observedGeneration")) == wanted)
            return next((it for it in own if it["reason"] != "MigrationRunning"), {})

        until(lambda: all(map(outcome, self._kinds)), TIMEOUT, 0.2)
        for kind in self._kinds:
            found = outcome(kind)
            require(found.get("status") == "True", Check.MIGRATION, f"{kind.plural} are not migrated: {found}")

    def _drop_v1(self) -> None:
        """Follows docs/guides/custom-resources.md. The last release also has a new default."""
        for kind in self._kinds:
            versions = [kind.version("v1", storage=False, served=False), kind.version("v2", storage=True)]
            self._send("PATCH", _definition(kind), {"spec": {"versions": versions}})
        self._wait()
        self._check_managers("v2")
        for kind in self._kinds:
            versions = [kind.version("v2", storage=True, tier=TEXT | {"default": "low"})]
            self._send("PATCH", _definition(kind), {"spec": {"versions": versions, "conversion": None}})

    def _check_managers(self, version: str) -> None:
        """Each applier has to own exactly what an apply of its manifest would give it, in this version."""
        for item in self._items:
            found = self._check_spec(item, "after the migration")
            for manager, spec in item.specs.items():
                owned = _owned(found, manager)
                manifest = spec if version == "v1" else convert(spec, "v2")
                new = Item(item.kind, "new", {})
                expected = _owned(self._apply(new, version, manager, manifest, "&dryRun=All"), manager)
                text = f"the fields of {manager} in {item}: {difference(expected, owned)}"
                require(owned == expected, Check.MIGRATION, text)

    def _check_applies(self, version: str) -> None:
        """Half of the objects are left alone until v1 is gone."""
        for item in self._items[:: 2 if version == "v1" else 1]:
            for manager, spec in item.specs.items():
                manifest = spec if version == "v1" else convert(spec, "v2")
                before = self._api.get(item.kind.path(version, item.name)).body
                first, second = (self._apply(item, version, manager, manifest) for _ in range(2))
                self._check_spec(item, f"after {manager} has applied again in {version}")
                # As on the Go server, a manifest in another spelling than the webhook's counts as a change.
                if not item.kind.has_webhook or typed(spec) == spec:
                    generations = {each["metadata"]["generation"] for each in (before, first)}
                    text = f"a repeated apply of {item} by {manager} in {version}: {difference(before, second)}"
                    require(len(generations) == 1 and first == second, Check.MIGRATION, text)

    def _check_removals(self) -> None:
        for item in self._items:
            manager = self._random.choice(sorted(item.specs))
            del item.specs[manager]
            self._apply(item, "v2", manager, {"tier": "low"})
            found = self._check_spec(item, f"after {manager} has removed its fields")
            require(bool(_owned(found, "controller")) == (item.count > 0), Check.MIGRATION, f"{item} lost a manager")

    def _check_spec(self, item: Item, when: str) -> Json:
        found = self._api.get(item.kind.path("v2", item.name)).body
        expected = convert(merged([*item.specs.values(), {"count": item.count} if item.count else {}]), "v2")
        spec = {name: value for name, value in found["spec"].items() if name not in ("mode", "tier")}
        expected, spec = (merged([typed(each) if item.kind.has_webhook else each]) for each in (expected, spec))
        require(spec == expected, Check.MIGRATION, f"{item} {when}: {difference(expected, spec)}")
        return found

    def _apply(self, item: Item, version: str, manager: str, spec: Json, options: str = "") -> Json:
        manifest = {"apiVersion": f"{GROUP}/{version}", "kind": item.kind.plural.capitalize() + "Item", "spec": spec}
        path = f"{item.kind.path(version, item.name)}?fieldManager={manager}{options}"
        headers = {"Content-Type": "application/apply-patch+yaml"}
        return self._send("PATCH", path, manifest | {"metadata": {"name": item.name}}, headers).body

    def _send(self, method: str, path: str, body: Json | None = None, headers: Json | None = None) -> Response:
        response = self._api.request(method, path, json.dumps(body).encode() if body else None, headers)
        require(response.ok, Check.WRITE, f"{method} {path}: {response}")
        return response


def _definition(kind: Kind) -> str:
    return f"{DEFINITIONS.path()}/{kind.plural}.{GROUP}"


def _owned(item: Json, manager: str) -> Json:
    """Returns a manager's fields by version."""
    entries = item["metadata"].get("managedFields", [])
    return {entry["apiVersion"]: entry["fieldsV1"] for entry in entries if entry["manager"] == manager}
