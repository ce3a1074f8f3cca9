"""Points the clients of this process, and of its children, at a kubeconfig."""

import contextlib
import importlib
import os
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

# Clients prefer these to a kubeconfig, or to a part of it: a pod's own cluster, and Helm's overrides.
OVERRIDES = ("KUBERNETES_SERVICE_HOST", "KUBERNETES_SERVICE_PORT", "KUBERNETES_MASTER", "HELM_KUBE")
LIBRARIES = ("kubernetes", "kubernetes.aio", "kubernetes_asyncio")


@contextlib.contextmanager
def use_kubeconfig(path: str | os.PathLike[str]) -> Iterator[None]:
    """Makes a kubeconfig the default of kubectl, Helm, kopf and the official client, for all threads."""
    path = Path(path).absolute()
    with contextlib.suppress(ImportError):
        importlib.import_module("kubernetes.config")
    # Unlike Go's clients, Python's use a proxy even for the loopback address.
    direct = ",".join(filter(None, [os.environ.get("no_proxy") or os.environ.get("NO_PROXY"), "127.0.0.1"]))
    variables = {"KUBECONFIG": str(path), "KUBECACHEDIR": str(path.parent / "cache")}
    if not direct.startswith("*,"):
        variables["no_proxy"] = direct
    names = [*variables, *(name for name in os.environ if name.startswith(OVERRIDES))]
    environment = {name: os.environ.pop(name) for name in names if name in os.environ}
    defaults = {holder: holder._default for holder in default_holders()}
    try:
        os.environ.update(variables)
        reset_libraries({})
        # Without the official client, that name may be a project's directory of manifests.
        if load := getattr(sys.modules.get("kubernetes.config"), "load_kube_config", None):
            load(str(path))
        yield
    finally:
        for name in variables:
            os.environ.pop(name, None)
        os.environ.update(environment)
        reset_libraries(defaults)


def default_holders() -> list[Any]:
    """Returns the classes that remember a configuration for `CoreV1Api()` and the like."""
    modules = [sys.modules.get(f"{library}.client") for library in LIBRARIES]
    classes = [getattr(module, name, None) for module in modules for name in ("Configuration", "ApiClient")]
    return [holder for holder in classes if hasattr(holder, "_default")]


def reset_libraries(defaults: dict[Any, Any]) -> None:
    for holder in default_holders():
        holder._default = defaults.get(holder)
    # They read the variable only once, when they are imported.
    location = os.environ.get("KUBECONFIG", os.path.expanduser("~/.kube/config"))
    for name in (f"{library}.{module}" for library in LIBRARIES for module in ("config", "config.kube_config")):
        if name in sys.modules:
            vars(sys.modules[name])["KUBE_CONFIG_DEFAULT_LOCATION"] = location
