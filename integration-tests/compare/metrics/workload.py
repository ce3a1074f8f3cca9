"""The requests that both servers get. Each must have the same status on both."""

import contextlib

from testbed.client import Json

from .backend import GROUP
from .exposition import Scrape
from .session import Session, bearer
from .setup import CLOSED, MAPS, NAMESPACE, OPEN, SERVICES, TOYS, named


def run(session: Session) -> Scrape:
    """Sends the workload. Returns the metrics of the moment at which requests are open and queued."""
    _objects(session, MAPS, named("a", apiVersion="v1", kind="ConfigMap"))
    _objects(session, TOYS, named("a", apiVersion="example.com/v1", kind="Toy", size=1))
    for step in (_unrouted, _pages, _admission, _services, _proxied, _watch_list):
        step(session)
    return _overload(session)


def _objects(session: Session, path: str, new: Json) -> None:
    for code, query in ((201, "?dryRun=All"), (422, "?dryRun=Some"), (201, ""), (409, "")):
        session.expect(code, f"POST {path}{query}", new)
    session.expect(422, f"POST {path}", new | named("A"))
    session.expect(200, f"PUT {path}/a", session.ask(f"GET {path}/a").body)
    session.expect(200, f"PATCH {path}/a?fieldManager=a", new, {"Content-Type": "application/apply-patch+yaml"})
    session.expect(415, f"PATCH {path}/a", new, {"Content-Type": "text/plain"})
    # It is large enough to be compressed, so that the response has no known length.
    session.expect(200, f"PATCH {path}/a", {"metadata": {"annotations": {"a": "a" * 200_000}}})
    for collection in (path, path.replace("/namespaces/default", "")):
        for query in ("", "limit=1", "fieldSelector=metadata.name=a"):
            session.expect(200, f"GET {collection}?{query}", None, {"Accept-Encoding": "gzip"})
    session.expect(400, f"GET {path}?labelSelector=(")
    session.expect(200 if path == TOYS else 404, f"GET {path}/a/status")
    session.expect(404, f"GET {path}/a/nothing")
    session.expect(200, f"DELETE {path}/a")
    for method in ("GET", "DELETE"):
        session.expect(404, f"{method} {path}/a")
    session.expect(200, f"DELETE {path}")


def _unrouted(session: Session) -> None:
    for code, user in ((401, "unknown"), (403, "nobody"), (500, "refuse")):
        session.expect(code, f"GET {MAPS}", None, bearer(user))
    for path in ("/nothing", "/api/v1/nothings", "/apis/nothing/v1/things", "/apis/example.com/v1/toys/a"):
        session.expect(404, f"GET {path}")
    session.expect(405, f"PUT {MAPS}", named("a"))
    session.expect(400, f"GET {MAPS}?timeout=soon")


def _pages(session: Session) -> None:
    for path in ("version", "api", "apis", "apis/apps/v1", "livez/ping", "openapi/v3", "openapi/v3/version"):
        session.expect(200, f"GET /{path}")
    for path in ("healthz", "livez", "readyz"):
        session.expect(200, f"GET /{path}?exclude=etcd&exclude=etcd-readiness")
    aggregated = {"Accept": "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"}
    for path in ("api", "apis"):
        session.expect(200, f"GET /{path}", None, aggregated)
    session.expect(200, f"GET {NAMESPACE}/endpoints")


def _admission(session: Session) -> None:
    for path, codes in ((CLOSED, (201, 201, 400, 500)), (OPEN, (201, 201, 400, 201)), (MAPS, (201, 201, 422, 422))):
        for code, name in zip(codes, ("allow", "skip", "deny", "fail"), strict=True):
            session.expect(code, f"POST {path}", named(name))
    session.expect(201, f"POST {NAMESPACE}/pods", named("b", spec={"containers": [{"name": "a", "image": "a"}]}))
    token = session.ask(f"POST {OPEN}/default/token", {"spec": {}}).body["status"]["token"]
    session.expect(403, f"GET {MAPS}", None, bearer(token))


