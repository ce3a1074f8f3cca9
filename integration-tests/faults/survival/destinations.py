"""A bucket and a mounted directory, each of which can be absent or full."""

import ctypes
import os
import shutil
import subprocess
from pathlib import Path
from typing import Literal

from . import bucket
from .machine import Machine

Condition = Literal["working", "absent", "full"]
CLONE_NEWNS = 0x20000


def isolate_mounts() -> None:
    """Gives this process mounts of its own. It must not have threads yet."""
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNS) != 0:
        raise OSError(ctypes.get_errno(), "cannot create a mount namespace")


class Bucket:
    """A machine's prefix in the S3 server."""

    def __init__(self, machine: Machine) -> None:
        self.url, self._prefix = machine.url, machine.prefix
        self.condition: Condition = "working"
        # S3 refuses a clock that is far off, which would make every clock step an outage.
        machine.proxy.signs = True
        machine.proxy.refusal = self._refusal

    def _refusal(self, request: str, _headers: str) -> tuple[int, str] | None:
        if self.condition == "absent":
            return 404, "NoSuchBucket"
        return (403, "QuotaExceeded") if self.condition == "full" and request.startswith("PUT") else None

    def make(self, condition: Condition) -> None:
        """Changes the condition."""
        self.condition = condition

    def objects(self) -> list[str]:
        """Returns the names of the objects, in any condition."""
        return bucket.objects(self._prefix, ".age")

    def delete(self, name: str) -> None:
        """Deletes an object."""
        assert bucket.request("DELETE", f"/{name}")[0] == 204

    def close(self) -> None:
        """Ends any outage."""
        self.make("working")


class Directory:
    """A directory on a file system of its own. While that is absent, its mount point is an empty directory."""

    def __init__(self, machine: Machine) -> None:
        self._disk, self._mount_point = machine.directory / "disk", machine.directory / "mnt"
        self._disk.mkdir()
        self._mount_point.mkdir()
        _run("mount", "-t", "tmpfs", "tmpfs", self._disk)
        self.url = f"file://{self._mount_point}/cluster"
        self.condition: Condition = "absent"
        self.make("working")

    def make(self, condition: Condition) -> None:
        """Changes the condition."""
        if self.condition == "absent":
            _run("mount", "--bind", self._disk, self._mount_point)
        if condition == "absent":
            _run("umount", "--lazy", self._mount_point)
        filler = self._disk / "filler"
        filler.unlink(missing_ok=True)
        size = shutil.disk_usage(self._disk).used + (1 << 20 if condition == "full" else 1 << 30)
        _run("mount", "--options-mode=ignore", "-o", f"remount,size={size}", self._disk)
        if condition == "full":
            with filler.open("wb", buffering=0) as file:
                assert file.write(bytes(size + 1)) <= size
        self.condition = condition

    def objects(self) -> list[str]:
        """Returns the names of the objects, in any condition."""
        return sorted(
            f"{parent}/{name}" for parent, _, names in os.walk(self._disk) for name in names if name.endswith(".age")
        )

    def delete(self, name: str) -> None:
        """Deletes an object."""
        Path(name).unlink(missing_ok=True)

    def close(self) -> None:
        """Unmounts the file system."""
        self.make("absent")
        _run("umount", "--lazy", self._disk)


def _run(*command: str | Path) -> None:
    subprocess.run(command, check=True)
