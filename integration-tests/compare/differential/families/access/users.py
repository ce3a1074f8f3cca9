"""The users of a case, as the headers that authenticate or impersonate them."""

import random

from ...steps import OMITTED

Headers = dict[str, str]

# The names of the objects of every kind. No object has the name NEW at first.
NAMES = ["$name-a", "$name-b", "$name-c"]
NEW = "$name-new"
SPACES = NAMES[:2]
# WRITER may write everything but read nothing, so it meets the checks that follow authorization.
ANN, BOB, WRITER, DEPUTY = "$name-ann", "$name-bob", "$name-writer", "$name-deputy"
DEVELOPERS, OPERATORS = "$name-developers", "$name-operators"
NODES = [f"system:node:{name}" for name in (*NAMES[:2], NEW)]
NODE_GROUP = "system:nodes"
ACCOUNT = f"system:serviceaccount:{SPACES[0]}:{NAMES[0]}"
ANONYMOUS = {"Authorization": OMITTED}
IMPERSONATED_USERS = [ANN, BOB, WRITER, *NODES[:2], ACCOUNT, "system:anonymous"]
IMPERSONATED_GROUPS = [DEVELOPERS, NODE_GROUP, "system:masters", "system:authenticated", "system:unauthenticated"]


def proxied(user: str, group: str = OPERATORS) -> Headers:
    """Returns the headers with which a front proxy names a user."""
    return ANONYMOUS | {"X-Remote-User": user, "X-Remote-Group": group}


def bearer(token: str) -> Headers:
    """Returns the header of a token."""
    return {"Authorization": f"Bearer {token}"}


def tenant(rng: random.Random) -> Headers:
    """Returns a user who has only what the drawn bindings grant."""
    extra = {"X-Remote-Extra-Scope": "a"}
    return rng.choice([proxied(ANN, DEVELOPERS), proxied(BOB), proxied(BOB, DEVELOPERS) | extra])


def node(rng: random.Random) -> Headers:
    """Returns a node, or rarely a user who has only the name or only the group of one."""
    others = [proxied(NODES[0]), proxied(ANN, NODE_GROUP), proxied("system:node:", NODE_GROUP)]
    return rng.choices([*(proxied(it, NODE_GROUP) for it in NODES), *others], [20, 10, 3, 1, 1, 1])[0]


def impersonation(rng: random.Random) -> Headers:
    """Returns headers that ask to act as another user."""
    user = {"Impersonate-User": rng.choice(IMPERSONATED_USERS)}
    group = {"Impersonate-Group": rng.choice(IMPERSONATED_GROUPS)}
    detail = {rng.choice(["Impersonate-Uid", "Impersonate-Extra-Scope"]): rng.choice(NAMES)}
    return rng.choices([user, user | group, user | detail, user | group | detail, group], [20, 8, 4, 2, 1])[0]
