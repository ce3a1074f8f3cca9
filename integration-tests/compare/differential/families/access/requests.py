"""Draws a user, and something that the user tries."""

from testbed.client import Json

from ...case import DRY_RUN, Case, editable
from ...edits import edited
from ...steps import APPLY, MERGE
from . import grants, users
from .users import NAMES, NEW, SPACES, Headers
from .world import DATA, KINDS, NODE_LEASES, World

AUTHORIZATION = "/apis/authorization.k8s.io/v1"
AUTHENTICATION = "/apis/authentication.k8s.io/v1"
WRITES = ["create", "update", "patch", "apply"]
# Reads of these connect to a kubelet.
STREAMS = ("log", "exec", "proxy")


class Requests:
    """The requests of one case. A write is a dry run, unless no later verdict can depend on it."""

    def __init__(self, case: Case, world: World) -> None:
        self._case, self._rng, self._world = case, case.rng, world

    def send(self, *, may_impersonate: bool) -> None:
        """Sends one request."""
        rng, user = self._rng, self._user(may_impersonate=may_impersonate)
        acting = user.get("Impersonate-User") or user.get("X-Remote-User", "")
        (verb, plural, part), name = self._action(acting), rng.choice([*NAMES, *NAMES, NEW])
        if acting in users.NODES and rng.random() < 0.6:
            name = acting.rpartition(":")[2]
        space = rng.choices([*SPACES, NODE_LEASES, ""], [14, 4, 30 * (plural == "leases"), 1])[0]
        if rng.random() < 0.03:
            self._case.send("GET", rng.choice(grants.PATHS), headers=user)
        elif verb == "review":
            self._review(user, plural, space, name, part)
        elif part in ("token", "eviction"):
            body = self._token_request(space, name) if part == "token" else self._eviction(name)
            self._case.send("POST", self._world.path(plural, space, name, part), body, DRY_RUN, headers=user)
        elif verb in ("list", "watch", "deletecollection"):
            self._collection(user, verb, plural, space, name)
        elif verb == "get" or part in STREAMS:
            self._case.send("GET", self._world.path(plural, space, name, part), headers=user)
        elif verb == "delete":
            self._case.send("DELETE", self._world.path(plural, space, name), query=DRY_RUN, headers=user)
        else:
            self._write(user, verb, plural, space, name, part)

    def _user(self, *, may_impersonate: bool) -> Headers:
        rng = self._rng
        account, deputy = users.bearer(rng.choice(self._world.tokens)), users.proxied(users.DEPUTY)
        others = [users.proxied(users.WRITER), users.ANONYMOUS, users.bearer("unknown")]
        user = rng.choices([users.tenant(rng), users.node(rng), account, deputy, *others], [16, 36, 9, 11, 24, 3, 1])[0]
        share = 1 if user is deputy else 0.3 if user is account else 0.03
        return user | users.impersonation(rng) if may_impersonate and rng.random() < share else user

    def _action(self, user: str) -> tuple[str, str, str]:
        """Returns a verb, a resource and a subresource."""
        rng = self._rng
        if user in users.NODES and rng.random() < 0.7:
            weights = [len(it) for it in DATA["kubelet"].values()]
            resource, verbs = rng.choices(list(DATA["kubelet"].items()), weights)[0]
            plural, _, part = resource.partition("/")
            if plural in self._world.resources:
                return rng.choice(verbs), plural, part
        plural = rng.choice(list(self._world.resources))
        part = rng.choice(["", rng.choice(KINDS[plural].get("subresources", [""]))])
        likely = WRITES * 8 if user == users.WRITER else ["get", "get", "get", *WRITES]
        return rng.choice([*grants.VERBS, *likely, "review", "review"]), plural, part

    def _review(self, user: Headers, plural: str, space: str, name: str, part: str) -> None:
        rng, resource = self._rng, self._world.resources[plural]
        attributes: Json = {
            "verb": rng.choice(grants.VERBS * 2 + grants.SPECIAL_VERBS),
            "group": resource.api_version.rpartition("/")[0],
            "resource": plural,
            "subresource": part,
            "namespace": space if resource.is_namespaced else "",
            "name": rng.choice([name, name, ""]),
        }
        if rng.random() < 0.2:
            attributes["fieldSelector"] = {"rawSelector": f"spec.nodeName={name}"}
        path = {"verb": rng.choice(["get", "post"]), "path": rng.choice([*grants.PATHS, "/version", "/logs"])}
        asked = rng.choices([{"resourceAttributes": attributes}, {"nonResourceAttributes": path}], [6, 1])[0]
        other = {"user": rng.choice(users.IMPERSONATED_USERS), "groups": [rng.choice(users.IMPERSONATED_GROUPS)]}
        reviews = [
            *[(f"{AUTHORIZATION}/selfsubjectaccessreviews", {"spec": asked})] * 4,
            (f"{AUTHORIZATION}/subjectaccessreviews", {"spec": asked | other}),
            (f"{AUTHORIZATION}/namespaces/{SPACES[0]}/localsubjectaccessreviews", {"spec": asked | other}),
            (f"{AUTHORIZATION}/selfsubjectrulesreviews", {"spec": {"namespace": space}}),
            (f"{AUTHENTICATION}/selfsubjectreviews", {}),
            (f"{AUTHENTICATION}/tokenreviews", {"spec": {"token": rng.choice(self._world.tokens)}}),
        ]
        self._case.send("POST", *rng.choice(reviews), DRY_RUN, headers=user)

    def _token_request(self, space: str, name: str) -> Json:
        rng = self._rng
        plural = rng.choice(["pods"] * 6 + ["nodes", "secrets"])
        bound = self._world.reference(plural, space, rng.choice([name, name, *NAMES]))
        reference = rng.choices([bound, bound | {"uid": "other"}, bound | {"uid": ""}, None], [12, 1, 1, 1])[0]
        return {"spec": {"audiences": rng.choice([[], *([it] for it in NAMES), NAMES]), "boundObjectRef": reference}}

    def _eviction(self, name: str) -> Json:
        metadata = {"name": self._rng.choice([name, name, name, NEW])}
        return {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": metadata}

    def _collection(self, user: Headers, verb: str, plural: str, space: str, name: str) -> None:
        rng, path = self._rng, self._world.path(plural, space)
        field = rng.choice(["metadata.name", *["spec.nodeName"] * 2 * (plural in ("pods", "resourceslices"))])
        query: Json = {"labelSelector": "case=$name"}
        if rng.random() < 0.7:
            query["fieldSelector"] = f"{field}{rng.choice(['=', '=', '==', '!='])}{name}"
        if verb != "watch":
            method, options = ("GET", {}) if verb == "list" else ("DELETE", DRY_RUN)
            self._case.send(method, path, query=query | options, headers=user)
        elif query.get("fieldSelector") == f"metadata.name={name}" and f"{path}/{name}" in self._world.objects:
            query = {"fieldSelector": query["fieldSelector"], "watch": 1, "resourceVersion": 0, "timeoutSeconds": 2}
            self._case.send("GET", path, query=query, headers=user, until="ADDED")
        else:
            # This watch might have no event to end at, so it gets an option that is refused after authorization.
            self._case.send("GET", path, query=query | {"watch": 1, "resourceVersionMatch": "Exact"}, headers=user)

    def _write(self, user: Headers, verb: str, plural: str, space: str, name: str, part: str) -> None:
        world, part = self._world, "" if verb == "create" else part
        target, fresh = world.path(plural, space, name), world.draw(plural, space, name)
        change = self._change(plural, space, name, part, fresh)
        is_kept = KINDS[plural].get("inert") and self._rng.random() < 0.5
        path, query = world.path(plural, space, name, part), {} if is_kept else DRY_RUN
        if verb == "create":
            answer = self._case.send("POST", world.path(plural, space), edited(fresh, change), query, headers=user)
        elif verb == "update":
            answer = self._case.send("PUT", path, edited(world.objects.get(target, fresh), change), query, headers=user)
        elif verb == "patch":
            answer = self._case.send("PATCH", path, edited({}, change), query, headers=user | {"Content-Type": MERGE})
        else:
            body = edited(world.blank(plural, name) if target in world.objects else fresh, change)
            query = query | {"fieldManager": "tenant", "force": "true"}
            answer = self._case.send("PATCH", path, body, query, headers=user | {"Content-Type": APPLY})
        if is_kept and answer.ok:
            world.objects[target] = editable(answer.body)

    def _change(self, plural: str, space: str, name: str, part: str, fresh: Json) -> Json:
        """Returns new values by their dotted paths."""
        rng = self._rng
        own = [it for it in KINDS[plural].get("changes", []) if it.get("$on", "") == part]
        own += [{member: fresh[member]} for member in ("rules", "subjects") if member in fresh]
        if own and rng.random() < 0.7:
            change = {path: value for path, value in rng.choice(own).items() if path != "$on"}
        elif rng.random() < 0.35:
            owner = self._world.reference(rng.choice(["nodes", "secrets"]), space, rng.choice(NAMES))
            change = {"metadata.ownerReferences": [owner | {"blockOwnerDeletion": rng.random() < 0.5}]}
        else:
            change = rng.choice([{}, *DATA["changes"]])
        return dict(self._world.fill(change, space, name))
