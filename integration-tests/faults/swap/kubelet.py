"""A stand-in for the kubelet, which runs one static pod as a process."""

import json
import subprocess
import threading
import time
from pathlib import Path

RESTART_DELAY = 1


def container_of(manifest: str) -> tuple[str, list[str]]:
    """Returns the image and the command of a manifest's container."""
    parse = ["kubectl", "patch", "--local", "-f", "-", "-p", "{}", "-o", "json"]
    container = json.loads(subprocess.check_output(parse, input=manifest, text=True))["spec"]["containers"][0]
    return container["image"], container["command"]


class Kubelet:
    """Restarts a pod that has ended, and replaces one whose manifest has changed. An unknown image never starts."""

    def __init__(self, manifest: Path, images: dict[str, Path], log: Path) -> None:
        # A real kubelet can take 45 seconds to replace a pod. This one waits as long as the flag is false.
        self.replaces = True
        # A real kubelet keeps the old pod if the new manifest is invalid.
        self.accepts = True
        self.image = ""
        self.pod: subprocess.Popen[bytes] | None = None
        self._manifest = manifest
        self._images = images
        self._log = log
        self._lock = threading.Lock()
        self._text = ""
        self._command: list[str] = []
        self._is_replacement = False
        self._start_at = 0.0
        self._stopped = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def stop(self) -> None:
        """Stops following the manifest."""
        self._stopped.set()
        self._thread.join()

    def reset(self, text: str) -> None:
        """Installs a manifest, and starts its pod anew."""
        with self._lock:
            self._manifest.write_text(text)
            self._text = ""
            self.replaces = True
            self.accepts = True
            self._sync()

    def _run(self) -> None:
        while not self._stopped.wait(0.05):
            with self._lock:
                self._sync()

    def _sync(self) -> None:
        text = self._manifest.read_text()
        if text != self._text and self.accepts:
            self._text = text
            self.image, self._command = container_of(text)
            if self.pod:
                self.pod.kill()
                self.pod.wait()
            self.pod = None
            self._is_replacement = True
            self._start_at = 0
        if self.pod and self.pod.poll() is not None:
            self.pod = None
            self._start_at = time.monotonic() + RESTART_DELAY
        is_due = time.monotonic() >= self._start_at and (self.replaces or not self._is_replacement)
        if self.pod is None and is_due and self.image in self._images:
            self._is_replacement = False
            with self._log.open("ab") as log:
                self.pod = subprocess.Popen(self._command, executable=self._images[self.image], stdout=log, stderr=log)
