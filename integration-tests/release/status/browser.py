"""Drives a headless Chromium through the DevTools protocol, on a pair of pipes."""

import base64
import json
import os
import subprocess
from pathlib import Path
from typing import Any

from testbed.client import until

FLAGS = "--headless --disable-gpu --disable-quic --no-first-run --disable-background-networking --disable-sync"
FLAGS += " --disable-component-update --disable-lcd-text --hide-scrollbars --remote-debugging-pipe"


class Browser:
    """A browser with one tab."""

    def __init__(self, profile: Path) -> None:
        # Chromium refuses to run as root with its sandbox.
        flags = [*FLAGS.split(), f"--user-data-dir={profile}", *(["--no-sandbox"] if os.geteuid() == 0 else [])]
        command = ["sh", "-c", 'exec chromium "$@" 3<&0 4>&1 >/dev/null 2>&1', "-", *flags]
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self._session: dict[str, str] = {}
        # Every request of a page, and every complaint about one.
        self.events: list[Any] = []
        tab = self.call("Target.createTarget", url="about:blank")
        self._session = self.call("Target.attachToTarget", flatten=True, **tab)
        self.call("Network.enable")
        self.call("Log.enable")

    def call(self, method: str, **parameters: object) -> Any:
        """Sends a command, and waits for its result."""
        requests, responses = self._process.stdin, self._process.stdout
        assert requests
        assert responses
        requests.write(json.dumps({"id": 1, "method": method, "params": parameters, **self._session}).encode() + b"\0")
        requests.flush()
        while text := b"".join(iter(lambda: responses.read(1) or b"\0", b"\0")):
            message = json.loads(text)
            if "id" in message:
                assert "result" in message, message
                return message["result"]
            if message["method"] in ("Network.requestWillBeSent", "Log.entryAdded"):
                self.events.append(message)
        raise SystemExit("chromium has ended, or is not on PATH")

    def evaluate(self, expression: str) -> Any:
        """Returns the value of an expression in the page."""
        return self.call("Runtime.evaluate", expression=expression, returnByValue=True)["result"]["value"]

    def show(self, page: Path, width: int, scheme: str) -> None:
        """Opens a file, and writes its screenshot beside it."""
        self.events.clear()
        self.call("Emulation.setDeviceMetricsOverride", width=width, height=600, deviceScaleFactor=1, mobile=False)
        self.call("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])
        self.call("Page.navigate", url=page.as_uri())
        assert until(lambda: self.evaluate("[document.URL, document.readyState]") == [page.as_uri(), "complete"], 60)
        screenshot = self.call("Page.captureScreenshot", captureBeyondViewport=True)
        page.with_suffix(".png").write_bytes(base64.b64decode(screenshot["data"]))

    def close(self) -> None:
        """Closes the pipes, which ends the browser."""
        self._process.communicate(timeout=60)
