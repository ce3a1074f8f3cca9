"""The server's process and directory, which end with this interpreter, however it ends."""

import contextlib
import io
import os
import queue
import shutil
import subprocess
import sys
import tempfile
import threading
import uuid
from collections.abc import Sequence
from pathlib import Path
from typing import BinaryIO

START_TIMEOUT = 120
# The server's parent. It starts the server at the first line of its input, and cleans up at the second or at the end of
# the input, which the kernel brings about even if the interpreter is killed.
SUPERVISOR = """
directory=$1; shift
if read -r line; then
    "$@" 2>>"$directory/log" &
    trap '' HUP INT TERM
    exec >/dev/null
    read -r line
    kill -9 $!
    wait
fi
command -p rm -rf -- "$directory"
"""


def binary() -> Path:
    """Returns the wheel's server. A checkout has none, and takes the one in `$KUBEBUILDER_ASSETS`."""
    bundled = Path(__file__).parent / "bin/kube-apiserver"
    assets = os.environ.get("KUBEBUILDER_ASSETS")
    return bundled if bundled.exists() or not assets else Path(assets, "kube-apiserver").absolute()


def main() -> None:
    """The command `kube-apiserver`."""
    os.execv(binary(), ["kube-apiserver", *sys.argv[1:]])


class Server:
    """A ready server in a temporary directory. `keys` is the `pki` directory of a server whose keys it shares."""

    def __init__(self, flags: Sequence[str], cwd: Path, keys: Path | None) -> None:
        self.directory = Path(tempfile.gettempdir(), f"kube-apiserver-{uuid.uuid4().hex}")
        self.data = self.directory / "data"
        command = [str(binary()), f"--data-dir={self.data}", *flags]
        # In a session of its own, it outlives a signal to the tests' process group.
        self._supervisor = subprocess.Popen(
            ["/bin/sh", "-c", SUPERVISOR, "kube-apiserver-supervisor", self.directory, *command],
            cwd=cwd,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            bufsize=0,
            start_new_session=True,
        )
        assert self._supervisor.stdin
        self._input = self._supervisor.stdin
        try:
            self.directory.mkdir(mode=0o700)
            self.data.mkdir(mode=0o700)
            if keys:
                shutil.copytree(keys, self.data / "pki")
            self._start()
        except BaseException:
            self.stop()
            raise

    def _start(self) -> None:
        ready: queue.SimpleQueue[bool] = queue.SimpleQueue()
        log = (self.directory / "log").open("ab", buffering=0)
        threading.Thread(target=self._read_output, args=(ready, log), daemon=True).start()
        self._input.write(b"\n")
        try:
            if not ready.get(timeout=START_TIMEOUT):
                raise RuntimeError(f"kube-apiserver exited before it was ready:\n{self.log()}")
        except queue.Empty:
            raise TimeoutError(f"kube-apiserver was not ready after {START_TIMEOUT} s:\n{self.log()}") from None

    def _read_output(self, ready: queue.SimpleQueue[bool], log: BinaryIO) -> None:
        """Reads to the end, because a full pipe would block a server with `--audit-log-path=-`."""
        assert isinstance(self._supervisor.stdout, io.RawIOBase)
        with log, io.BufferedReader(self._supervisor.stdout) as output:
            for line in output:
                if line == b"ready\n":
                    ready.put(True)
                else:
                    log.write(line)
        ready.put(False)

    def log(self) -> str:
        with contextlib.suppress(FileNotFoundError):
            return (self.directory / "log").read_text(errors="replace")
        return ""

    def stop(self) -> None:
        """Returns when the process and the directory are gone."""
        if not self._input.closed:
            # Closing the input is not enough, because a child of `os.fork` has it open too.
            with self._input, contextlib.suppress(BrokenPipeError):
                self._input.write(b"\n")
        self._supervisor.wait()
