"""Draws the rules of roles, and the subjects of bindings."""

import random
from collections.abc import Sequence
from typing import Any

from testbed.client import Json

from . import users
from .users import NAMES, NEW, SPACES

RBAC = "rbac.authorization.k8s.io"
VERBS = ["get", "list", "watch", "create", "update", "patch", "delete", "deletecollection"]
SPECIAL_VERBS = ["bind", "escalate", "impersonate", "approve", "sign", "request-serviceaccounts-token-audience", "*"]
SIGNERS = ["example.com/a", "example.com/b", "kubernetes.io/kube-apiserver-client", "kubernetes.io/kubelet-serving"]
# Both servers answer these alike, if they allow the request.
PATHS = ["/healthz", "/healthz/ping", "/livez/ping", "/apis/example.com", "/apis/none.test/v1", "/openid/v1/jwks"]
_PATTERNS = ["*", "*", "*/status", "*/finalizers", "pods/*", "pods/log", "nodes/proxy", "serviceaccounts/token"]
_VIRTUAL = ["signers", "users", "groups", "resourceclaims/binding", "resourceclaims/driver"]
_MODES = ["user-info", "serviceaccount", "arbitrary-node", "associated-node"]
_SUBJECTS = [
    *({"kind": "User", "name": it} for it in (users.ANN, users.BOB, users.WRITER, users.NODES[1], "system:anonymous")),
    *({"kind": "Group", "name": it} for it in (users.DEVELOPERS, f"system:serviceaccounts:{SPACES[0]}")),
    {"kind": "ServiceAccount", "name": NAMES[0], "namespace": SPACES[0]},
]


def some(rng: random.Random, choices: Sequence[Any], most: int) -> list[Any]:
    """Returns at least one of the choices."""
    return rng.sample(choices, rng.randint(1, most))


def rules(rng: random.Random, plurals: list[str], *, is_namespaced: bool) -> list[Json]:
    """Returns the rules of a role."""
    drawn = [_resource_rule(rng, plurals) for _ in range(rng.randint(1, 3))]
    if not is_namespaced and rng.random() < 0.3:
        paths = some(rng, [*PATHS, "/apis/*", "/l*", "/openid/*"], 3)
        drawn.append({"verbs": some(rng, ["get", "post", "*"], 2), "nonResourceURLs": paths})
    return drawn


def _resource_rule(rng: random.Random, plurals: list[str]) -> Json:
    names = some(rng, [*NAMES, NEW, "*", users.ANN, SIGNERS[0], "example.com/*"], 3)
    return {
        "verbs": some(rng, VERBS + SPECIAL_VERBS, 5),
        "apiGroups": rng.choice([["*"], ["*"], [""], ["", RBAC, "certificates.k8s.io"]]),
        "resources": some(rng, [*plurals, *_PATTERNS, *_VIRTUAL], 6),
        "resourceNames": rng.choice([[], [], names]),
    }


def binding(rng: random.Random, *, is_namespaced: bool) -> Json:
    """Returns the members of a binding. Only one role can be missing, since the Go server lists those in any order."""
    roles = [("ClusterRole", it) for it in (*NAMES * 3, NEW)] + [("Role", NAMES[0])] * 9 * is_namespaced
    kind, name = rng.choice(roles)
    local = [{"kind": "ServiceAccount", "name": NAMES[0]}] * is_namespaced
    return {"subjects": some(rng, _SUBJECTS + local, 3), "roleRef": {"apiGroup": RBAC, "kind": kind, "name": name}}


def impersonation_rules(rng: random.Random) -> list[Json]:
    """Returns rules that allow some impersonation, both with and without constraints."""
    names = [*users.IMPERSONATED_USERS, *users.IMPERSONATED_GROUPS, *NAMES]
    identities = ["users", "groups", "serviceaccounts", "nodes", "uids", "userextras/scope"]
    modes = [f"impersonate:{mode}" for mode in rng.sample(_MODES, 3)]
    actions = rng.sample([f"impersonate-on:{mode}:{verb}" for mode in _MODES for verb in VERBS], 16)
    return [
        {"verbs": ["impersonate"], "apiGroups": ["*"], "resources": identities, "resourceNames": rng.sample(names, 10)},
        {"verbs": modes, "apiGroups": ["authentication.k8s.io"], "resources": rng.sample(identities, 5)},
        {"verbs": actions, "apiGroups": ["*"], "resources": ["*"]},
    ]
