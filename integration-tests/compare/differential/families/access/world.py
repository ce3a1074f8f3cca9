"""The objects of a case: roles and bindings, and the pods and volumes that tie other objects to nodes."""

from pathlib import Path
from typing import Any

import yaml

from testbed.client import Json

from ...case import Case, editable
from ...edits import edited
from ...material import Resource, root
from ...steps import MERGE
from . import grants, users
from .users import NAMES, NEW, SPACES

DATA = yaml.load(Path(__file__).with_name("world.yaml").read_text(), yaml.CSafeLoader)
KINDS: dict[str, Json] = DATA["kinds"]
WIDGETS = Resource("example.com/v1", "Widget", "widgets", True, [], {})
NODE_LEASES = "kube-node-lease"
# The time that the Go server's informers get.
SETTLE_SECONDS = 0.2


class World:
    """Draws objects, and knows those that are stored. world.yaml describes their kinds."""

    def __init__(self, case: Case, resources: list[Resource]) -> None:
        self._case, self._rng = case, case.rng
        # Discovery lists the preferred version first.
        served = {it.plural: it for it in reversed([*resources, WIDGETS])}
        self.resources = {plural: served[plural] for plural in KINDS if plural in served}
        # As the Go server last returned them, by path.
        self.objects: dict[str, Json] = {}
        self.tokens: list[str] = []

    def path(self, plural: str, space: str, *rest: str) -> str:
        """Returns the path of a collection, or of something below it."""
        resource = self.resources[plural]
        scope = f"namespaces/{space}" if resource.is_namespaced and space else ""
        return "/".join(filter(None, [root(resource.api_version), scope, plural, *rest]))

    def uid(self, plural: str, space: str, name: str) -> str:
        """Returns an object's UID, or a wrong one if there is no such object."""
        return str(self.objects.get(self.path(plural, space, name), {}).get("metadata", {}).get("uid", "unknown"))

    def build(self) -> None:
        """Creates the objects as the administrator, and tokens for a service account."""
        self._case.send("GET", self.path("widgets", SPACES[0]), until="WidgetList", is_setup=True)
        for space in SPACES:
            self._case.set_up("/api/v1/namespaces", {"metadata": {"name": space}})
        for plural, resource in self.resources.items():
            places = [(SPACES[0], name) for name in NAMES] + [(SPACES[1], NAMES[0])] * resource.is_namespaced
            places += [(NODE_LEASES, name) for name in NAMES[:2] if plural == "leases"]
            for space, name in places if KINDS[plural].get("exists", True) else ():
                self._create(plural, space, self.draw(plural, space, name))
        self._grant_fixed_roles()
        settle(self._case)
        for plural in ("", "pods", "secrets", "nodes"):
            spec = {"boundObjectRef": self.reference(plural, SPACES[0], NAMES[0])} if plural else {}
            issued = self._case.send("POST", self.path("serviceaccounts", SPACES[0], NAMES[0], "token"), {"spec": spec})
            if issued.ok:
                self.tokens.append(issued.body["status"]["token"])

    def change(self) -> None:
        """Withdraws grants: deletes bindings, a pod and a volume that no token is bound to, and rewrites a role."""
        for plural in ("rolebindings", "clusterrolebindings", "pods", "volumeattachments"):
            path = self.path(plural, SPACES[0], self._rng.choice(NAMES[1:]))
            self._case.send("DELETE", path, query={"gracePeriodSeconds": 0})
            del self.objects[path]
        path = self.path("clusterroles", "", self._rng.choice(NAMES))
        patch = {"rules": grants.rules(self._rng, list(self.resources), is_namespaced=False)}
        self.objects[path] = editable(self._case.send("PATCH", path, patch, headers={"Content-Type": MERGE}).body)
        settle(self._case)

    def reference(self, plural: str, space: str, name: str) -> Json:
        """Returns a reference to an object, as an owner or for a token."""
        resource = self.resources[plural]
        uid = self.uid(plural, space, name)
        return {"apiVersion": resource.api_version, "kind": resource.kind, "name": name, "uid": uid}

    def blank(self, plural: str, name: str) -> Json:
        """Returns an object with only its identity, and the label by which the case lists."""
        resource = self.resources[plural]
        metadata = {"name": name, "labels": {"case": "$name"}}
        return {"apiVersion": resource.api_version, "kind": resource.kind, "metadata": metadata}

    def draw(self, plural: str, space: str, name: str) -> Json:
        """Returns a valid object."""
        resource, drawn = self.resources[plural], self.blank(plural, name)
        if resource.kind.endswith("RoleBinding"):
            return drawn | grants.binding(self._rng, is_namespaced=resource.is_namespaced)
        if resource.kind.endswith("Role"):
            rules = grants.rules(self._rng, list(self.resources), is_namespaced=resource.is_namespaced)
            return drawn | {"rules": rules}
        if KINDS[plural].get("sample"):
            drawn["spec"] = resource.samples[0]["spec"]
        return edited(drawn, self.fill(KINDS[plural].get("fields", {}), space, name))

    def fill(self, template: Any, space: str, name: str) -> Any:
        """Makes the choices in a value of world.yaml, for an object with this namespace and name."""
        if isinstance(template, list):
            return [self.fill(it, space, name) for it in template]
        if isinstance(template, dict) and "$one" in template:
            return self.fill(self._rng.choice(template["$one"]), space, name)
        if isinstance(template, dict) and "$uid" in template:
            return self.uid(template["$uid"], space, name)
        if isinstance(template, dict):
            return {self.fill(key, space, name): self.fill(it, space, name) for key, it in template.items()}
        choices = {"$any": NAMES, "$space": SPACES, "$own": [name], "$new": [NEW], "$signer": grants.SIGNERS}
        return self._rng.choice(choices[template]) if template in choices else template

    def _grant_fixed_roles(self) -> None:
        parts = [f"{plural}/{part}" for plural, kind in KINDS.items() for part in kind.get("subresources", [])]
        writes = {"verbs": ["create", "update", "patch"], "apiGroups": ["*"], "resources": [*KINDS, *parts]}
        reviews = {"verbs": ["create"], "apiGroups": ["authorization.k8s.io", "authentication.k8s.io"]}
        for name, holders, rules in [
            (users.WRITER, [users.WRITER], [writes, reviews | {"resources": ["*"]}]),
            (users.DEPUTY, [users.DEPUTY, users.ACCOUNT], grants.impersonation_rules(self._rng)),
        ]:
            self._create("clusterroles", "", self.blank("clusterroles", name) | {"rules": rules})
            subjects = [{"kind": "User", "name": it} for it in holders]
            binding = {"subjects": subjects, "roleRef": {"kind": "ClusterRole", "name": name}}
            self._create("clusterrolebindings", "", self.blank("clusterrolebindings", name) | binding)

    def _create(self, plural: str, space: str, body: Json) -> None:
        answer = self._case.send("POST", self.path(plural, space), body)
        if not answer.ok:
            raise ValueError(f"the Go server refuses a drawn object: {answer.body}")
        self.objects[self.path(plural, space, body["metadata"]["name"])] = editable(answer.body)


def settle(case: Case) -> None:
    """Waits until the writes so far are in force."""
    case.send("GET", "/livez/ping", is_setup=True, pause=SETTLE_SECONDS)
