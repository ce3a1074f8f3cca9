//! The permissions that a request depends on, although this server does not ask its authorizer for them.

use std::sync::{Arc, Weak};

use admission::RestMapper;
use apimachinery::{
    Str, Value,
    fields::items,
    meta::{GvkRef, GvrRef},
    request::{RequestInfo, Verb, resource_info},
};
use auth::Authorizer;
use generic_server::request::Request;
use kube_core::{
    admission::{PluginContext, PluginOptions, build_plugin},
    groups::rbac::PolicyRule as Rule,
};
use parking_lot::{Mutex, MutexGuard};
use registry::{
    Lister, Listers,
    admission::{Admission, Attributes, Operation, OwnChain},
};

use crate::{
    grants::Need,
    policy::{Audience, Held, Policy, RBAC, role_of},
};

pub(crate) const ADMISSION: &str = "admissionregistration.k8s.io";

/// What is read of the server to find a request's permissions.
pub(crate) struct Cluster {
    policy: Mutex<Policy>,
    pub(crate) kinds: RestMapper,
    /// OwnerReferencesPermissionEnforcement, which some clusters enable. This copy only asks its questions.
    pub(crate) owners: Arc<dyn Admission>,
    validating_policies: Option<Arc<Lister>>,
    mutating_policies: Option<Arc<Lister>>,
}

/// How a user may write a role or binding.
pub(crate) enum Granting {
    /// With `escalate` or `bind`.
    Verb(Box<RequestInfo>),
    /// By holding all that it grants.
    Holding(Vec<Rule>),
}

impl Cluster {
    /// `authorizer` gets the questions of `owners`.
    pub(crate) fn new(listers: &Listers, kinds: RestMapper, authorizer: &Arc<dyn Authorizer>) -> Self {
        let options = PluginOptions::default();
        let context = PluginContext::new(listers, OwnChain(Weak::new()), authorizer, &kinds, &options);
        Cluster {
            policy: Mutex::new(Policy::new(listers)),
            owners: build_plugin("OwnerReferencesPermissionEnforcement", &context).expect("it is built in"),
            validating_policies: listers.get(ADMISSION, "validatingadmissionpolicies").cloned(),
            mutating_policies: listers.get(ADMISSION, "mutatingadmissionpolicies").cloned(),
            kinds,
        }
    }

    pub(crate) fn policy(&self) -> MutexGuard<'_, Policy> {
        self.policy.lock()
    }

    /// Returns how a write passes the escalation check. An administrator, who skips it, gets the weaker way.
    pub(crate) fn granting(&self, a: &Attributes<'_>, object: &Value, held: &Held) -> Granting {
        let holds = |info: &RequestInfo| held.allows(Audience::Own, info) || held.allows(Audience::Common, info);
        if matches!(a.row.kind.as_str(), "RoleBinding" | "ClusterRoleBinding") {
            let (namespace, name) = role_of(object, a.namespace);
            let resource = if namespace.is_empty() { "clusterroles" } else { "roles" };
            let bind = question("bind", RBAC, resource, a.namespace, &name);
            if held.is_admin || holds(&bind) {
                return Granting::Verb(bind.into());
            }
            return Granting::Holding(self.policy().granted_by(object, a.namespace));
        }
        let is_named = a.operation == Operation::Update || a.rounds.creates_by_update();
        let escalate = question("escalate", RBAC, &a.row.plural, a.namespace, if is_named { a.name } else { "" });
        let aggregates = |role: &Value| !items(role, &["aggregationRule", "clusterRoleSelectors"]).is_empty();
        if holds(&escalate) || aggregates(object) || a.old.is_some_and(aggregates) {
            return Granting::Verb(escalate.into());
        }
        Granting::Holding(Rule::all_of(object))
    }

    /// Returns the access to parameters that the author of an admission policy or binding needs.
    pub(crate) async fn params(&self, a: &Attributes<'_>, object: &Value) -> Option<RequestInfo> {
        let keeps_kind = a.old.is_some_and(|old| old.at(&["spec", "paramKind"]) == object.at(&["spec", "paramKind"]));
        let policies = match a.row.kind.as_str() {
            "ValidatingAdmissionPolicyBinding" => self.validating_policies.as_ref()?,
            "MutatingAdmissionPolicyBinding" => self.mutating_policies.as_ref()?,
            _ if keeps_kind => return None,
            _ => return self.param_resource(object).map(|(group, plural)| question("get", &group, &plural, "*", "*")),
        };
        let reference = object.at(&["spec", "paramRef"])?;
        let [namespace, name] = ["namespace", "name"].map(|member| reference.str_at(&[member]).unwrap_or_default());
        let policy = policies.value_in_store("", object.str_at(&["spec", "policyName"])?).await.ok().flatten();
        let resource = policy.and_then(|policy| self.param_resource(&policy));
        let (group, plural) = resource.unwrap_or_else(|| ("*".into(), "*".into()));
        Some(question(if name.is_empty() { "list" } else { "get" }, &group, &plural, namespace, name))
    }

    fn param_resource(&self, policy: &Value) -> Option<(Str, Str)> {
        let api_version = policy.str_at(&["spec", "paramKind", "apiVersion"])?;
        let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
        let entry = self.kinds.kind(GvkRef::new(group, version, policy.str_at(&["spec", "paramKind", "kind"])?));
        Some((group.into(), entry.map_or_else(|| "*".into(), |entry| entry.row.plural.clone())))
    }
}

fn question(verb: &str, group: &str, resource: &str, namespace: &str, name: &str) -> RequestInfo {
    RequestInfo {
        namespace: namespace.into(),
        name: name.into(),
        ..resource_info(verb, GvrRef::new(group, "*", resource))
    }
}

pub(crate) fn is_streamed_list(request: &Request) -> bool {
    request.info.verb == Verb::Watch && request.query.flag("sendInitialEvents")
}

/// Returns another verb that the same call of a client takes on another cluster.
pub(crate) fn second_verb(request: &Request) -> Option<(Verb, Need)> {
    let is_apply = request.header("content-type").is_some_and(|media| media.starts_with("application/apply-patch"));
    match (request.info.verb, request.info.subresource.as_str()) {
        // Clients fall back to a plain list, where a server cannot stream.
        _ if is_streamed_list(request) => Some((Verb::List, Need::Elsewhere)),
        // The object may not exist there.
        (Verb::Patch, "") if is_apply => Some((Verb::Create, Need::IfHeld)),
        // Clients fall back from WebSockets to SPDY.
        (Verb::Get, "exec" | "attach" | "portforward") => Some((Verb::Create, Need::IfHeld)),
        _ => None,
    }
}

/// Returns what a cluster without constrained impersonation asks in place of this question.
pub(crate) fn legacy_impersonation(info: &RequestInfo) -> Option<RequestInfo> {
    if !info.verb_name().starts_with("impersonate:") {
        return None;
    }
    Some(match info.resource.as_str() {
        "uids" | "userextras" => RequestInfo { method: "impersonate".into(), ..info.clone() },
        "nodes" => question("impersonate", "", "users", "", &format!("system:node:{}", info.name)),
        resource => question("impersonate", "", resource, &info.namespace, &info.name),
    })
}
