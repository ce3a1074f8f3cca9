"""Generates graphs of owners, and the steps that take them apart."""

import random
from collections.abc import Callable

from testbed.client import Json

from . import steps
from .clusters import KINDS, NAMESPACE, POD
from .steps import FORMS, HOLD, Item, Reference, Step

FAMILIES = ["graph", "reference", "namespace"]
HOME, AWAY = Item(NAMESPACE, "home"), Item(NAMESPACE, "away")
POLICIES: list[Json] = [{"propagationPolicy": it} for it in ("Foreground", "Foreground", "Background", "Orphan")]
OPTIONS: list[Json] = [*POLICIES, *POLICIES, {}, {"orphanDependents": True}, {"orphanDependents": False}]
OPTIONS += [{"gracePeriodSeconds": 0}]
FINALIZERS = [[], [], [], [], [HOLD], [HOLD], ["orphan"], ["foregroundDeletion"], [HOLD, "foregroundDeletion"]]
# The stock namespace controller waits for half of a pod's grace period.
POD_SPEC = {"containers": [{"name": "a", "image": "a"}], "restartPolicy": "Never", "terminationGracePeriodSeconds": 1}


class Scenario:
    """A correct graph, on which the controllers have nothing to do, and the steps after it."""

    def __init__(self, name: str, length: int) -> None:
        self._family, _, seed = name.partition("-")
        self._rng = rng = random.Random(name)
        self._items: list[Item] = []
        self._held: list[Item] = []
        self.setup = [steps.create(it, [], rng.choice([[], [], [HOLD]]), {}) for it in (HOME, AWAY)]
        for _ in range(rng.randint(4, 8)):
            item = self._new_item()
            possible = [it for it in [*self._items, HOME] if it != item and it.namespace in ("", item.namespace)]
            owners = rng.sample(possible, min(len(possible), rng.choice([0, 1, 1, 1, 2, 3])))
            self.setup.append(self._create(item, [self._reference(it, "plain") for it in owners]))
        self.steps: list[Step] = []
        if self._family == "reference":
            # Consecutive seeds go through all forms.
            owner, form = rng.choice(self._items), list(FORMS)[int(seed) % len(FORMS)]
            self._items.append(Item(owner.kind, "dependent", owner.namespace))
            self.steps += [self._create(self._items[-1], [self._reference(owner, form)])]
            self.steps += [steps.delete(owner, rng.choice(POLICIES))]
        elif self._family == "namespace":
            self.steps += [self._step(), self._step(), steps.delete(HOME, rng.choice([{}, {}, {}, *POLICIES]))]
            self.steps += [steps.release(it) for it in rng.sample([*self._held, HOME], len(self._held) + 1)]
            self.steps += [steps.delete(it, {"gracePeriodSeconds": 0}) for it in self._items if it.kind == POD]
        self.steps = [*self.steps, *(self._step() for _ in range(length))][:length]

    def _new_item(self) -> Item:
        kind, namespace = self._rng.choice(KINDS), self._rng.choices([HOME, AWAY], [8, 1])[0]
        self._items.append(Item(kind, f"{kind.name.lower()}{len(self._items)}", namespace.name * kind.is_namespaced))
        return self._items[-1]

    def _reference(self, owner: Item, form: str) -> Reference:
        return Reference(owner, form, self._rng.choice([True, True, True, False, None]))

    def _any_reference(self) -> Reference:
        """Returns one that may cross namespaces, close a cycle, repeat another, or name what is gone."""
        is_odd = self._family == "reference" and self._rng.random() < 0.6
        return self._reference(self._rng.choice(self._items), self._rng.choice(list(FORMS)) if is_odd else "plain")

    def _create(self, item: Item, owners: list[Reference]) -> Step:
        finalizers, node = self._rng.choice(FINALIZERS), self._rng.choice([{}, {}, {"nodeName": "a"}])
        if HOLD in finalizers:
            self._held.append(item)
        specs: Json = {"Pod": {"spec": POD_SPEC | node}, "Job": {"spec": {"template": {"spec": POD_SPEC}}}}
        return steps.create(item, owners, finalizers, specs.get(item.kind.name, {}))

    def _step(self) -> Step:
        rng, item = self._rng, self._rng.choice(self._items)
        choices: list[tuple[int, Callable[[], Step]]] = [
            (6, lambda: steps.delete(item, rng.choice(OPTIONS))),
            (4, lambda: steps.add_owner(item, self._any_reference())),
            (2, lambda: self._create(self._new_item(), [self._any_reference() for _ in range(rng.randint(1, 2))])),
            (1, lambda: self._create(item, [])),
            (2, lambda: steps.release(rng.choice(self._held or [item]))),
            (1, lambda: steps.unblock(item)),
            (1, lambda: steps.drop_owner(item)),
        ]
        return rng.choices([make for _, make in choices], [weight for weight, _ in choices])[0]()
