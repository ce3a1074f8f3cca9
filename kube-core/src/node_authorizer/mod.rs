//! The authorizer for `--authorization-mode=Node`: kubelets may read objects that their pods need and write objects
//! related to their node.
//!
//! A node's related objects are looked up in the caches that serve every request, so a pod counts from the first
//! request after its binding. A pod's references are parsed once for each state.

mod related;
mod volumes;

use apimachinery::{Str, compatibility::Change, go_text::quote, request::RequestInfo};
use async_trait::async_trait;
use auth::{Attributes, Authorizer, Decision, User, UserRules};
use registry::{
    Listers,
    features::{FeatureGate, Features},
};
pub(crate) use related::references_of;
use related::{Freshness, Kind, Sources};

use crate::groups::rbac::{Rule, node_rules};

const PREFIX: &str = "system:node:";
const NODES: &str = "system:nodes";
/// The namespace of node heartbeat leases.
const LEASES: &str = "kube-node-lease";

/// Returns the node that a user represents; empty if the user is an unidentified node.
pub(crate) fn node_of(user: &User) -> Option<&str> {
    let node = user.name.strip_prefix(PREFIX)?;
    user.in_group(NODES).then_some(node)
}

/// What the rules for nodes say about a request.
enum Outcome {
    Allowed,
    /// Allowed if the named object, of this kind, is related to the node.
    IfRelated(Kind),
}

/// The Node authorizer.
pub struct NodeAuthorizer {
    sources: Sources,
    /// Permissions common to all nodes.
    rules: Vec<Rule>,
    /// Whether nodes request certificates for their pods (the PodCertificateRequest gate).
    requests_certificates: bool,
    /// Whether nodes may read their pods' service accounts.
    reads_accounts: bool,
    /// Whether nodes may read only their own node and pods (the AuthorizeNodeWithSelectors gate).
    keeps_to_own: bool,
    /// Whether nodes have resource slices (the DynamicResourceAllocation gate).
    has_slices: bool,
    /// Whether nodes report the status of their CSINode (the CSIVolumeHealth gate), if the release has that status.
    reports_health: Option<bool>,
}

impl NodeAuthorizer {
    /// Creates an authorizer over a server's nodes and their pods.
    pub fn new(listers: &Listers, features: &Features) -> Self {
        NodeAuthorizer {
            sources: Sources::new(listers),
            rules: node_rules(features),
            requests_certificates: features.enabled(FeatureGate::PodCertificateRequest),
            reads_accounts: [
                FeatureGate::KubeletServiceAccountTokenForCredentialProviders,
                FeatureGate::PodCertificateRequest,
            ]
            .iter()
            .any(|gate| features.enabled(*gate)),
            keeps_to_own: features.enabled(FeatureGate::AuthorizeNodeWithSelectors),
            reports_health: features
                .enabled(Change::CSINodeStatus)
                .then(|| features.enabled(FeatureGate::CSIVolumeHealth)),
            has_slices: features.enabled(FeatureGate::DynamicResourceAllocation),
        }
    }

    async fn decide(&self, node: &str, info: &RequestInfo, freshness: Freshness) -> Decision {
        let kind = match self.outcome(node, info) {
            Ok(Outcome::Allowed) => return Decision::allow(""),
            Ok(Outcome::IfRelated(kind)) => kind,
            Err(why) => return Decision::no_opinion(why),
        };
        let related = match kind {
            Kind::Slice if !self.has_slices => Ok(false),
            // Boxed to keep its state out of the requests of other users.
            _ => Box::pin(self.sources.relate(node, kind, (&info.namespace, &info.name), freshness)).await,
        };
        match related {
            Ok(true) => Decision::allow(""),
            Ok(false) => Decision::no_opinion(format!("no relationship found between node '{node}' and this object")),
            Err(status) => Decision::undecided(status.message),
        }
    }

