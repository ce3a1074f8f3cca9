"""Replaces and rotates each key with the commands of docs/guides/keys.md, in a cluster under load.

It runs as the COMMAND of `cluster/run none`, whose STORE selects one server or two replicas. Every check has a control:
the old key must open each party before the procedure, and a replacement must fail requests, which a rotation must not.
"""

import argparse
import os
import shutil
import time
from collections.abc import Callable
from pathlib import Path

from testbed.isolation import interrupt, on_interruption

from .cluster import Cluster, wait_for
from .load import CALLS, PARTIES, Credential, Load

KEYS = ["ca", "sa", "front-proxy-ca", "service-ca"]
NAMES = [*(f"{verb}-{key}" for key in KEYS[1:] for verb in ("rotate", "replace")), "replace-ca", "replace-all"]


class Procedures:
    """The page's steps. What its prose describes is a method of the cluster."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.secret = "first"
        self.load = Load(self.credentials(), cluster.work / "caller.log")

    def credentials(self) -> dict[str, Credential]:
        """Returns the current credentials for the load."""
        cluster = self.cluster
        return {"admin": cluster.admin(), "proxy": cluster.proxy(), "token": cluster.secret_token(self.secret)}

    def await_failure(self, client: str) -> None:
        """Shows that the load notices a key that has no overlap."""
        since = time.time()
        wait_for(f"{client} fails", lambda: any(it.startswith(client) for it in self.load.failures(since, [])), 30)

    def replace_ca(self) -> None:
        """Replaces the cluster's CA."""
        with self.cluster.stopped("ca"):
            self.cluster.manual("rm data/pki/ca.key")
        self.redo_after_ca()

    def redo_after_ca(self) -> None:
        """Follows the steps after the start with a new CA."""
        cluster = self.cluster
        self.await_failure("admin at write")
        cluster.issue_kubeconfigs()
        cluster.leave_node()
        cluster.join_node()
        cluster.restart_lamps()
        cluster.restart_pods()
        self.load.credentials["admin"] = cluster.admin()

    def replace_sa(self) -> None:
        """Replaces the token key."""
        with self.cluster.stopped("sa"):
            self.cluster.manual("rm data/pki/sa.key")
        self.await_failure("pod")
        self.redo_after_sa()

    def redo_after_sa(self) -> None:
        """Follows the steps after the start with a new token key."""
        self.await_failure("token at server")
        self.cluster.restart_controllers()
        self.cluster.manual('"token": null')
        self.cluster.restart_kubelet()
        self.load.credentials["token"] = self.cluster.secret_token(self.secret)

    def rotate_sa(self) -> None:
        """Rotates the token key."""
        cluster = self.cluster
        cluster.manual("openssl genpkey")
        cluster.restart_servers("sa")
        cluster.manual("cat new-sa.key")
        cluster.restart_servers("sa")
        cluster.restart_controllers()
        old, self.secret = self.secret, f"{self.secret}-next"
        self.load.credentials["token"] = cluster.secret_token(self.secret)
        cluster.restart_pods()
        cluster.sh(f"kubectl delete secret {old}")
        cluster.manual("cp new-sa.key")
        cluster.restart_servers("sa")

    def replace_front_proxy_ca(self) -> None:
        """Replaces the front proxy's CA."""
        with self.cluster.stopped("front-proxy-ca"):
            self.cluster.manual("rm data/pki/front-proxy-ca.key")
        self.await_failure("proxy at server")
        self.load.credentials["proxy"] = self.cluster.proxy()

    def rotate_front_proxy_ca(self) -> None:
        """Rotates the front proxy's CA."""
        cluster = self.cluster
        cluster.manual("openssl req")
        cluster.restart_servers("front-proxy-ca")
        time.sleep(60)
        cluster.manual("cat new-proxy.crt old-proxy.crt")
        cluster.restart_servers("front-proxy-ca")
        self.load.credentials["proxy"] = cluster.proxy()
        cluster.manual("cp new-proxy.crt")
        cluster.restart_servers("front-proxy-ca")

    def make_service_ca(self) -> None:
        """Follows the steps that the replacement and the rotation of the CA for Services share."""
        self.cluster.manual("rm data/pki/service-ca.key")
        if not self.cluster.uses_etcd:
            self.cluster.restart_servers()
        self.cluster.manual("--output-dir=new-tls")
        self.cluster.share("service-ca")

    def replace_service_ca(self) -> None:
        """Replaces the CA for Services."""
        self.make_service_ca()
        self.redo_after_service_ca()

    def redo_after_service_ca(self) -> None:
        """Follows the steps after a certificate was issued from a new CA for Services."""
        self.cluster.manual("caBundle: $bundle")
        self.await_failure("admin at aggregated API")
        self.cluster.manual("cp new-tls/*")

    def rotate_service_ca(self) -> None:
        """Rotates the CA for Services."""
        self.make_service_ca()
        self.cluster.manual("caBundle: $both")
        time.sleep(5)
        self.cluster.manual("cp new-tls/*")
        time.sleep(5)
        # The page needs no restart here, but an open connection would hide a certificate that is not trusted.
        self.cluster.restart_servers()
        time.sleep(5)
        self.cluster.manual("caBundle: $bundle")

    def replace_all(self) -> None:
        """Replaces all four keys in one stop."""
        cluster = self.cluster
        with cluster.stopped("ca", "front-proxy-ca", "sa"):
            for key in KEYS:
                cluster.manual(f"rm data/pki/{key}.key")
        self.redo_after_ca()
        self.redo_after_sa()
        self.load.credentials["proxy"] = cluster.proxy()
        cluster.manual("--output-dir=new-tls")
        cluster.share("service-ca")
        self.redo_after_service_ca()

    def steal(self, key: str) -> Callable[[], None]:
        """Takes something that a key has signed, and shows that it works. Returns the check that it no longer does."""
        cluster = self.cluster
        if key == "service-ca":
            # The aggregated server has been answering with this certificate.
            cluster.sh("rm -rf stolen; cp -r lamps-tls stolen")
            return self.check_impostor
        stolen = {"ca": cluster.admin, "sa": cluster.token, "front-proxy-ca": cluster.proxy}[key]()
        for party in CALLS["proxy"] if key == "front-proxy-ca" else PARTIES:
            if (status := stolen.ask(party)) != 200:
                raise SystemExit(f"FAILED: the {party} answers {status} to {key} before its replacement")

        def check() -> None:
            # The balancer takes the replicas in turn, between the requests of the load.
            def is_refused() -> bool:
                return all(stolen.ask(party) == 401 for party in PARTIES for _ in range(8))

            start = time.monotonic()
            wait_for(f"every party refuses the old {key}", is_refused, 130 if key == "sa" else 15)
            print(f"  the old {key} gets 401 from every party after {time.monotonic() - start:.0f} s", flush=True)

        return check

    def check_impostor(self) -> None:
        """Has the aggregated server present the stolen certificate, which the server must refuse."""
        cluster = self.cluster
        cluster.sh("mv lamps-tls own; mv stolen lamps-tls")
        cluster.restart_lamps()
        wait_for("the impostor runs", lambda: cluster.admin().ask("aggregated server") == 200)
        if any(cluster.admin().ask("aggregated API") != 503 for _ in range(8)):
            raise SystemExit("FAILED: a request reached a server with a certificate from the old service-ca")
        describe = "kubectl describe apiservice v1.sample.test"
        wait_for("the APIService names the cause", lambda: "unknown authority" in cluster.sh(describe), 60)
        cluster.sh("rm -r lamps-tls; mv own lamps-tls")
        cluster.restart_lamps()
        print("  a server with a certificate from the old service-ca gets no request", flush=True)

    def await_health(self) -> None:
        """Waits until every client of the load succeeds."""
        try:
            wait_for("every client succeeds", lambda: not self.load.ailing())
        finally:
            for client in sorted(self.load.ailing()):
                print(f"  failing: {client}", flush=True)

    def run(self, name: str) -> None:
        """Runs and judges one procedure."""
        print(name, flush=True)
        verb, key = name.split("-", 1)
        self.await_health()
        checks = [self.steal(it) for it in (KEYS if key == "all" else [key])]
        since = time.time()
        getattr(self, name.replace("-", "_"))()
        # Parties follow the last step with a delay.
        time.sleep(5)
        self.await_health()
        failures = self.load.failures(since, self.cluster.outages)
        total = len(self.load.calls(since, self.cluster.outages))
        print(f"  {failures.total()} of {total} requests failed while a server ran", flush=True)
        if verb == "rotate" and failures:
            raise SystemExit(f"FAILED: the overlap failed requests: {dict(failures)}")
        for check in checks:
            check()
        self.cluster.restart_pods()


def main() -> None:
    """Builds the cluster, and runs the procedures one after another."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=Path, help="the server, with lamp-apiserver beside it")
    parser.add_argument("--only", action="append", choices=NAMES, help="run only this procedure; repeatable")
    arguments = parser.parse_args()
    on_interruption(interrupt)
    work = Path(os.environ["WORK"])
    cluster = Cluster(arguments.binary.resolve(), work, uses_etcd=os.environ["STORE"] == "etcd")
    try:
        cluster.start()
        procedures = Procedures(cluster)
        for name in arguments.only or NAMES:
            procedures.run(name)
        print(f"PASSED with the store {os.environ['STORE']}")
    finally:
        cluster.end()
        # `cluster/run` keeps this directory if LOGS is set.
        for log in work.glob("192.*/*.log"):
            shutil.copy(log, work / "cp/var/log")


if __name__ == "__main__":
    main()