def _services(session: Session) -> None:
    """Exhausts the three node ports, and then the five free cluster IPs."""

    def create(code: int, name: str, port: int = 0, query: str = "", **spec: str) -> None:
        service = named(name, spec={"ports": [{"port": 80, "nodePort": port}], **spec})
        session.expect(code, f"POST {SERVICES}{query}", service)

    create(201, "a", query="?dryRun=All", type="NodePort")
    create(201, "a", 30000, type="NodePort", clusterIP="10.0.0.2")
    create(422, "b", clusterIP="10.0.0.2")
    create(422, "b", clusterIP="10.9.0.2")
    create(422, "b", 30000, type="NodePort", clusterIP="10.0.0.3")
    create(201, "b", type="NodePort", clusterIP="10.0.0.3")
    create(201, "c", type="NodePort", clusterIP="10.0.0.4")
    create(500, "d", type="NodePort", clusterIP="10.0.0.5")
    create(201, "d", clusterIP="10.0.0.5")
    create(201, "e")
    create(500, "f")
    session.expect(200, f"DELETE {SERVICES}/a")


def _proxy(session: Session) -> str:
    return f"{NAMESPACE}/pods/https:a:{session.backend.port}/proxy"


def _proxied(session: Session) -> None:
    session.expect(503, "GET /apis/down.test/v1/things")
    session.expect(503, "POST /apis/down.test/v1/things", named("a"))
    session.expect(200, f"GET /apis/{GROUP}/v1")
    for path in (f"/apis/{GROUP}/v1/things", _proxy(session)):
        session.expect(200, f"GET {path}/a")
        session.expect(500, f"GET {path}/fail")
    session.expect(0, f"GET /apis/{GROUP}/v1/things/cut")


def _watch_list(session: Session) -> None:
    query = "watch=1&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true"
    # There are no objects, so the first event ends the list.
    with contextlib.closing(session.begin(f"GET {NAMESPACE}/podtemplates?{query}")) as watch:
        watch.getresponse().readline()


def _overload(session: Session) -> Scrape:
    def await_backend() -> None:
        session.wait("a held request", lambda: session.backend.arrived.acquire(timeout=1))

    hold = (f"POST {CLOSED}?dryRun=All", named("hold"))
    remote_hold = f"GET /apis/{GROUP}/v1/things/hold"
    with contextlib.ExitStack() as connections:
        queries = ("resourceVersion=0", "resourceVersion=0&fieldSelector=metadata.name=a")
        streams = [session.begin(f"GET {path}?watch=1&{query}") for path in (MAPS, TOYS) for query in queries]
        upgrade = {"Connection": "Upgrade", "Upgrade": "test"}
        streams.append(session.begin(f"GET {_proxy(session)}/tunnel", None, upgrade))
        for stream in streams:
            connections.callback(stream.close)
            connections.enter_context(stream.getresponse())
        # These clients give up.
        for connection in (session.begin(*hold), session.begin(remote_hold)):
            connections.callback(connection.close)
            await_backend()
        held = [session.begin(*hold, bearer(user)) for user in ("rejected", "queued")]
        for _ in held:
            await_backend()
        held.append(session.begin(f"GET {MAPS}/allow", None, bearer("queued")))
        session.wait("the queue", lambda: session.total("apiserver_flowcontrol_current_inqueue_requests"))
        for user in ("rejected", "queued"):
            for path in (MAPS, f"{TOYS}/a", "/version"):
                session.expect(429, f"GET {path}", None, bearer(user))
        busy = session.scrape()
    session.wait("the cancellations", lambda: session.total("apiserver_request_terminations_total", code="504") >= 2)
    session.backend.released.set()
    for connection in held:
        with contextlib.closing(connection):
            connection.getresponse().read()
    return busy