    fn outcome(&self, node: &str, info: &RequestInfo) -> Result<Outcome, Str> {
        let named = |kind| named(kind, info);
        let verb = info.verb_name();
        let (group, resource, subresource) = (info.group.as_str(), info.resource.as_str(), info.subresource.as_str());
        if info.is_resource {
            match (group, resource) {
                ("", "secrets") => return read(Kind::Secret, info),
                ("", "configmaps") => return read(Kind::ConfigMap, info),
                ("", "persistentvolumeclaims") if subresource == "status" => {
                    allow(matches!(verb, "update" | "patch"), "can only get/update/patch this type")?;
                    return named(Kind::Claim);
                }
                ("", "persistentvolumeclaims") => return get(Kind::Claim, info),
                ("", "persistentvolumes") => return get(Kind::Volume, info),
                ("resource.k8s.io", "resourceclaims") => return get(Kind::DeviceClaim, info),
                ("storage.k8s.io", "volumeattachments") => return get(Kind::Attachment, info),
                ("", "serviceaccounts") if verb == "get" && subresource.is_empty() => {
                    allow(self.reads_accounts, "not allowed to get service accounts")?;
                    return read(Kind::Account, info);
                }
                ("", "serviceaccounts") => {
                    let creates = verb == "create" && !info.name.is_empty();
                    allow(creates, "can only create tokens for individual service accounts")?;
                    allow(subresource == "token", "can only create token subresource of serviceaccount")?;
                    return named(Kind::Account);
                }
                ("coordination.k8s.io", "leases") => return lease(node, info),
                ("storage.k8s.io", "csinodes") => return csi_node(node, info, self.reports_health),
                ("resource.k8s.io", "resourceslices") => return self.slice(node, info),
                ("", "nodes") if self.keeps_to_own => return own_node(node, info),
                ("", "pods") if self.keeps_to_own => return pod(node, info),
                ("certificates.k8s.io", "podcertificaterequests") => return self.certificate_request(node, info),
                _ => {}
            }
        }
        allow(self.rules.iter().any(|rule| rule.allows(info)), "")
    }

    fn slice(&self, node: &str, info: &RequestInfo) -> Result<Outcome, Str> {
        allow(info.subresource.is_empty(), "cannot authorize ResourceSlice subresources")?;
        match info.verb_name() {
            "create" => Ok(Outcome::Allowed), // NodeRestriction checks ownership in the object
            "get" | "update" | "patch" | "delete" => named(Kind::Slice, info),
            "watch" | "list" | "deletecollection" => allow(
                !self.keeps_to_own || info.pins("spec.nodeName", node),
                "can only list/watch/deletecollection resourceslices with nodeName field selector",
            ),
            _ => Err(Str::new_static(
                "only the following verbs are allowed for a ResourceSlice: get, watch, list, create, update, patch, delete, \
                 deletecollection",
            )),
        }
    }

    fn certificate_request(&self, node: &str, info: &RequestInfo) -> Result<Outcome, Str> {
        allow(self.requests_certificates && self.keeps_to_own, "")?;
        let status = "nodes may not access the status subresource of PodCertificateRequests";
        allow(info.subresource.is_empty(), status)?;
        match info.verb_name() {
            "create" => Ok(Outcome::Allowed), // NodeRestriction checks the pod's node in the object
            "get" => named(Kind::CertificateRequest, info),
            "list" | "watch" => allow(
                info.pins("spec.nodeName", node),
                "can only list/watch podcertificaterequests with nodeName field selector",
            ),
            verb => Err(format!("nodes may not {verb} podcertificaterequests").into()),
        }
    }
}

fn pod(node: &str, info: &RequestInfo) -> Result<Outcome, Str> {
    match (info.subresource.as_str(), info.verb_name()) {
        ("", "get") => get(Kind::Pod, info),
        ("", "list" | "watch") if info.pins("spec.nodeName", node) => Ok(Outcome::Allowed),
        ("", "list" | "watch") if !info.name.is_empty() => named(Kind::Pod, info),
        ("", "list" | "watch") => Err(Str::new_static("can only list/watch pods with spec.nodeName field selector")),
        // NodeRestriction checks whether the pod is on the node and is a mirror pod.
        ("", "create" | "delete") | ("status", "update" | "patch") | ("eviction", "create") => Ok(Outcome::Allowed),
        _ => Err(Str::default()),
    }
}

/// Authorizes getting a single object related to the node.
fn get(kind: Kind, info: &RequestInfo) -> Result<Outcome, Str> {
    allow(info.verb_name() == "get", "can only get individual resources of this type")?;
    allow(info.subresource.is_empty(), "cannot get subresource")?;
    named(kind, info)
}

/// Authorizes reading or watching a single namespaced object related to the node.
fn read(kind: Kind, info: &RequestInfo) -> Result<Outcome, Str> {
    allow(matches!(info.verb_name(), "get" | "list" | "watch"), "can only read resources of this type")?;
    allow(info.subresource.is_empty(), "cannot read subresource")?;
    allow(!info.namespace.is_empty(), "can only read namespaced object of this type")?;
    named(kind, info)
}

fn named(kind: Kind, info: &RequestInfo) -> Result<Outcome, Str> {
    allow(!info.name.is_empty(), "No Object name found")?;
    Ok(Outcome::IfRelated(kind))
}

fn allow(holds: bool, otherwise: &'static str) -> Result<Outcome, Str> {
    holds.then_some(Outcome::Allowed).ok_or(Str::new_static(otherwise))
}

