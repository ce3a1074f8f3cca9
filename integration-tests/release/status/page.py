"""Opens the pages of a healthy server, a troubled one, and one with hostile names in Chromium."""

import argparse
import math
import sys
import time
from contextlib import closing
from pathlib import Path

from release.status.browser import Browser
from release.status.server import running, status
from testbed.client import Client
from testbed.isolation import run_isolated
from testbed.processes import ApiServer

MAPS = "/api/v1/namespaces/shop/configmaps"
MARKUP = "<img src=x onerror=alert(1)></td><script>document.write(1)</script>"
USERS = {"operator": "system:serviceaccount:shop:operator", "alice": "alice", "hostile": MARKUP + "w" * 80}


def create(server: ApiServer, path: str, name: str, **members: object) -> None:
    """Creates an object."""
    response = Client(timeout=60).request(server.endpoint, "POST", path, {"metadata": {"name": name}, **members})
    assert response.ok, response


def plant_problems(server: ApiServer) -> None:
    """Leaves a deletion stuck, and an APIService and a webhook without their servers."""
    create(server, MAPS, "cart", metadata={"name": "cart", "finalizers": ["example.com/cleanup"]})
    assert Client().request(server.endpoint, "DELETE", f"{MAPS}/cart").ok
    spec = {"group": "metrics.k8s.io", "version": "v1beta1", "groupPriorityMinimum": 1, "versionPriority": 1}
    spec["service"] = {"namespace": "kube-system", "name": "metrics-server"}
    create(server, "/apis/apiregistration.k8s.io/v1/apiservices", "v1beta1.metrics.k8s.io", spec=spec)
    hook = {
        "name": "policy.example.com",
        "admissionReviewVersions": ["v1"],
        "sideEffects": "None",
        "clientConfig": {"service": {"namespace": "shop", "name": "policy"}},
        "rules": [{"operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["configmaps"]}],
    }
    create(server, "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations", "policy", webhooks=[hook])


def send_traffic(server: ApiServer, seconds: range) -> None:
    """Sends a few requests each second, at a varying rate."""
    operator, alice = Client("operator"), Client("alice")
    for second in seconds:
        for _ in range(round(4 + 2 * math.sin(second / 9))):
            operator.request(server.endpoint, "GET", MAPS, headers={"User-Agent": "shop-operator/1.4"})
        alice.request(server.endpoint, "POST", MAPS, {"metadata": {"generateName": "a"}}, {"User-Agent": "kubectl"})
        time.sleep(1)


def check(browser: Browser, server: ApiServer, page: Path, view: tuple[int, str], texts: list[str]) -> None:
    """Checks what holds for every page, and that this one shows the texts."""
    page.write_text(status(server, "-o", "html", "--stuck-after=0s"))
    browser.show(page, *view)
    shown = browser.evaluate("document.body.innerText")
    for text in [*texts, "aggregator", "kube-core", "apiextensions", "Requests", "Errors", "Latency", "shop/operator"]:
        assert text in shown, f"{page} lacks {text}"
    assert len(browser.events) == 1, f"{page} loads more than itself, or has errors: {browser.events}"
    assert browser.evaluate("document.querySelectorAll('script, img, a, link').length") == 0
    assert browser.evaluate("document.documentElement.scrollWidth <= innerWidth"), f"{page} is too wide"
    heights = browser.evaluate("[...document.querySelectorAll('svg')].map(plot => Math.round(plot.getBBox().height))")
    assert heights[::2] == [100, 100], heights
    assert heights[1] == 100 or "No problems found" in texts, heights
    print(f"ok {page.with_suffix('.png')}")


def main() -> int:
    """Checks the three pages."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("server", type=Path)
    parser.add_argument("out", type=Path, help="the directory for the pages and their screenshots")
    parser.add_argument("--isolated", action="store_true", help=argparse.SUPPRESS)
    given = parser.parse_args()
    if not given.isolated:
        return run_isolated("release.status.page", [])
    out = given.out.resolve()
    out.mkdir(parents=True, exist_ok=True)
    tokens = "".join(f"{token},{user},{token},system:masters\n" for token, user in USERS.items())
    with (
        running(given.server, ["--controllers=", "--backup-dir=backups"], tokens) as server,
        closing(Browser(server.directory / "profile")) as browser,
    ):
        create(server, "/api/v1/namespaces", "shop")
        definition = (Path(__file__).parents[3] / "deploy/examples/widgets-crd.yaml").read_bytes()
        path = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
        assert Client().request(server.endpoint, "POST", path, definition, {"Content-Type": "application/yaml"}).ok
        send_traffic(server, range(60))
        check(browser, server, out / "healthy.html", (1180, "dark"), ["No problems found", "example.com"])
        plant_problems(server)
        send_traffic(server, range(60, 90))
        check(browser, server, out / "status.html", (1180, "light"), ["4 problems", "example.com/cleanup"])
        hostile = Client("hostile")
        for _ in range(200):
            hostile.request(server.endpoint, "GET", "/%3Cimg%3E", headers={"User-Agent": "<script>"})
        check(browser, server, out / "hostile.html", (400, "light"), [MARKUP, "/<img>"])
    return 0


if __name__ == "__main__":
    sys.exit(main())
