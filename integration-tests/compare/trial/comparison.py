"""`check --compare` finds nothing in a busy cluster, and finds each planted difference."""

import base64
import contextlib
import json
import resource
import socket
import ssl
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from testbed.client import HOST, Json, until

from .callee import Callee
from .cluster import DEFAULT, PASSWORD, WEBHOOKS, Cluster, pod

# Each mistake's flags, the area that must report it, and a word in that report.
Mistake = tuple[list[str], str, str]


def run(cluster: Cluster, *flags: str) -> subprocess.CompletedProcess[str]:
    """Runs the command. The flags replace the cluster's of the same name."""
    replaced = {it.partition("=")[0] for it in flags}
    usual = [*cluster.flags, "--compare", f"--kubeconfig={cluster.kubeconfig}", "--qps=500"]
    command = [str(cluster.binary), "check", *(it for it in usual if it.partition("=")[0] not in replaced), *flags]
    ended = subprocess.run(command, cwd=cluster.directory, check=False, capture_output=True, text=True, timeout=900)
    for secret in PASSWORD, base64.b64encode(PASSWORD.encode()).decode():
        assert secret not in ended.stdout + ended.stderr, ended
    return ended


def report_of(cluster: Cluster, *flags: str) -> Json:
    """Runs the command, and returns its report."""
    ended = run(cluster, "--output=json", *flags)
    assert ended.stdout, ended.stderr
    report: Json = json.loads(ended.stdout)
    assert ended.returncode == (0 if report["passed"] else 1), ended.stdout
    return report


def has(findings: list[Json], area: str, *words: str) -> bool:
    """Returns whether one finding of an area has all these words."""
    texts = [f"{it['what']} {it['examples']}" for it in findings if it["area"] == area]
    return any(all(word in text for word in words) for text in texts)


@contextlib.contextmanager
def _broken_webhooks(cluster: Cluster) -> Iterator[None]:
    """Adds webhooks that fail open, and that no server reaches. The Go server calls one, which once answered it."""
    rotated, guarded = Callee(cluster.directory, 2048), Callee(cluster.directory, 2048)
    guarded.context.verify_mode = ssl.CERT_REQUIRED
    with socket.socket() as closed:
        closed.bind((HOST, 0))
        wrong_ca = {"caBundle": cluster.callee.client_config["caBundle"]}
        hooks = []
        for name, resource_name, config in [
            ("rotated", "pods", rotated.client_config),
            ("guarded", "nones", guarded.client_config),
            ("closed", "nones", {"url": f"https://{HOST}:{closed.getsockname()[1]}"}),
            ("neighbor", "nones", rotated.client_config | {"url": cluster.callee.url}),
        ]:
            [hook] = rotated.configuration(name, [resource_name])["webhooks"]
            hooks.append(hook | {"clientConfig": config, "failurePolicy": "Ignore"})
        cluster.call("POST", WEBHOOKS, {"metadata": {"name": "broken"}, "webhooks": hooks})
        assert until(lambda: cluster.call("PATCH", f"{DEFAULT}/pods/web", {}) and rotated.writes, 60), "Go calls it"
        hooks[0]["clientConfig"] = rotated.client_config | wrong_ca
        cluster.call("PATCH", f"{WEBHOOKS}/broken", {"webhooks": hooks})
        yield
    cluster.call("DELETE", f"{WEBHOOKS}/broken")


def find_nothing(cluster: Cluster, runs: int) -> None:
    """Compares the servers under churn, and prints the last report."""
    with _broken_webhooks(cluster), cluster.churn():
        for _ in range(runs):
            ended = run(cluster, "--dry-runs")
            assert ended.returncode == 0, ended.stdout + ended.stderr
            assert "1 APIService, 2 webhooks, 1 identity provider, the kubelet of node" in ended.stdout, ended.stdout
            assert "webhook not reached by the Go server either: rotated" in ended.stdout, ended.stdout
            assert len([it for it in ended.stdout.splitlines() if " in broken" not in it]) <= 24, ended.stdout
    assert "/healthz" not in cluster.callee.paths, "a webhook got a request"
    print(f"{ended.stdout}{runs} runs under churn found nothing")


