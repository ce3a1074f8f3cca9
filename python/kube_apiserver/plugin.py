"""The pytest plugin. It does nothing until a test asks for one of its fixtures."""

from collections.abc import Generator, Iterator

import pytest

from .control_plane import ControlPlane
from .environment import use_kubeconfig

PREPARED = pytest.StashKey[ControlPlane]()
FORK = pytest.StashKey[ControlPlane]()
# What a fork had to report when it was closed, for a failure in the rest of the teardown.
LAST_DIAGNOSIS = pytest.StashKey[str]()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addini("kube_crds", "Files and directories with the CRDs of the test cluster", type="paths")
    parser.addini("kube_manifests", "Files and directories with further objects of the test cluster", type="paths")
    parser.addini("kube_flags", "Further flags of the test cluster's kube-apiserver", type="args")
    parser.addini("kube_nodes", "The number of the test cluster's simulated nodes", default="0")
    parser.addini("kube_version", "The test cluster's Kubernetes version, such as 1.37")


@pytest.fixture(scope="session")
def kube_prepared(pytestconfig: pytest.Config) -> Iterator[ControlPlane]:
    """The cluster that `kube_cluster` forks, as the kube_* settings describe it. Override it to prepare more."""
    setting = pytestconfig.getini
    with (
        ControlPlane(
            *setting("kube_flags"),
            crds=setting("kube_crds"),
            manifests=setting("kube_manifests"),
            nodes=setting("kube_nodes"),
            version=setting("kube_version"),
            cwd=pytestconfig.inipath.parent if pytestconfig.inipath else pytestconfig.rootpath,
        ) as prepared,
        use_kubeconfig(prepared.kubeconfig),
    ):
        pytestconfig.stash[PREPARED] = prepared
        yield prepared
        del pytestconfig.stash[PREPARED]


@pytest.fixture
def kube_cluster(kube_prepared: ControlPlane, request: pytest.FixtureRequest) -> Iterator[ControlPlane]:
    """This test's own fork of `kube_prepared`. It is the default cluster of kubectl and of Python's clients."""
    with kube_prepared.fork() as fork, use_kubeconfig(fork.kubeconfig):
        request.node.stash[FORK] = fork
        yield fork
        del request.node.stash[FORK]
        request.node.stash[LAST_DIAGNOSIS] = fork.diagnosis()


def diagnosis(item: pytest.Item) -> str:
    if FORK in item.stash:
        return item.stash[FORK].diagnosis()
    if LAST_DIAGNOSIS in item.stash:
        return item.stash[LAST_DIAGNOSIS]
    if "kube_prepared" in getattr(item, "fixturenames", ()) and PREPARED in item.config.stash:
        return item.config.stash[PREPARED].diagnosis()
    return ""


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None, None, None]:
    """Makes a crash the failure of the test during which it happened."""
    try:
        return (yield)
    finally:
        for plane in item.stash.get(FORK, None), item.config.stash.get(PREPARED, None):
            if plane:
                plane.check_programs()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if report.failed and (text := diagnosis(item)):
        # As a part of the failure it also reaches JUnit files, and --show-capture does not hide it.
        if add_section := getattr(report.longrepr, "addsection", None):
            add_section("kube-apiserver", text)
        else:
            report.sections.append(("kube-apiserver", text))
    return report
