//! The RBAC authorizer over in-memory roles and bindings.

use std::sync::Arc;

use apimachinery::Value;
use kube_core::groups::rbac::Rbac;
use registry::{
    Backing, Listers, Registries, Registry, RegistrySettings, StoredForm,
    admission::{Admission, Chain},
    resource::Resource,
};
use storage::{Expect, Memory, Store};

/// The authorizer and its registries: cluster roles, cluster role bindings, roles and role bindings.
pub(crate) struct Granted {
    pub(crate) rbac: Arc<Rbac>,
    pub(crate) registries: [Arc<Registry>; 4],
}

const GROUP: &str = "rbac.authorization.k8s.io";
const PLURALS: [&str; 4] = ["clusterroles", "clusterrolebindings", "roles", "rolebindings"];

impl Granted {
    pub(crate) async fn start(objects: &[Value]) -> Self {
        let rows: Vec<Resource> = kube_core::resources().into_iter().filter(|row| row.group == GROUP).collect();
        let store = Memory::new();
        for object in objects {
            let row = rows.iter().find(|row| object.str_at(&["kind"]) == Some(&*row.kind)).expect("one of the group");
            let text = |member| object.str_at(&["metadata", member]);
            let place = text("namespace").map_or_else(String::new, |namespace| format!("{namespace}/"));
            let key = format!("/registry/{}/{place}{}", row.storage_path, text("name").expect("it has a name"));
            let bytes = StoredForm::new(row, &[]).encode(object);
            store.put(&key, bytes, Expect::Absent, None).await.expect("the write succeeds");
        }
        let backing =
            Backing { store, encryption: None, root: "/registry".into(), settings: RegistrySettings::default() };
        let listers = Listers::start(&rows, &backing);
        let admission: Arc<dyn Admission> = Arc::new(Chain::default());
        let all = Registries::new(&listers, &admission);
        let registries = PLURALS.map(|plural| all.of(GROUP, plural).clone());
        for registry in &registries {
            registry.ready().await.expect("the cache is filled");
        }
        Granted { rbac: Arc::new(Rbac::new(&listers)), registries }
    }
}

/// Builds a role or cluster role that allows verbs on resources of one group.
pub(crate) fn role(namespace: Option<&str>, name: &str, verbs: &[&str], group: &str, resources: &[&str]) -> Value {
    let texts = |texts: &[&str]| texts.iter().map(|text| Value::from(*text)).collect::<Vec<_>>();
    let rule = apimachinery::object! {
        "verbs" => texts(verbs), "apiGroups" => texts(&[group]), "resources" => texts(resources),
    };
    let kind = if namespace.is_some() { "Role" } else { "ClusterRole" };
    let mut role = object(kind, namespace, name);
    role.set(&["rules"], vec![rule]);
    role
}

/// Builds a binding of a role to a user or group. `role` is prefixed with its kind: `Role/reader`.
pub(crate) fn binding(namespace: Option<&str>, name: &str, role: &str, subject: &str) -> Value {
    let (role_kind, role_name) = role.split_once('/').expect("kind and name");
    let (subject_kind, subject_name) = subject.split_once('/').expect("kind and name");
    let kind = if namespace.is_some() { "RoleBinding" } else { "ClusterRoleBinding" };
    let mut binding = object(kind, namespace, name);
    let reference = |kind: &str, name: &str| {
        apimachinery::object! { "apiGroup" => GROUP, "kind" => kind, "name" => name }
    };
    binding.set(&["roleRef"], reference(role_kind, role_name));
    binding.set(&["subjects"], vec![reference(subject_kind, subject_name)]);
    binding
}

fn object(kind: &str, namespace: Option<&str>, name: &str) -> Value {
    let mut metadata = apimachinery::object! { "name" => name };
    if let Some(namespace) = namespace {
        metadata.set(&["namespace"], namespace);
    }
    apimachinery::object! { "apiVersion" => format!("{GROUP}/v1"), "kind" => kind, "metadata" => metadata }
}