def find_mistakes(cluster: Cluster, *, one_by_one: bool) -> None:
    """Plants differences. Those that do not hide each other can share a run."""
    callee = cluster.callee
    independent: list[Mistake] = [
        (["--feature-gates=APIResponseCompression=false"], "featureGates", "APIResponseCompression"),
        (["--enable-admission-plugins=NodeRestriction,AlwaysPullImages"], "admissionPlugins", "AlwaysPullImages"),
        (["--disable-admission-plugins=LimitRanger"], "admissionPlugins", "LimitRanger"),
        ([cluster.encryption("b")], "objects", "secrets"),
        (["--runtime-config=autoscaling/v1=false"], "discovery", "autoscaling/v1"),
        (["--service-account-issuer=https://other.test"], "discovery", "issuer"),
        (["--authorization-mode=RBAC"], "access", "system:node:node"),
        (["--kubelet-certificate-authority=tls.crt"], "connections", "kubelet"),
        (
            [f"--proxy-client-cert-file={callee.certificate}", f"--proxy-client-key-file={callee.key}"],
            "connections",
            "sample.test",
        ),
    ]
    other = "1.35" if cluster.minor == 36 else "1.36"
    others: list[Mistake] = [
        ([f"--emulated-version={other}", f"--version=v{other}.0"], "version", f"{other} here"),
        (["--enable-admission-plugins=AlwaysPullImages", "--dry-runs"], "dryRuns", "imagePullPolicy"),
    ]
    for group in [[it] for it in independent] if one_by_one else [independent]:
        _find(cluster, group)
    for group in [[it] for it in others] if one_by_one else []:
        _find(cluster, group)
    _find_uncalled_webhook(cluster)
    weak = Callee(cluster.directory, 1024)
    cluster.call("POST", WEBHOOKS, weak.configuration("weak", ["podtemplates"]))
    assert until(lambda: cluster.call("PATCH", f"{DEFAULT}/podtemplates/one", {}) and weak.writes, 60), "Go calls it"
    _find(cluster, [([], "connections", "weak.trial.test"), *([] if one_by_one else others)])
    if one_by_one:
        weak.shutdown()
        weak.socket.close()
        ended = run(cluster, "--service-cluster-ip-range=10.1.0.0/24")
        assert ended.stdout.endswith("The comparison is incomplete.\n"), f"it has answered Go: {ended.stdout}"
        assert "the cluster's range, 10.0.0.0/24" in ended.stdout, ended.stdout
    cluster.call("DELETE", f"{WEBHOOKS}/weak")
    print(f"{len(independent) + len(others) + 1} planted differences were found")


def _find_uncalled_webhook(cluster: Cluster) -> None:
    """Nothing shows that the Go server fails to reach a webhook that it has not called, and this one fails closed."""
    configuration = Callee(cluster.directory, 2048).configuration("uncalled", ["nones"])
    [hook] = configuration["webhooks"]
    hook["clientConfig"] = hook["clientConfig"] | {"caBundle": cluster.callee.client_config["caBundle"]}
    cluster.call("POST", WEBHOOKS, configuration)
    report = report_of(cluster)
    assert not report["differences"], report
    assert has(report["failures"], "connections", "uncalled.trial.test"), report
    cluster.call("DELETE", f"{WEBHOOKS}/uncalled")


def _find(cluster: Cluster, mistakes: list[Mistake]) -> None:
    report = report_of(cluster, *(flag for flags, _, _ in mistakes for flag in flags))
    for flags, area, word in mistakes:
        assert has(report["differences"], area, word), f"{flags}: {report}"


def measure(cluster: Cluster, pods: int) -> None:
    """Prints the command's CPU time with so many pods, and with ten times as many."""
    cluster.call("DELETE", f"{WEBHOOKS}/annotate")
    seconds = []
    for start, end in (0, pods), (pods, 10 * pods):
        with ThreadPoolExecutor(8) as pool:
            list(
                pool.map(lambda it: bool(cluster.call("POST", f"{DEFAULT}/pods", pod(f"many-{it}"))), range(start, end))
            )
        before = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])
        ended = run(cluster)
        assert ended.returncode == 0, ended.stdout
        seconds.append(sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) - before)
        print(f"{end} pods: {seconds[-1]:.1f} CPU seconds")
    print(f"ten times the pods take {seconds[1] / seconds[0]:.1f} times the CPU")
