"""Cases whose values must fit each other in a way that the type tables do not show."""

from collections.abc import Callable, Iterator
from typing import Any

from compare.differential.material import Resource
from testbed.client import Json

from .custom import TEXT, definition, list_of
from .generated import LENGTH
from .meter import Case

APP_ARMOR = "container.apparmor.security.beta.kubernetes.io/a"


def cases(resources: dict[str, Resource]) -> Iterator[Case]:
    """Yields the cases, given the resources by kind."""

    def case(kind: str, title: str, make: Callable[[int], Json], **more: Any) -> Case:
        resource = resources[kind]
        return Case(f"{resource}: {title}", resource, resource.samples[0], make, **more)

    yield case("Pod", "long path below equal ones", lambda n: _mounting(["a/" + "a" * LENGTH * n, *"a" * n]))
    yield case("Pod", "many paths below equal ones", lambda n: _mounting([*(f"a/{it}" for it in _names(n)), *"a" * n]))
    yield case(
        "Pod",
        "patch that repeats a container",
        lambda n: _pod(containers=_containers(env=[{"name": it} for it in _names(n)])),
        change=lambda n: _pod(containers=_containers(env=[{"name": "n0"}]) * n),
        verbs=["strategic"],
    )
    yield case(
        "Pod",
        "AppArmor annotation of equal containers",
        lambda n: _pod({"annotations": {APP_ARMOR: "localhost/" + "a" * LENGTH * n}}, containers=_containers() * n),
    )
    spread = {"maxSkew": 1, "topologyKey": "a", "whenUnsatisfiable": "DoNotSchedule", "labelSelector": {}}
    yield case(
        "Pod",
        "long label in many selectors",
        lambda n: _pod(
            {"labels": {"a": "a" * LENGTH * n}}, topologySpreadConstraints=[spread | {"matchLabelKeys": ["a"] * n}]
        ),
    )
    yield case(
        "CustomResourceDefinition",
        "default that lacks required members",
        lambda n: _defaulting({"type": "object", "required": _names(n)}, [{}] * n),
    )
    yield case(
        "CustomResourceDefinition",
        "default outside an enumeration",
        lambda n: _defaulting(TEXT | {"enum": _names(n)}, ["a"] * n),
    )


def _names(count: int) -> list[str]:
    return [f"n{number}" for number in range(count)]


def _containers(**members: Any) -> list[Json]:
    return [{"name": "a", "image": "a", **members}]


def _pod(metadata: Json | None = None, **spec: Any) -> Json:
    return {"metadata": {"name": "$name", **(metadata or {})}, "spec": {"containers": _containers(), **spec}}


def _mounting(paths: list[str]) -> Json:
    return _pod(
        volumes=[{"name": "a", "configMap": {"name": "a", "items": [{"key": "a", "path": it} for it in paths]}}]
    )


def _defaulting(items: Json, default: list[Any]) -> Json:
    return definition("$name.test", {"type": "object", "properties": {"a": list_of(items) | {"default": default}}})
