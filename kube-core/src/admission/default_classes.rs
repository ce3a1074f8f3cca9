//! DefaultStorageClass and DefaultIngressClass: assign the default class to objects that specify none.

use std::{cmp::Reverse, sync::Arc};

use apimachinery::{Str, Value, meta::status::Status};
use async_trait::async_trait;
use parking_lot::Mutex;
use registry::{
    Derived, Lister,
    admission::{Admission, Attributes, Operation, Steps},
};

/// A plugin that assigns the default class to one kind of object.
pub(super) struct DefaultClass {
    pub(super) classes: Arc<Lister>,
    pub(super) kind: &'static ClassOf,
    /// The creation time and name of each class that is marked as the default.
    pub(super) defaults: Mutex<Derived<(Str, Str)>>,
}

/// A resource and how its objects refer to their class.
pub(super) struct ClassOf {
    group: &'static str,
    plural: &'static str,
    /// The member that names the class.
    member: &'static str,
    /// The annotation that can also name the class.
    annotation: &'static str,
    /// Annotations that mark a class as the default.
    marks: &'static [&'static str],
}

/// Storage classes of persistent volume claims.
pub(super) const STORAGE: ClassOf = ClassOf {
    group: "",
    plural: "persistentvolumeclaims",
    member: "storageClassName",
    annotation: "volume.beta.kubernetes.io/storage-class",
    marks: &["storageclass.kubernetes.io/is-default-class", "storageclass.beta.kubernetes.io/is-default-class"],
};

/// Ingress classes.
pub(super) const INGRESS: ClassOf = ClassOf {
    group: "networking.k8s.io",
    plural: "ingresses",
    member: "ingressClassName",
    annotation: "kubernetes.io/ingress.class",
    marks: &["ingressclass.kubernetes.io/is-default-class"],
};

#[async_trait]
impl Admission for DefaultClass {
    fn steps(&self) -> Steps {
        Steps::Mutate
    }

    fn is_noop_for(&self, a: &Attributes<'_>) -> bool {
        a.operation != Operation::Create || !a.is_of(self.kind.group, self.kind.plural) || !a.subresource.is_empty()
    }

    async fn mutate(&self, _a: &Attributes<'_>, object: &mut Value, _warnings: &mut Vec<String>) -> Result<(), Status> {
        let kind = self.kind;
        let is_named = object.at(&["spec", kind.member]).is_some_and(|name| !name.is_null())
            || object.at(&["metadata", "annotations", kind.annotation]).is_some();
        if is_named {
            return Ok(());
        }
        if let Some(class) = self.default().await? {
            object.set(&["spec", kind.member], class);
        }
        Ok(())
    }
}

impl DefaultClass {
    /// Returns the default class. If there are several, the newest wins, then the first by name.
    async fn default(&self) -> Result<Option<Str>, Status> {
        let snapshot = self.classes.synced().await?;
        let mut defaults = self.defaults.lock();
        defaults.update(&self.classes, &snapshot, |object, _| {
            let class = self.classes.decode(&object.json())?;
            let is_marked = |mark: &&str| class.str_at(&["metadata", "annotations", mark]) == Some("true");
            let made = class.str_at(&["metadata", "creationTimestamp"]).unwrap_or_default();
            Ok(self.kind.marks.iter().any(is_marked).then(|| (made.into(), object.name().into())))
        });
        let defaults: Vec<&(Str, Str)> = defaults.values().collect::<Result<_, _>>()?;
        Ok(defaults.into_iter().min_by_key(|(made, _)| Reverse(made.clone())).map(|(_, name)| name.clone()))
    }
}
