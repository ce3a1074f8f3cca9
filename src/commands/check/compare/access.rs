//! Compares access reviews for a sample of the cluster's subjects: what each was granted, and what lies just beside it.

use std::{collections::BTreeSet, fmt};

use apimachinery::{Value, meta::Status, object};
use configuration::config::Config;
use generic_server::pipeline::{Anonymous, client::segment};
use http::Method;

use super::{
    items,
    objects::Samples,
    report::{Area, Report},
    servers::{Outcome, Request, Servers, Side, each, verdict},
    text,
};
use crate::commands::check::report::counted;

const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";
/// What the built-in authorizers decide the questions by.
const SOURCES: [&str; 5] = [
    "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings",
    "/apis/rbac.authorization.k8s.io/v1/clusterroles",
    "/apis/rbac.authorization.k8s.io/v1/rolebindings",
    "/apis/rbac.authorization.k8s.io/v1/roles",
    "/api/v1/pods",
];
/// A name that nothing in the cluster is expected to have.
const STRANGER: &str = "kube-apiserver-compare";
const NEXT: &str = "Give both servers the same --authorization-* flags and files.";
const IF_STRICTER: &str = "Give both servers the same --authorization-* flags and files. The Go server's default is \
    --authorization-mode=AlwaysAllow.";

/// May a subject do something?
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Question {
    user: String,
    groups: Vec<String>,
    verb: String,
    group: String,
    /// A resource with its subresource, or a path that begins with a slash.
    resource: String,
    namespace: String,
    name: String,
}

impl Question {
    /// Asks whether a user may list all Secrets, which few may.
    fn of(user: &str, groups: &[&str]) -> Self {
        let groups = groups.iter().map(ToString::to_string).collect();
        Question { user: user.into(), groups, verb: "list".into(), resource: "secrets".into(), ..Question::default() }
    }

    fn get(&self, resource: &str, namespace: &str, name: &str) -> Self {
        let (resource, namespace, name) = (resource.into(), namespace.into(), name.into());
        Question { verb: "get".into(), resource, namespace, name, ..self.clone() }
    }

    fn request(&self) -> Request {
        let mut spec = object! { "user" => self.user.as_str(), "groups" => self.groups.clone() };
        if self.resource.starts_with('/') {
            spec.set(&["nonResourceAttributes"], object! { "verb" => &*self.verb, "path" => &*self.resource });
        } else {
            let (resource, subresource) = self.resource.split_once('/').unwrap_or((&self.resource, ""));
            let attributes = object! {
                "verb" => &*self.verb, "group" => &*self.group, "resource" => resource, "subresource" => subresource,
                "namespace" => &*self.namespace, "name" => &*self.name,
            };
            spec.set(&["resourceAttributes"], attributes);
        }
        Request::with_body(
            Method::POST,
            "/apis/authorization.k8s.io/v1/subjectaccessreviews",
            &object! { "spec" => spec },
        )
        .depending_on(&SOURCES)
    }
}

impl fmt::Display for Question {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let subject = if self.user == STRANGER { &self.groups[0] } else { &self.user };
        write!(f, "{subject} to {} {}", self.verb, self.resource)?;
        let parts = [(" of ", &self.group), (" named ", &self.name), (" in ", &self.namespace)];
        parts.iter().filter(|(_, part)| !part.is_empty()).try_for_each(|(word, part)| write!(f, "{word}{part}"))
    }
}

pub(super) async fn compare(servers: &Servers, samples: &Samples<'_>, config: &Config, report: &mut Report) {
    let mut questions = questions(servers, samples, report).await;
    // Nobody is anonymous then, so it does not matter that only the Go server's AlwaysAllow would allow them.
    if config.authentication.anonymous == Anonymous::Refused {
        questions
            .retain(|it| it.user != "system:anonymous" && !it.groups.iter().any(|it| it == "system:unauthenticated"));
    }
    let ask = async |question: &Question| servers.compare(&question.request(), decision).await;
    let (mut equal, mut subjects) = (0, BTreeSet::new());
    for (question, outcome) in questions.iter().zip(each("comparing access reviews", &questions, ask).await) {
        match outcome {
            Outcome::Equal(Ok(Value::Null))
            | Outcome::EqualWhereStable(Value::Null)
            | Outcome::Content { go: Value::Null, .. } => {
                report.failed(Area::Access, "an authorizer of the Go server fails", question);
            }
            Outcome::Content { ours: Value::Null, .. } => {
                report.failed(Area::Access, "an authorizer of this server fails", question);
            }
            Outcome::Equal(Ok(_)) => {
                equal += 1;
                subjects.insert((&question.user, &question.groups));
            }
            Outcome::Content { go: Value::Bool(true), .. } => {
                report.differs(Area::Access, "only the Go server allows", question, IF_STRICTER);
            }
            Outcome::Content { .. } => report.differs(Area::Access, "only this server allows", question, NEXT),
            Outcome::EqualWhereStable(_) | Outcome::Changing => report.skipped(Area::Access, "kept changing", question),
            Outcome::Equal(Err(status)) | Outcome::Code { go: Err(status), .. } => {
                report.unanswered(Area::Access, Side::Go, status.message);
            }
            Outcome::Code { ours, .. } => report.failed(Area::Access, format!("{} here", verdict(&ours)), question),
            Outcome::Failed(side, status) => report.unanswered(Area::Access, side, status.message),
        }
    }
    report.equal(
        Area::Access,
        equal,
        format!("{} for {}", counted(equal, "review"), counted(subjects.len(), "subject")),
    );
}

