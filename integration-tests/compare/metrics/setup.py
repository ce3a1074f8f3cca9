"""The objects that the workload runs into."""

from testbed.client import HOST, Json

from .backend import GROUP, POD_IP
from .session import Session, bearer

NAMESPACE = "/api/v1/namespaces/default"
MAPS = f"{NAMESPACE}/configmaps"
SERVICES = f"{NAMESPACE}/services"
TOYS = "/apis/example.com/v1/namespaces/default/toys"
# The resources of the validating webhook, which fails closed, and of the mutating one, which fails open.
CLOSED = f"{NAMESPACE}/secrets"
OPEN = f"{NAMESPACE}/serviceaccounts"
_ADMISSION = "/apis/admissionregistration.k8s.io/v1"
_FLOWS = "/apis/flowcontrol.apiserver.k8s.io/v1"


def named(name: str, **fields: object) -> Json:
    """Returns an object with a name."""
    return {"metadata": {"name": name}, **fields}


def prepare(session: Session) -> None:
    """Creates the objects, and waits until each is in effect."""
    session.wait("readiness", lambda: session.ask("GET /readyz").ok and session.ask(f"GET {SERVICES}/kubernetes").ok)
    for step in (_pod, _custom_resource, _aggregated_apis, _admission, _priority_levels):
        step(session)


def _pod(session: Session) -> None:
    session.expect(201, f"POST {OPEN}", named("default"))
    session.expect(201, f"POST {NAMESPACE}/pods", named("a", spec={"containers": [{"name": "a", "image": "a"}]}))
    session.expect(200, f"PATCH {NAMESPACE}/pods/a/status", {"status": {"podIP": POD_IP}})


def _custom_resource(session: Session) -> None:
    size = {"type": "integer", "x-kubernetes-validations": [{"rule": "self > 0"}]}
    schema = {"openAPIV3Schema": {"type": "object", "properties": {"size": size}}}
    version = {"name": "v1", "served": True, "storage": True, "schema": schema, "subresources": {"status": {}}}
    spec = {"group": "example.com", "scope": "Namespaced", "names": {"plural": "toys", "kind": "Toy"}}
    definition = named("toys.example.com", spec=spec | {"versions": [version]})
    session.expect(201, "POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition)
    session.wait("the CRD", lambda: session.ask(f"GET {TOYS}").ok)


def _aggregated_apis(session: Session) -> None:
    session.expect(201, f"POST {SERVICES}", named("remote", spec={"type": "ExternalName", "externalName": HOST}))
    for group, name in ((GROUP, "remote"), ("down.test", "absent")):
        service = {"namespace": "default", "name": name, "port": session.backend.port}
        spec: Json = {"group": group, "version": "v1", "service": service, "insecureSkipTLSVerify": True}
        spec |= {"groupPriorityMinimum": 10, "versionPriority": 1}
        session.expect(201, "POST /apis/apiregistration.k8s.io/v1/apiservices", named(f"v1.{group}", spec=spec))
    session.wait("the live API", lambda: session.ask(f"GET /apis/{GROUP}/v1/things").ok)
    session.wait("the dead API", lambda: session.ask("GET /apis/down.test/v1/things").status == 503)


def _creates(path: str) -> list[Json]:
    return [{"operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": [path.split("/")[-1]]}]


def _admission(session: Session) -> None:
    for kind, path, on_failure in (("validating", CLOSED, "Fail"), ("mutating", OPEN, "Ignore")):
        hook = {
            "name": f"{kind}.example.com",
            "clientConfig": session.backend.client_config,
            "rules": _creates(path),
            "matchConditions": [{"name": "a", "expression": "request.name != 'skip'"}],
            "failurePolicy": on_failure,
            "timeoutSeconds": 30,
            "sideEffects": "None",
            "admissionReviewVersions": ["v1"],
        }
        session.expect(201, f"POST {_ADMISSION}/{kind}webhookconfigurations", named("a", webhooks=[hook]))
    validations = [{"expression": "request.name != 'deny' && (request.name != 'fail' || object.data.a == '')"}]
    policy = {"matchConstraints": {"resourceRules": _creates(MAPS)}, "validations": validations}
    session.expect(201, f"POST {_ADMISSION}/validatingadmissionpolicies", named("a", spec=policy))
    binding = {"policyName": "a", "validationActions": ["Deny", "Audit"]}
    session.expect(201, f"POST {_ADMISSION}/validatingadmissionpolicybindings", named("a", spec=binding))
    paths = (CLOSED, OPEN, MAPS)
    session.wait("admission", lambda: not any(session.ask(f"POST {it}?dryRun=All", named("deny")).ok for it in paths))


def _priority_levels(session: Session) -> None:
    """Gives two users a level each, which runs one request at a time."""
    queuing = {"type": "Queue", "queuing": {"queues": 1, "handSize": 1, "queueLengthLimit": 1}}
    for user, response in (("rejected", {"type": "Reject"}), ("queued", queuing)):
        limited = {"nominalConcurrencyShares": 1, "borrowingLimitPercent": 0, "limitResponse": response}
        level = named(user, spec={"type": "Limited", "limited": limited})
        session.expect(201, f"POST {_FLOWS}/prioritylevelconfigurations", level)
        rule = {
            "subjects": [{"kind": "User", "user": {"name": user}}],
            "resourceRules": [{"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"], "namespaces": ["*"]}],
            "nonResourceRules": [{"verbs": ["*"], "nonResourceURLs": ["*"]}],
        }
        schema = named(user, spec={"priorityLevelConfiguration": {"name": user}, "rules": [rule]})
        session.expect(201, f"POST {_FLOWS}/flowschemas", schema)
        role = {"kind": "ClusterRole", "name": "cluster-admin"}
        binding = named(user, roleRef=role, subjects=[{"kind": "User", "name": user}])
        session.expect(201, "POST /apis/rbac.authorization.k8s.io/v1/clusterrolebindings", binding)

    def is_classified(user: str) -> bool:
        is_allowed = session.ask(f"GET {MAPS}", None, bearer(user)).ok
        return is_allowed and session.total("apiserver_flowcontrol_dispatched_requests_total", flow_schema=user) > 0

    session.wait("the levels", lambda: is_classified("rejected") and is_classified("queued"))
