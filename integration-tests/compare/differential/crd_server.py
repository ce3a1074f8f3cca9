"""Compares custom resources with a Go server that serves only CRDs, for a release that has no stock server yet."""

from pathlib import Path

from . import schemas
from .material import Resource
from .run import Run
from .servers import Servers

VERSION = "apiextensions.k8s.io/v1"
# Rules that the releases from 1.37 on read in another way.
RULES = {
    "string": ["self.includes('a')", "matches(self, '^[a-c]+$')", "self.indexOf('', 2) == 2", "self.endsWith(self)"],
    "integer": ["lists.range(2 - self).size() < 2", "'ab'.lastIndexOf('', self - 1) < 3", "dyn(self).orValue(1) == 1"],
    "array": ["self.includes(self[0])", "self == [self[0], self[0]]", "self + self == self"],
    "object": ["has(self.`a`)", "self.?`x-y`.hasValue()"],
    "map": ["self.`a` == self.`b`", "!has(self.`x-y`)"],
}


class CrdRun(Run):
    """A run without built-in kinds and without admission."""

    def _discover(self) -> list[Resource]:
        return self._material.discover(self._servers.ours, self._servers.go, [VERSION])

    def _install(self) -> None:
        """Makes no fixtures, and leaves the webhook uncalled."""


def prepare(servers: Servers, directory: Path) -> None:
    """Adapts the servers, before they start, and the generated schemas."""
    # The program's name is the field manager of its controllers.
    link = directory / "kube-apiserver"
    link.symlink_to(servers.go.arguments[0])
    servers.go.arguments[0] = str(link)
    servers.go.arguments.append("--etcd-prefix=/registry")
    servers.go.ready_paths = ["/readyz"]
    servers.ours.arguments.append("--disable-admission-plugins=NamespaceLifecycle")
    for sort, rules in RULES.items():
        schemas.RULES[sort] += rules
