//! DefaultStorageClass and DefaultIngressClass: assign the default class to objects that specify none.

use std::sync::Arc;

use apimachinery::{Str, Value, meta::status::Status};
use async_trait::async_trait;
use registry::{
    Lister,
    admission::{Admission, Attributes, Operation, Steps},
};

/// A plugin that assigns the default class to one kind of object.
pub(super) struct DefaultClass {
    pub(super) classes: Arc<Lister>,
    pub(super) kind: &'static ClassOf,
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

    async fn mutate(&self, a: &Attributes<'_>, object: &mut Value, _warnings: &mut Vec<String>) -> Result<(), Status> {
        let kind = self.kind;
        let is_ours = a.row.group == kind.group && a.row.plural == kind.plural && a.subresource.is_empty();
        if a.operation != Operation::Create || !is_ours {
            return Ok(());
        }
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
        let mut found: Option<(String, Str)> = None;
        for entry in self.classes.objects(&snapshot, "") {
            let entry = entry?;
            let class = self.classes.decode(entry.bytes())?;
            let is_marked = |mark: &&str| class.str_at(&["metadata", "annotations", mark]) == Some("true");
            if !self.kind.marks.iter().any(is_marked) {
                continue;
            }
            let made = class.str_at(&["metadata", "creationTimestamp"]).unwrap_or_default();
            if found.as_ref().is_none_or(|(newest, _)| made > newest.as_str()) {
                found = Some((made.to_owned(), Str::from(entry.name())));
            }
        }
        Ok(found.map(|(_, name)| name))
    }
}
