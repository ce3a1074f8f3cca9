//! Where the log learns of requests: in front of the server chain, around the authorizer, and at the end of admission.

use std::sync::Arc;

use ::admission::RestMapper;
use apimachinery::{
    Value,
    meta::{Meta, Status},
    request::{RequestInfo, Verb},
};
use auth::{Attributes, Authorizer, Decision, User, UserRules};
use generic_server::{
    async_trait,
    endpoint::{Endpoint, VersionEndpoints},
    request::Request,
    response::Response,
    server::{Builder, GenericServer, ServerScope},
    transport::Peer,
};
use http::StatusCode;
use registry::{
    Lister, Listers,
    admission::{self, Admission, Operation, Steps},
};

use crate::{
    changes::changed_fields,
    grants::{POLICY, RBAC, qualified},
    log::ActivityLog,
};

/// An operator at rest still renews its lease, and reviews its callers.
const ROUTINE_GROUPS: [&str; 3] = ["coordination.k8s.io", "authentication.k8s.io", "authorization.k8s.io"];
/// The user agent of `run-as`, which does a kubelet's work under the test's name.
const KUBELET_AGENT: &str = "kube-apiserver-run-as";

impl ActivityLog {
    /// Returns a server that records the requests which it passes to `delegate`, and serves `/debug/activity`.
    pub fn in_front_of(
        self: &Arc<Self>,
        delegate: Arc<GenericServer>,
        listers: &Listers,
        kinds: RestMapper,
    ) -> Builder {
        let policy = POLICY.map(|resource| listers.of(RBAC, resource).clone());
        let observer = Arc::new(Observer { log: self.clone(), delegate: delegate.clone(), policy, kinds });
        let front = Builder::new("activity", ServerScope::Resources).versions(Arc::new(Claims(observer)));
        front.unlisted("/debug/activity", self.clone()).delegate(delegate)
    }

    /// Returns an authorizer that records what it allows, since a request may need more than its own verb.
    pub fn authorizer(self: &Arc<Self>, inner: Arc<dyn Authorizer>) -> Arc<dyn Authorizer> {
        Arc::new(Recording { log: self.clone(), inner })
    }
}

struct Claims(Arc<Observer>);

impl VersionEndpoints for Claims {
    fn endpoint(&self, request: &Request) -> Option<Arc<dyn Endpoint>> {
        // The server's own controllers have no connection.
        let is_client =
            request.extensions.get::<Peer>().is_some() && request.header("user-agent") != Some(KUBELET_AGENT);
        (is_client && request.info.is_resource).then(|| self.0.clone() as _)
    }
}

struct Observer {
    log: Arc<ActivityLog>,
    delegate: Arc<GenericServer>,
    policy: [Arc<Lister>; 4],
    kinds: RestMapper,
}

/// Returns a name such as `deployments.apps default/web`, or `pods in default`.
fn object_name(group: &str, resource: &str, namespace: &str, name: &str) -> String {
    let kind = qualified(group, resource, "");
    match (if kind == "namespaces" { "" } else { namespace }, name) {
        ("", "") => kind,
        ("", name) => format!("{kind} {name}"),
        (namespace, "") => format!("{kind} in {namespace}"),
        (namespace, name) => format!("{kind} {namespace}/{name}"),
    }
}

#[async_trait]
impl Endpoint for Observer {
    async fn serve(&self, request: Request) -> Result<Response, Status> {
        let (info, user) = (&request.info, request.user.name.clone());
        let object = object_name(&info.group, &info.resource, &info.namespace, &info.name);
        let has = |parameter| request.query.get(parameter).is_some_and(|value| !value.is_empty());
        let is_write =
            matches!(info.verb, Verb::Create | Verb::Update | Verb::Patch | Verb::Delete | Verb::DeleteCollection);
        let is_list = info.verb == Verb::List
            || info.verb == Verb::Watch && request.query.get("sendInitialEvents") == Some("true");
        let deprecation = self.kinds.0.iter().find_map(|table| table.load().get(info.gvr())?.row.deprecation.clone());
        let policy = self.policy.iter().map(|lister| lister.cache().synced()).collect::<Result<_, _>>();
        self.log.register(&request.user);
        self.log.update(&user, |client| {
            client.requests += 1;
            client.needs.add(info);
            // A client that streams its list falls back to a plain one, where a server cannot stream.
            if is_list && info.verb == Verb::Watch {
                client.needs.add(&RequestInfo { verb: Verb::List, ..RequestInfo::clone(info) });
            }
            if let Ok(policy) = policy {
                client.policy = policy;
            }
            if is_write && !has("dryRun") && !ROUTINE_GROUPS.contains(&info.group.as_str()) {
                client.writes += 1;
                client.last_write = format!("{} {object}", info.verb_name());
            }
            if is_list && !["labelSelector", "fieldSelector", "continue"].into_iter().any(has) {
                client.lists.add(&object);
            }
            if let Some(deprecation) = deprecation {
                client.deprecated.add(&deprecation.warning);
            }
        });
        let answer = self.delegate.serve(request).await;
        if answer
            .as_ref()
            .map_or_else(|status| status.code == 409, |response| response.status() == StatusCode::CONFLICT)
        {
            self.log.update(&user, |client| *client.conflicts.add(&object));
        }
        answer
    }
}

struct Recording {
    log: Arc<ActivityLog>,
    inner: Arc<dyn Authorizer>,
}

#[async_trait]
impl Authorizer for Recording {
    async fn authorize(&self, attributes: &Attributes<'_>) -> Decision {
        let decision = self.inner.authorize(attributes).await;
        // An administrator passes checks that are only shortcuts, such as whether it may do everything.
        if decision.is_allowed() && !attributes.user.groups.iter().any(|group| group == User::MASTERS) {
            self.log.update(&attributes.user.name, |client| client.needs.add(attributes.info));
        }
        decision
    }

    async fn reconsider(&self, attributes: &Attributes<'_>) -> Option<Decision> {
        self.inner.reconsider(attributes).await
    }

    async fn rules_of(&self, user: &User, namespace: &str) -> UserRules {
        self.inner.rules_of(user, namespace).await
    }
}

/// As the last plugin, it sees each update as it will be stored.
#[async_trait]
impl Admission for ActivityLog {
    fn steps(&self) -> Steps {
        Steps::Validate
    }

    fn is_noop_for(&self, a: &admission::Attributes<'_>) -> bool {
        a.operation != Operation::Update
            || a.dry_run
            || ROUTINE_GROUPS.contains(&a.row.group.as_str())
            || self.writes(&a.user.name).is_none()
    }

    async fn validate(&self, a: &admission::Attributes<'_>, new: &Value, _: &mut Vec<String>) -> Result<(), Status> {
        let Some(old) = a.old.filter(|_| !self.is_noop_for(a)) else { return Ok(()) };
        let (object, changed) =
            (object_name(&a.row.group, &a.row.plural, a.namespace, a.name), changed_fields(old, new));
        self.update(&a.user.name, |client| {
            if changed.is_empty() {
                client.unchanged.add(&object);
            } else {
                client.rewrite(&object, Meta::of(old).resource_version(), &changed);
            }
        });
        Ok(())
    }
}
