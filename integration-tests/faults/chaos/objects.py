"""The API objects that the workloads share."""

import time
from dataclasses import dataclass

from testbed.client import Client, Endpoint, Json, until

NAMESPACE = "chaos"
DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
NAMESPACES = "/api/v1/namespaces"
# An admission policy denies ConfigMaps with this name.
FORBIDDEN_NAME = "forbidden"


@dataclass(frozen=True)
class Resource:
    """A namespaced resource whose objects can hold a `data` map."""

    api_version: str
    kind: str

    @property
    def plural(self) -> str:
        """The resource's name."""
        return f"{self.kind.lower()}s"

    @property
    def group(self) -> str:
        """The API group."""
        return self.api_version.rpartition("/")[0]

    def path(self, name: str = "", namespace: str = NAMESPACE) -> str:
        """Returns the path of an object, or of the collection."""
        root = "apis" if self.group else "api"
        return f"/{root}/{self.api_version}/namespaces/{namespace}/{self.plural}/{name}".rstrip("/")

    def object(self, metadata: Json, **fields: object) -> Json:
        """Returns an object of this resource."""
        return {"apiVersion": self.api_version, "kind": self.kind, "metadata": metadata, **fields}

    def definition(self) -> Json:
        """Returns the CustomResourceDefinition."""
        schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
        spec = {
            "group": self.group,
            "scope": "Namespaced",
            "names": {"plural": self.plural, "kind": self.kind},
            "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
        }
        return {"metadata": {"name": f"{self.plural}.{self.group}"}, "spec": spec}


CONFIG_MAPS = Resource("v1", "ConfigMap")
SERVICES = Resource("v1", "Service")
WIDGETS = Resource("standing.test/v1", "Widget")
# Its definition is deleted and created again throughout the run.
GADGETS = Resource("churn.test/v1", "Gadget")


def _standing_objects() -> list[tuple[str, Json]]:
    rbac, admission = "/apis/rbac.authorization.k8s.io/v1", "/apis/admissionregistration.k8s.io/v1"
    named: Json = {"metadata": {"name": "probe"}}
    rule = {"apiGroups": ["", WIDGETS.group], "resources": [CONFIG_MAPS.plural, WIDGETS.plural], "verbs": ["*"]}
    binding = {
        "roleRef": {"kind": "Role", "name": "probe"},
        "subjects": [{"kind": "ServiceAccount", "name": "probe", "namespace": NAMESPACE}],
    }
    creates = {"apiGroups": [""], "apiVersions": ["v1"], "resources": ["configmaps"], "operations": ["CREATE"]}
    policy = {
        "matchConstraints": {"resourceRules": [creates]},
        "validations": [{"expression": f"object.metadata.name != '{FORBIDDEN_NAME}'"}],
    }
    denying = {"policyName": "probe", "validationActions": ["Deny"]}
    return [
        (NAMESPACES, {"metadata": {"name": NAMESPACE}}),
        (DEFINITIONS, WIDGETS.definition()),
        (f"{NAMESPACES}/{NAMESPACE}/serviceaccounts", named),
        (f"{rbac}/namespaces/{NAMESPACE}/roles", named | {"rules": [rule]}),
        (f"{rbac}/namespaces/{NAMESPACE}/rolebindings", named | binding),
        (f"{admission}/validatingadmissionpolicies", named | {"spec": policy}),
        (f"{admission}/validatingadmissionpolicybindings", named | {"spec": denying}),
        (WIDGETS.path(), WIDGETS.object(named["metadata"])),
    ]


def install(endpoint: Endpoint) -> str:
    """Creates the objects that last for the whole run, and returns a token of the service account `probe`."""
    client = Client(timeout=30)

    def create(path: str, body: Json) -> None:
        if not until(lambda: client.request(endpoint, "POST", path, body).status in (201, 409), 30):
            raise RuntimeError(f"{path}: {client.request(endpoint, 'POST', path, body)}")

    for path, body in _standing_objects():
        create(path, body)
    token = client.request(endpoint, "POST", f"{NAMESPACES}/{NAMESPACE}/serviceaccounts/probe/token", {"spec": {}})
    time.sleep(1)  # Roles and policies reach the other servers through watches.
    return str(token.body["status"]["token"])