fn lease(node: &str, info: &RequestInfo) -> Result<Outcome, Str> {
    let verb = info.verb_name();
    allow(
        matches!(verb, "get" | "create" | "update" | "patch" | "delete"),
        "can only get, create, update, patch, or delete a node lease",
    )?;
    allow(info.namespace == LEASES, "can only access leases in the \"kube-node-lease\" system namespace")?;
    let is_own = verb == "create" || info.name == node;
    allow(is_own, "can only access node lease with the same name as the requesting node")
}

fn csi_node(node: &str, info: &RequestInfo, reports_health: Option<bool>) -> Result<Outcome, Str> {
    let verb = info.verb_name();
    if let Some(is_enabled) = reports_health.filter(|_| info.subresource == "status") {
        allow(is_enabled, "CSINode status access requires CSIVolumeHealth feature")?;
        allow(matches!(verb, "get" | "update" | "patch"), "can only get, update, or patch CSINode status")?;
    } else {
        allow(
            matches!(verb, "get" | "create" | "update" | "patch" | "delete"),
            "can only get, create, update, patch, or delete a CSINode",
        )?;
        allow(info.subresource.is_empty(), "cannot authorize CSINode subresources")?;
    }
    let is_own = verb == "create" || info.name == node;
    allow(is_own, "can only access CSINode with the same name as the requesting node")
}

fn own_node(node: &str, info: &RequestInfo) -> Result<Outcome, Str> {
    match (info.subresource.as_str(), info.verb_name()) {
        // NodeRestriction checks that this is the node's own object.
        ("", "create" | "update" | "patch") | ("status", "update" | "patch") => Ok(Outcome::Allowed),
        ("", "get" | "list" | "watch") if info.name == node => Ok(Outcome::Allowed),
        ("", "get" | "list" | "watch") if info.name.is_empty() => {
            Err(format!("node '{node}' cannot read all nodes, only its own Node object").into())
        }
        ("", "get" | "list" | "watch") => {
            Err(format!("node '{node}' cannot read '{}', only its own Node object", info.name).into())
        }
        _ => Err(Str::default()),
    }
}

#[async_trait]
impl Authorizer for NodeAuthorizer {
    async fn authorize(&self, attributes: &Attributes<'_>) -> Decision {
        match node_of(attributes.user) {
            None => Decision::no_opinion(""),
            Some("") => Decision::no_opinion(format!("unknown node for user {}", quote(&attributes.user.name))),
            Some(node) => self.decide(node, attributes.info, Freshness::Cached).await,
        }
    }

    async fn reconsider(&self, attributes: &Attributes<'_>) -> Option<Decision> {
        let node = node_of(attributes.user).filter(|node| !node.is_empty())?;
        Some(self.decide(node, attributes.info, Freshness::Current).await)
    }

