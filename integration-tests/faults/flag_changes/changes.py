"""The changes to try. Every flag of the server is in one of them, or is listed with the reason why it is not."""

import fnmatch
import re
from dataclasses import dataclass

ISSUER = "https://kubernetes.default.svc.cluster.local"
RECIPIENT = "age15lfc8wwj85ud4mjnt6ykrmd88awchfcalnd5jlqu4au6e6ckze4smcfg4s"


@dataclass(frozen=True)
class Change:
    """Flags that are added, changed and dropped. `{x|y}` gives both values; `HOST` and `ADDRESS` are the machine's."""

    flags: str
    # It stops no client, so `check` must find nothing.
    is_harmless: bool = False
    is_in_short_run: bool = False

    def values(self) -> list[str]:
        """Returns the flags with their first values, and with their second."""
        return [re.sub(r"\{([^|]*)\|([^}]*)\}", group, self.flags) for group in (r"\1", r"\2")]


def _signer(name: str) -> str:
    return f"--cluster-signing{name}-cert-file={{a|b}}-ca.crt --cluster-signing{name}-key-file={{a|b}}-ca.key "


SERVING = "--tls-cert-file={a|b}.crt --tls-private-key-file={a|b}.key "
PROXY = "--proxy-client-cert-file={a|b}.crt --proxy-client-key-file={a|b}.key "
KUBELET = "--kubelet-client-certificate={a|b}.crt --kubelet-client-key={a|b}.key "
SIGNING = "--service-account-signing-key-file={a|b}.key "

CHANGES = [
    Change(
        "--service-cluster-ip-range={10.96.0.0/12|172.20.0.0/16} --service-node-port-range={20000-20100|21000-21100} "
        "--cert-dir={a|b}-certificates --history={1h|1m} --event-ttl={0|1m} --cluster-signing-duration={1h|2h} "
        "--storage-media-type={application/vnd.kubernetes.protobuf|application/json} --root-ca-file={a|b}-both.crt "
        "--service-account-jwks-uri=https://{a|b}.test --service-account-lookup={false|true} "
        "--service-account-max-token-expiration={1h|2h} --service-account-extend-token-expiration=false",
        is_harmless=True,
        is_in_short_run=True,
    ),
    Change("HOST={a|b}.test ADDRESS=192.0.2.{2|3}", is_in_short_run=True),
    Change(SERVING, is_in_short_run=True),
    Change("--client-ca-file={a|b}-ca.crt", is_in_short_run=True),
    Change("--service-account-issuer=https://{a|b}.test", is_in_short_run=True),
    Change(SIGNING, is_in_short_run=True),
    Change("--encryption-provider-config={ab|b}.json", is_in_short_run=True),
    Change(PROXY),
    Change("--service-cluster-ip-range={10.0.0.0/24,fd00::/112|10.0.0.0/16}"),
    Change("--service-cluster-ip-range={fd00::/112,10.0.0.0/24|fd00::/112}"),
    Change("--kubernetes-service-node-port={30443|30444}", is_harmless=True),
    Change("--endpoint-reconciler-type={master-count|none} --apiserver-count={2|1}"),
    Change("--manifests-dir={a|b}-manifests --migrate-custom-resources={true|false}", is_harmless=True),
    Change("--manifests-dir={a|a}-manifests --manifests-prune={false|true}", is_harmless=True),
    Change("--simulate-nodes={2|1} --enable-garbage-collector={false|true}", is_harmless=True),
    Change("--from-snapshot=first.tar", is_harmless=True),
    Change("--tls-san={a.test,192.0.2.20|b.test}"),
    Change("--external-hostname={a|b}.test"),
    Change("--advertise-address=192.0.2.{20|21}"),
    Change("--bind-address={192.0.2.20|127.0.0.1}"),
    Change("--secure-port={7001|7002}"),
    Change("--tls-sni-cert-key={a.crt,a.key|b.crt,b.key:kubernetes.default.svc}"),
    Change(SERVING + "--client-ca-file={a|b}-both.crt"),
    Change(SERVING + "{|--client-ca-file=a-both.crt} " + KUBELET),
    Change("--root-ca-file={a|b}-ca.crt"),
    Change(_signer("")),
    Change(_signer("-kube-apiserver-client")),
    Change(_signer("-kubelet-client") + _signer("-kubelet-serving") + _signer("-legacy-unknown")),
    Change(KUBELET),
    Change("--requestheader-client-ca-file={a|b}-ca.crt"),
    Change("--requestheader-client-ca-file={a|b}-ca.crt --requestheader-allowed-names={a|b} " + PROXY),
    Change("--requestheader-allowed-names={a|b}"),
    Change(
        "--requestheader-username-headers={A|B}-User --requestheader-group-headers={A|B}-Group "
        "--requestheader-uid-headers=X-Remote-Uid,{A|B}-Uid --requestheader-extra-headers-prefix={A|B}-Extra-"
    ),
    Change("--api-audiences={a|b}"),
    Change(f"--service-account-issuer={{a|b}} --service-account-issuer={ISSUER} --controllers=*"),
    Change("--service-account-key-file={data/pki/sa.pub|a.key}"),
    Change(SIGNING + "--service-account-key-file=a.key --service-account-key-file=data/pki/sa.pub"),
    Change("--token-auth-file={a.csv|}"),
    Change("--enable-bootstrap-token-auth={true|false}"),
    Change("--authorization-mode={AlwaysAllow|Node}"),
    Change("--controllers={*,-root-ca-certificate-publisher-controller|}"),
    Change("--encryption-provider-config={|ba.json}"),
    Change("--etcd-prefix=/{a|b}"),
    Change("--emulated-version={1.33|1.37}"),
    Change("--min-compatibility-version={1.34|1.36}"),
    Change("--runtime-config={resource.k8s.io/v1=false|api/all=true}"),
    Change("--feature-gates=AllBeta={false|true}"),
    Change(f"--backup-dir={{a|b}}-backups --backup-retention={{1|2}} {{--backup-dir-recipient={RECIPIENT}|}}"),
    Change(f"--backup-url=file://DIR/{{a|b}}-log --backup-recipient={RECIPIENT} --backup-url-retention={{1h|2h}}"),
]

