//! Restricts a kubelet's PodCertificateRequests to pods running on its node.

use apimachinery::{
    Value,
    meta::{GvrRef, Meta, go_text::quote, status::Status},
    request::{RequestInfo, resource_info},
};
use auth::Authorizer;
use registry::{
    Lister,
    admission::{Attributes, Operation},
};

use super::{holds, node_name, refused};
use crate::admission::{found, is_mirror};

/// The verb that authorizes a kubelet to ask a signer that no volume of the pod names.
const VERB: &str = "request-serviceaccounts-podcertificate-signer";

/// Listers for resolving the names in a request.
pub(super) struct PodCertificates<'a> {
    pub(super) pods: &'a Lister,
    pub(super) nodes: &'a Lister,
    pub(super) accounts: &'a Lister,
    /// Whether the PodCertificateRequest gate is enabled.
    pub(super) enabled: bool,
    /// The authorizer of [`VERB`], or `None` if a node may ask any signer.
    pub(super) signers: Option<&'a dyn Authorizer>,
}

impl PodCertificates<'_> {
    /// Checks that the node may create the request. Failures that may be due to a stale cache are not reported as
    /// Forbidden, so that the kubelet retries.
    pub(super) async fn check(&self, a: &Attributes<'_>, request: &Value, node: &str) -> Result<(), Status> {
        let refuse = |why: String| Err(a.forbidden(request, why));
        if !self.enabled {
            return refuse("PodCertificateRequest feature gate is disabled".to_owned());
        }
        if a.operation != Operation::Create {
            return refuse(format!("unexpected operation {}", a.operation.name()));
        }
        if !a.subresource.is_empty() {
            return refuse(format!("unexpected subresource {}", a.subresource));
        }
        let text = |member: &str| request.str_at(&["spec", member]).unwrap_or_default();
        let of_node = text("nodeName");
        if of_node != node {
            let (of_node, node) = (quote(of_node), quote(node));
            return refuse(format!(
                "PodCertificateRequest.Spec.NodeName={of_node}, which is not the requesting node {node}"
            ));
        }
        let pod_name = quote(&format!("{}/{}", a.namespace, text("podName")));
        let uid_of = |object: &Value| Meta::of(object).uid().to_owned();

        let known = self.find(self.nodes, "", node, &format!("node {}", quote(node))).await?;
        again(uid_of(&known) == text("nodeUID"), || {
            let (named, known) = (quote(text("nodeUID")), quote(&uid_of(&known)));
            format!(
                "PodCertificateRequest for pod {pod_name} names node UID {named}, inconsistent with the running node ({known})"
            )
        })?;
        let pod = self.find(self.pods, a.namespace, text("podName"), &format!("pod {pod_name}")).await?;
        again(uid_of(&pod) == text("podUID"), || {
            let (named, known) = (quote(text("podUID")), quote(&uid_of(&pod)));
            format!(
                "PodCertificateRequest for pod {pod_name} contains pod UID ({named}) which differs from running pod {known}"
            )
        })?;
        refused(a, request, pod_fits(&pod, &pod_name, text("serviceAccountName"), of_node))?;
        let account_name = quote(&format!("{}/{}", a.namespace, text("serviceAccountName")));
        let what = format!("service account {account_name}");
        let account = self.find(self.accounts, a.namespace, text("serviceAccountName"), &what).await?;
        again(uid_of(&account) == text("serviceAccountUID"), || {
            let (named, known) = (quote(text("serviceAccountUID")), quote(&uid_of(&account)));
            format!(
                "PodCertificateRequest for pod {pod_name} names service account UID {named}, which differs from the running \
                 service account ({known})"
            )
        })?;
        self.check_signer(a, request, &pod, &pod_name).await
    }

    async fn check_signer(&self, a: &Attributes<'_>, request: &Value, pod: &Value, name: &str) -> Result<(), Status> {
        let text = |member: &str| request.str_at(&["spec", member]).unwrap_or_default();
        let signer = text("signerName");
        let Some(authorizer) = self.signers.filter(|_| !mounts(pod, signer)) else { return Ok(()) };
        // RBAC would read a slash as the start of a subresource.
        let info = resource_info(VERB, GvrRef::new(&a.row.group, &a.row.version, &signer.replace('/', ":")));
        let info = RequestInfo { namespace: a.namespace.into(), name: text("serviceAccountName").into(), ..info };
        let decision = auth::decide(authorizer, &info, a.user).await?;
        let (signer, user) = (quote(signer), &a.user.name);
        let why = match &decision.error {
            Some(error) => {
                format!("error authorizing {user} to request podcertificaterequests for signer {signer}: {error}")
            }
            None => format!("pod {name} does not mount a podCertificate projected volume for signer {signer}"),
        };
        refused(a, request, holds(decision.is_allowed(), why))
    }

    async fn find(&self, registry: &Lister, namespace: &str, name: &str, what: &str) -> Result<Value, Status> {
        let found = found(registry, namespace, name).await;
        found.map_err(|why| {
            Status::new(500, "", format!("while retrieving {what} named in the PodCertificateRequest: {}", why.message))
        })
    }
}

fn mounts(pod: &Value, signer: &str) -> bool {
    let volumes = pod.at(&["spec", "volumes"]).and_then(Value::as_array).unwrap_or_default();
    let mut sources = volumes.iter().filter_map(|volume| volume.at(&["projected", "sources"])?.as_array()).flatten();
    sources.any(|source| source.str_at(&["podCertificate", "signerName"]) == Some(signer))
}

fn pod_fits(pod: &Value, name: &str, account: &str, node: &str) -> Result<(), String> {
    let why = format!("pod {name} is not running on node {} named in the PodCertificateRequest", quote(node));
    holds(node_name(pod) == node, why)?;
    holds(!is_mirror(pod), format!("pod {name} is a mirror pod"))?;
    let runs_as = pod.str_at(&["spec", "serviceAccountName"]).unwrap_or_default();
    let (named, known) = (quote(account), quote(runs_as));
    let why = format!(
        "PodCertificateRequest for pod {name} contains serviceAccountName ({named}) that differs from running pod ({known})"
    );
    holds(runs_as == account, why)
}

fn again(holds: bool, otherwise: impl FnOnce() -> String) -> Result<(), Status> {
    if holds { Ok(()) } else { Err(Status::new(500, "", otherwise())) }
}

#[cfg(test)]
mod tests {
    use apimachinery::codec::json;

    use super::*;

    #[test]
    fn a_pod_gets_certificates_for_its_account_on_its_node() {
        let check = |pod: &str, expect: Result<(), &str>| {
            let pod = json::decode(pod.as_bytes()).expect("JSON");
            assert_eq!(pod_fits(&pod, "\"n/p\"", "robot", "n1"), expect.map_err(str::to_owned));
        };
        check(r#"{"spec":{"nodeName":"n1","serviceAccountName":"robot"}}"#, Ok(()));
        let elsewhere = "pod \"n/p\" is not running on node \"n1\" named in the PodCertificateRequest";
        check(r#"{"spec":{"nodeName":"n2","serviceAccountName":"robot"}}"#, Err(elsewhere));
        let other = "PodCertificateRequest for pod \"n/p\" contains serviceAccountName (\"robot\") that differs from running \
                     pod (\"other\")";
        check(r#"{"spec":{"nodeName":"n1","serviceAccountName":"other"}}"#, Err(other));
        let mirror = r#"{"metadata":{"annotations":{"kubernetes.io/config.mirror":"x"}},"spec":{"nodeName":"n1"}}"#;
        check(mirror, Err("pod \"n/p\" is a mirror pod"));
    }
}
