"""Kubernetes control planes for tests. Installing this package also adds the fixtures of `plugin` to pytest."""

from .api import ApiError
from .control_plane import ControlPlane, Refusal
from .environment import use_kubeconfig
from .manifests import ManifestError
from .program import LocalProgram
from .waiting import eventually

__all__ = ["ApiError", "ControlPlane", "LocalProgram", "ManifestError", "Refusal", "eventually", "use_kubeconfig"]
