"""The checks of the state that a control plane settles in after the last fault."""

from collections import Counter
from collections.abc import Callable, Iterator

from testbed.client import Client, Endpoint, Json, until
from testbed.report import Report

from .checks import Check
from .ledger import Ledger
from .objects import DEFINITIONS, GADGETS, NAMESPACES, WIDGETS
from .watches import Informer

# Controllers retry with a backoff, and kube-controller-manager learns of new resources every 30 seconds.
SETTLE_TIMEOUT = 120
GADGET_LIST = f"/apis/{GADGETS.api_version}/{GADGETS.plural}"
COLLECTIONS = [
    "/api/v1/configmaps",
    "/api/v1/services",
    f"/apis/{WIDGETS.api_version}/{WIDGETS.plural}",
    GADGET_LIST,
    DEFINITIONS,
    NAMESPACES,
]


class Convergence:
    """Compares the store with every server's cache, the informers and the ledgers."""

    def __init__(self, endpoints: list[Endpoint], informers: list[Informer], ledgers: list[Ledger]) -> None:
        self._client = Client(timeout=10)
        self._endpoints = endpoints
        self._informers = informers
        self._ledgers = ledgers
        self._live: dict[str, Json] = {}

    def check(self, report: Report, supervise: Callable[[], None]) -> None:
        """Waits for the control plane to settle, and reports what is wrong then."""

        def is_settled() -> bool:
            supervise()
            return next(self._unsettled(), None) is None

        if not until(is_settled, SETTLE_TIMEOUT, 1):
            for check, text in self._unsettled():
                report.violation(check, text)
        for ledger in self._ledgers:
            report.count("objects accounted for", len(ledger.entries))
            for entry in ledger.disappeared(self._live):
                report.violation(Check.DISAPPEARED, f"nobody deleted {entry.path} ({entry.uid})")
        for text in duplicates(list(self._live.values())):
            report.violation(Check.DUPLICATE, text)

    def _list(self, endpoint: Endpoint, path: str) -> dict[str, Json] | None:
        response = self._client.request(endpoint, "GET", path)
        if response.status == 404 and path.startswith(GADGET_LIST):
            return {}
        return {item["metadata"]["uid"]: item for item in response.body["items"]} if response.ok else None

    def _unsettled(self) -> Iterator[tuple[Check, str]]:
        stored = {path: self._list(self._endpoints[0], path) for path in COLLECTIONS}
        self._live = {uid: item for items in stored.values() for uid, item in (items or {}).items()}
        for ledger in self._ledgers:
            for entry in ledger.remaining(self._live):
                yield Check.CONVERGENCE, f"{entry.path} remains after its deletion, or that of its owner"
        for informer in self._informers:
            items = self._list(self._endpoints[0], informer.path) or {}
            if informer.state != {item["metadata"]["name"]: item["data"]["value"] for item in items.values()}:
                yield Check.WATCH, f"{informer.name} is stuck on {informer.streams[-1].server}: {informer.state}"
        is_defined = any(item["spec"]["group"] == GADGETS.group for item in (stored[DEFINITIONS] or {}).values())
        for endpoint in self._endpoints:
            for path, expected in stored.items():
                cached = self._list(endpoint, f"{path}?resourceVersion=0")
                if cached is None or expected is None or _versions(cached) != _versions(expected):
                    yield Check.CONVERGENCE, f"the cache of {endpoint.name} differs from the store in {path}"
            groups = self._client.request(endpoint, "GET", "/apis").body.get("groups", [])
            if any(group["name"] == GADGETS.group for group in groups) != is_defined and not endpoint.is_go:
                yield Check.CONVERGENCE, f"the discovery of {endpoint.name} is wrong about {GADGETS.group}"


def _versions(items: dict[str, Json]) -> dict[str, str]:
    return {uid: item["metadata"]["resourceVersion"] for uid, item in items.items()}


def duplicates(items: list[Json]) -> Iterator[str]:
    """Describes each create request, cluster IP and node port that several objects have."""
    uses: Counter[tuple[str, object]] = Counter()
    for item in items:
        spec = item.get("spec", {})
        uses["create request", item["metadata"].get("labels", {}).get("request")] += 1
        uses["cluster IP", spec.get("clusterIP")] += 1
        uses.update(("node port", port.get("nodePort")) for port in spec.get("ports", []))
    for (what, value), count in uses.items():
        if value is not None and count > 1:
            yield f"{count} objects have the {what} {value}"