    async fn rules_of(&self, user: &User, _namespace: &str) -> UserRules {
        match node_of(user) {
            None => UserRules::default(),
            Some(_) => UserRules {
                incomplete: true,
                errors: vec!["node authorizer does not support user rule resolution".to_owned()],
                ..UserRules::default()
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use apimachinery::{meta::GvrRef, request::resource_info};
    use registry::{Backing, RegistrySettings};
    use storage::Memory;

    use super::*;

    /// Builds the authorizer for an empty server.
    fn nodes() -> NodeAuthorizer {
        let backing = Backing {
            store: Memory::new(),
            encryption: None,
            root: "/registry".into(),
            settings: RegistrySettings::default(),
        };
        NodeAuthorizer::new(&Listers::start(&crate::resources(), &backing), &backing.settings.features)
    }

    async fn check(nodes: &NodeAuthorizer, request: &str, expect: Result<(), &str>) {
        let [verb, group, resource, namespace, name] = request.split(' ').collect::<Vec<_>>()[..] else {
            panic!("verb group resource namespace name: {request}")
        };
        let part = |text: &str| Str::from(if text == "-" { "" } else { text });
        let (resource, subresource) = resource.split_once('/').unwrap_or((resource, ""));
        let info = RequestInfo {
            namespace: part(namespace),
            name: part(name),
            subresource: subresource.into(),
            ..resource_info(verb, GvrRef::new(&part(group), "v1", resource))
        };
        let found = nodes.decide("n1", &info, Freshness::Cached).await;
        assert_eq!(found, expect.map_or_else(Decision::no_opinion, |()| Decision::allow("")), "{request}");
    }

    #[tokio::test]
    async fn nodes_keep_to_themselves() {
        let nodes = nodes();
        check(&nodes, "get - nodes - n1", Ok(())).await;
        check(&nodes, "get - nodes - n2", Err("node 'n1' cannot read 'n2', only its own Node object")).await;
        check(&nodes, "list - nodes - -", Err("node 'n1' cannot read all nodes, only its own Node object")).await;
        check(&nodes, "delete - nodes - n1", Err("")).await;
        check(&nodes, "patch - nodes/status - n2", Ok(())).await;
        check(&nodes, "update coordination.k8s.io leases kube-node-lease n1", Ok(())).await;
        let lease = "can only access node lease with the same name as the requesting node";
        check(&nodes, "get coordination.k8s.io leases kube-node-lease n2", Err(lease)).await;
        let outside = "can only access leases in the \"kube-node-lease\" system namespace";
        check(&nodes, "create coordination.k8s.io leases default -", Err(outside)).await;
        let csi = "can only access CSINode with the same name as the requesting node";
        check(&nodes, "get storage.k8s.io csinodes - n2", Err(csi)).await;
        check(&nodes, "create storage.k8s.io csinodes - -", Ok(())).await;
        check(&nodes, "list storage.k8s.io csidrivers - -", Ok(())).await;
        check(&nodes, "list - services default -", Ok(())).await;
        check(&nodes, "list - endpoints default -", Err("")).await;
    }

    #[tokio::test]
    async fn what_is_not_related_is_not_theirs() {
        let nodes = nodes();
        let unrelated = Err("no relationship found between node 'n1' and this object");
        check(&nodes, "get - secrets a b", unrelated).await;
        check(&nodes, "list - secrets a -", Err("No Object name found")).await;
        check(&nodes, "list - secrets - b", Err("can only read namespaced object of this type")).await;
        check(&nodes, "patch - configmaps a b", Err("can only read resources of this type")).await;
        check(&nodes, "list - persistentvolumes - -", Err("can only get individual resources of this type")).await;
        check(&nodes, "get - persistentvolumeclaims/x a b", Err("cannot get subresource")).await;
        check(&nodes, "get - persistentvolumeclaims/status a b", Err("can only get/update/patch this type")).await;
        check(&nodes, "get - serviceaccounts a b", unrelated).await;
        check(&nodes, "get - serviceaccounts - b", Err("can only read namespaced object of this type")).await;
        let individual = "can only create tokens for individual service accounts";
        check(&nodes, "list - serviceaccounts a -", Err(individual)).await;
        check(&nodes, "create - serviceaccounts a b", Err("can only create token subresource of serviceaccount")).await;
        check(&nodes, "list - pods a -", Err("can only list/watch pods with spec.nodeName field selector")).await;
        check(&nodes, "create - pods a -", Ok(())).await;
        check(&nodes, "patch - pods a b", Err("")).await;
        let group = "certificates.k8s.io podcertificaterequests";
        check(&nodes, &format!("get {group} a b"), Err("")).await;
        let nodes = NodeAuthorizer { requests_certificates: true, ..nodes };
        check(&nodes, &format!("get {group} a b"), unrelated).await;
        check(&nodes, &format!("create {group} a -"), Ok(())).await;
        check(&nodes, &format!("patch {group} a b"), Err("nodes may not patch podcertificaterequests")).await;
        let selector = "can only list/watch podcertificaterequests with nodeName field selector";
        check(&nodes, &format!("list {group} a -"), Err(selector)).await;
        let status = "nodes may not access the status subresource of PodCertificateRequests";
        check(&nodes, &format!("get {group}/status a b"), Err(status)).await;
    }

    #[tokio::test]
    async fn nodes_read_all_pods_and_nodes_where_they_do_not_keep_to_their_own() {
        let nodes = NodeAuthorizer { keeps_to_own: false, requests_certificates: true, ..nodes() };
        check(&nodes, "list - nodes - -", Ok(())).await;
        check(&nodes, "get - nodes - n2", Ok(())).await;
        check(&nodes, "delete - nodes - n1", Err("")).await;
        check(&nodes, "list - pods - -", Ok(())).await;
        check(&nodes, "patch - pods a b", Err("")).await;
        check(&nodes, "deletecollection resource.k8s.io resourceslices - -", Ok(())).await;
        check(&nodes, "create certificates.k8s.io podcertificaterequests a -", Err("")).await;
    }

    #[test]
    fn a_node_is_told_by_name_and_group() {
        let user = |name: &str, groups: &[&str]| User {
            name: name.into(),
            groups: groups.iter().map(|group| Str::from(*group)).collect(),
            ..User::default()
        };
        assert_eq!(node_of(&user("system:node:a", &["system:nodes"])), Some("a"));
        assert_eq!(node_of(&user("system:node:", &["system:nodes"])), Some(""));
        assert_eq!(node_of(&user("system:node:a", &[])), None);
        assert_eq!(node_of(&user("a", &["system:nodes"])), None);
    }
}
