"""The pods behind a link, which answer as an aggregated server, a kubelet and every kind of webhook."""

import asyncio
import contextlib
import json
import ssl
from collections import Counter

from testbed.client import Json

from .backend import LISTING
from .callees import Site
from .cluster import POD_IP
from .router import Link
from .wire import BROKEN, Http1, Http2, Stream

PIECE = 1 << 17


class Pods:
    """One listener. The link tells which pod a connection has reached."""

    def __init__(self, link: Link) -> None:
        self._link = link
        self._writers: set[asyncio.StreamWriter] = set()
        # The pod that got the last request, and the one that answers none.
        self.last = self.hung = ""
        # A list or a log.
        self.content = b"[]"
        # How often each write or review has arrived.
        self.writes = Counter[str]()

    async def listen(self, site: Site, protocol: str) -> asyncio.Server:
        """Accepts connections, and prefers a protocol."""
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(site.certificate, site.certificate.with_suffix(".key"))
        tls.set_alpn_protocols([protocol, "http/1.1"])
        return await asyncio.start_server(self._serve, POD_IP, site.port, ssl=tls)

    async def hang_up(self) -> None:
        """Closes all connections, and waits until their other ends have too."""
        for writer in self._writers:
            writer.close()
        await asyncio.gather(*(it.wait_closed() for it in self._writers), return_exceptions=True)
        # One that was in use has ended without an answer from there.
        await asyncio.sleep(0.5)

    def cut(self) -> None:
        """Breaks all connections."""
        for writer in self._writers:
            writer.transport.abort()

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        pod, tasks = self._link.pods[writer.get_extra_info("peername")], []
        assert pod
        self._writers.add(writer)
        with contextlib.suppress(*BROKEN, asyncio.CancelledError):
            if writer.get_extra_info("ssl_object").selected_alpn_protocol() == "h2":
                streams = Http2(reader, writer, is_client=False)
                await streams.run(lambda stream: tasks.append(asyncio.create_task(self._answer(stream, pod))))
            else:
                connection = Http1(reader, writer, is_client=False)
                while connection.reuse() and await self._answer(connection, pod):
                    pass
                await reader.read()
        self._writers.remove(writer)
        writer.transport.abort()

    async def _answer(self, exchange: Http1 | Stream, pod: str) -> bool:
        """Returns whether a request was answered."""
        with contextlib.suppress(*BROKEN):
            status, body = self._process((await exchange.head())[":path"], await exchange.read())
            self.last = pod
            if pod != self.hung:
                exchange.begin({":status": status, "content-type": "application/json"})
                for start in range(0, len(body), PIECE):
                    await exchange.write(body[start : start + PIECE])
                    # The router runs in the same thread.
                    await asyncio.sleep(0)
                exchange.end()
                return True
        return False

    def _process(self, path: str, body: bytes) -> tuple[str, bytes]:
        if "/carts" in path or path.startswith("/containerLogs/"):
            self.writes[path] += bool(body)
            return "200", self.content
        if body:
            return "200", json.dumps(self._review(json.loads(body))).encode()
        return "200" if path.endswith("/v1") else "404", LISTING.encode()

    def _review(self, review: Json) -> Json:
        if review["kind"] == "SubjectAccessReview":
            return review | {"status": {"allowed": True}}
        request = review.pop("request")
        self.writes[request["uid"]] += 1
        response: Json = {"allowed": False, "status": {"code": 418}}
        if review["kind"] == "ConversionReview":
            objects = [it | {"apiVersion": request["desiredAPIVersion"]} for it in request["objects"]]
            response = {"result": {"status": "Success"}, "convertedObjects": objects}
        return review | {"response": response | {"uid": request["uid"]}}