NOT_TRIED = {
    "It selects another cluster, which takes `migrate` or `restore`": """
        data-dir etcd-servers etcd-servers-overrides storage-backend""",
    "It concerns another program, which has the state": """
        etcd-cafile etcd-certfile etcd-keyfile oidc-* authentication-* authorization-config authorization-policy-file
        authorization-webhook-* service-account-signing-endpoint egress-selector-config-file peer-*
        kubelet-certificate-authority kubelet-*port kubelet-preferred-address-types""",
    "It concerns only reports": """
        audit-* log-* logging-format v vmodule tracing-config-file *metric* *profiling debug-socket-path record-*
        activity-report enable-logs-handler crd-change-warnings help version""",
    "It concerns only timing or capacity": """
        *-timeout *-interval *-period *-inflight *watch-cache* shutdown-* coordinated-leadership-* idle-exit
        goaway-chance delete-collection-workers lease-reuse-duration-seconds http2-max-streams-per-connection
        max-connection-bytes-per-sec enable-priority-and-fairness send-retry-after-while-not-ready-once
        encryption-provider-config-automatic-reload""",
    "It is applied anew to each connection or request": """
        read-only protect-custom-resources simulation-rules-file cors-allowed-origins *emulation-forward-compatible
        strict-transport-security-directives disable-http2-serving permit-*-sharing tls-cipher-suites tls-min-version
        tls-curve-preferences anonymous-auth *admission* default-*-toleration-seconds allow-privileged
        aggregator-reject-forwarding-redirect enable-aggregator-routing disable-pod-subresources""",
    "The server refuses it": "storage-compression-config enable-endpoint-load-metrics",
}


def unclassified(reference: str) -> set[str]:
    """Compares this file with the server's list of flags, and returns the names that only one of them has."""
    flags = set(re.findall(r"^- `(?:-\w, )?--([\w-]+)", reference.partition("## Server flags")[2], re.MULTILINE))
    patterns = " ".join(NOT_TRIED.values()).split()
    patterns += [flag for change in CHANGES for flag in re.findall(r"--([\w-]+)", change.flags)]
    matches = {pattern: fnmatch.filter(flags, pattern) for pattern in patterns}
    return flags.difference(*matches.values()) | {pattern for pattern, found in matches.items() if not found}
