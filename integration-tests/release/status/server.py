"""A server for one check."""

import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from testbed.processes import ApiServer, write_kubeconfig, write_server_files


@contextmanager
def running(binary: Path, flags: list[str], tokens: str = "") -> Iterator[ApiServer]:
    """Runs a server in a temporary directory, with further lines in its token file."""
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        write_server_files(directory)
        with (directory / "tokens.csv").open("a") as file:
            file.write(tokens)
        server = ApiServer("server", directory, binary.resolve(), flags)
        server.start()
        try:
            assert server.wait_until(server.is_ready), server.log()
            yield server
        finally:
            server.end()


def status(server: ApiServer, *flags: str) -> str:
    """Returns what the command prints."""
    kubeconfig = write_kubeconfig(server.directory, "admin", server.endpoint.port)
    command = [server.arguments[0], "status", f"--kubeconfig={kubeconfig}", *flags]
    return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False).stdout
