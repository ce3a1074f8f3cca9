"""An API that only the Go server can serve is a warning only if it is known to have no objects."""

from .cluster import ALL_APIS, Cluster, named
from .comparison import has, report_of
from .proxy import intercepting

# The Go server has this version up to 1.34.
VERSION = "storage.k8s.io/v1alpha1"
CLASSES = f"/apis/{VERSION}/volumeattributesclasses"


def check(cluster: Cluster) -> None:
    """Compares an empty cluster that has all APIs."""
    report = report_of(cluster, ALL_APIS)
    assert report["passed"], report
    print("\n  ".join(["an empty cluster with all APIs passed", *report["warnings"]]))
    if cluster.minor > 34:
        return
    assert any(VERSION in it for it in report["warnings"]), report

    with intercepting(cluster, lambda _, path: 403 if path == CLASSES else None) as kubeconfig:
        report = report_of(cluster, ALL_APIS, kubeconfig)
    assert has(report["failures"], "discovery", VERSION, "may have objects"), report
    assert not any(VERSION in it for it in report["warnings"]), report

    cluster.call("POST", CLASSES, named("used", driverName="trial.test", parameters={"a": "b"}))
    report = report_of(cluster, f"{ALL_APIS},storage.k8s.io/v1beta1=false,batch/v1/cronjobs=false")
    assert has(report["differences"], "discovery", VERSION, "has objects"), report
    # A flag can bring these back, so it does not matter that there are no CronJobs.
    assert has(report["differences"], "discovery", "storage.k8s.io/v1beta1"), report
    assert has(report["differences"], "discovery", "cronjobs"), report
    print("an unserved API with objects, or with unknown ones, did not pass")