/// Returns whether a review allows the request, or null if an authorizer that might have allowed it has failed.
fn decision(review: Value) -> Value {
    let is_allowed = review.at(&["status", "allowed"]) == Some(&Value::Bool(true));
    if is_allowed || text(&review, &["status", "evaluationError"]).is_empty() {
        Value::Bool(is_allowed)
    } else {
        Value::Null
    }
}

async fn questions(servers: &Servers, samples: &Samples<'_>, report: &mut Report) -> BTreeSet<Question> {
    let mut questions = BTreeSet::new();
    for (user, group) in [("system:anonymous", "system:unauthenticated"), (STRANGER, "system:authenticated")] {
        let subject = Question::of(user, &[group]);
        questions.extend([subject.get("/healthz", "", ""), subject.get("/apis", "", ""), subject]);
    }
    for name in
        ["clusterrolebindings.rbac.authorization.k8s.io", "rolebindings.rbac.authorization.k8s.io", "nodes", "pods"]
    {
        let Some((resource, keys)) = samples.get(name) else { continue };
        for key in keys {
            match of_object(servers, name, &key.path(resource)).await {
                Ok(more) => questions.extend(more),
                Err(status) => {
                    report.failed(Area::Access, "cannot read the sample", format!("{name}: {}", status.message));
                    // Each further one could take as long to fail.
                    break;
                }
            }
        }
    }
    questions
}

/// Returns no question if the object has been deleted since.
async fn of_object(servers: &Servers, resource: &str, path: &str) -> Result<Vec<Question>, Status> {
    let Some(object) = servers.find(path).await? else { return Ok(Vec::new()) };
    let name = text(&object, &["metadata", "name"]);
    match resource {
        "nodes" => Ok(vec![node(name).get("nodes", "", name), node(name)]),
        "pods" => Ok(of_pod(&object)),
        _ => of_binding(servers, &object).await,
    }
}

fn node(name: &str) -> Question {
    Question::of(&format!("system:node:{name}"), &["system:nodes", "system:authenticated"])
}

/// Asks what a pod's node may read because of it.
fn of_pod(pod: &Value) -> Vec<Question> {
    let Some(node) = pod.str_at(&["spec", "nodeName"]).map(node) else { return Vec::new() };
    let secret = items(pod, &["spec", "volumes"]).iter().find_map(|volume| volume.str_at(&["secret", "secretName"]));
    [
        ("pods", text(pod, &["metadata", "name"])),
        ("configmaps", "kube-root-ca.crt"),
        ("secrets", secret.unwrap_or(STRANGER)),
    ]
    .map(|(resource, name)| node.get(resource, text(pod, &["metadata", "namespace"]), name))
    .into()
}

/// Asks about a binding's first subject, and the first and last rule of its role.
async fn of_binding(servers: &Servers, binding: &Value) -> Result<Vec<Question>, Status> {
    let Some(subject) = items(binding, &["subjects"]).first() else { return Ok(Vec::new()) };
    let (name, namespace) = (text(subject, &["name"]), text(binding, &["metadata", "namespace"]));
    let subject = match text(subject, &["kind"]) {
        "Group" => Question::of(STRANGER, &[name]),
        "ServiceAccount" => {
            let namespace = subject.str_at(&["namespace"]).unwrap_or(namespace);
            let groups =
                ["system:serviceaccounts", &format!("system:serviceaccounts:{namespace}"), "system:authenticated"];
            Question::of(&format!("system:serviceaccount:{namespace}:{name}"), &groups)
        }
        _ => Question::of(name, &["system:authenticated"]),
    };
    let role = segment(text(binding, &["roleRef", "name"]));
    let path = match text(binding, &["roleRef", "kind"]) {
        "Role" => format!("{RBAC}/namespaces/{namespace}/roles/{role}"),
        _ => format!("{RBAC}/clusterroles/{role}"),
    };
    let role = servers.find(&path).await?.unwrap_or_default();
    let (rules, mut questions) = (items(&role, &["rules"]), vec![subject.clone()]);
    for rule in rules.first().into_iter().chain(rules.last()) {
        let first = |member| items(rule, &[member]).first().and_then(Value::as_str);
        let resource = first("resources").or(first("nonResourceURLs")).unwrap_or_default();
        let granted = Question {
            verb: first("verbs").unwrap_or_default().into(),
            group: first("apiGroups").unwrap_or_default().into(),
            ..subject.get(resource, namespace, first("resourceNames").unwrap_or_default())
        };
        let beside = if namespace.is_empty() {
            Question { verb: "delete".into(), ..granted.clone() }
        } else {
            Question { namespace: STRANGER.into(), ..granted.clone() }
        };
        questions.extend([granted, beside]);
    }
    Ok(questions)
}
