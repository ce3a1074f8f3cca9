//! A program's own access to the objects of its resources.

use std::sync::{Arc, OnceLock, Weak};

use apimachinery::{Value, meta::status::Status};
use registry::{Registry, Written};

use super::codec::{Codecs, Object};

/// Reads and writes a resource's objects from the server's own functions and tasks. Get one from
/// [`Resource::handle`](super::Resource::handle), and clone it into them.
///
/// It acts as the server: nothing is authorized or audited, but writes are defaulted, validated and admitted. They
/// always take effect, so they do not belong in validation or admission, which also run for dry runs. Calls fail with 503
/// unless the server is running. The namespace of a cluster-scoped object is empty.
pub struct Handle<T>(Arc<OnceLock<Binding<T>>>);

type Binding<T> = (Weak<Registry>, Arc<Codecs<T>>);

impl<T> Clone for Handle<T> {
    fn clone(&self) -> Self {
        Handle(self.0.clone())
    }
}

impl<T> Handle<T> {
    pub(super) fn unbound() -> Self {
        Handle(Arc::default())
    }

    /// Connects the handle. It must not keep the registry alive, whose functions may hold it.
    pub(super) fn bind(&self, registry: &Arc<Registry>, codecs: &Arc<Codecs<T>>) {
        self.0.get_or_init(|| (Arc::downgrade(registry), codecs.clone()));
    }

    fn parts(&self) -> Result<(Arc<Registry>, &Codecs<T>), Status> {
        let parts = self.0.get().and_then(|(registry, codecs)| Some((registry.upgrade()?, &**codecs)));
        parts.ok_or_else(|| Status::service_unavailable("the server of this resource is not running"))
    }
}

impl<T: Object> Handle<T> {
    /// Returns an object's latest state.
    ///
    /// # Errors
    /// 404 if it does not exist.
    pub async fn get(&self, namespace: &str, name: &str) -> Result<T, Status> {
        let (registry, codecs) = self.parts()?;
        codecs.read(&registry.get_value(namespace, name).await?)
    }

    /// Returns the latest state of the objects in a namespace, or of all if it is empty.
    ///
    /// # Errors
    /// The store is unavailable, or an object cannot be read.
    pub async fn list(&self, namespace: &str) -> Result<Vec<T>, Status> {
        let (registry, codecs) = self.parts()?;
        let mut objects = Vec::new();
        registry.for_each(namespace, &mut |object| codecs.read(&object).map(|object| objects.push(object))).await?;
        Ok(objects)
    }

    /// Creates an object under a name, and returns it.
    ///
    /// # Errors
    /// 409 if the name is taken, or the refusal of validation or admission.
    pub async fn create(&self, namespace: &str, name: &str, object: T) -> Result<T, Status> {
        let (registry, codecs) = self.parts()?;
        let mut object = codecs.0[0].write(object)?;
        object.set(&["metadata", "name"], name);
        object.set(&["metadata", "namespace"], namespace);
        read(&registry, codecs, &registry.create_as_server(object).await?)
    }

    /// Changes an object, and returns it. `change` runs again if another write came first.
    ///
    /// # Errors
    /// 404 if the object does not exist, or the refusal of `change`, validation or admission.
    pub async fn update(
        &self,
        namespace: &str,
        name: &str,
        change: impl Fn(&mut T) -> Result<(), Status> + Send + Sync,
    ) -> Result<T, Status> {
        self.edit((namespace, name, ""), &change).await
    }

    /// Like [`Self::update`], through the status subresource.
    ///
    /// # Errors
    /// See [`Self::update`].
    pub async fn update_status(
        &self,
        namespace: &str,
        name: &str,
        change: impl Fn(&mut T) -> Result<(), Status> + Send + Sync,
    ) -> Result<T, Status> {
        self.edit((namespace, name, "status"), &change).await
    }

    /// Deletes an object, or marks it if it has finalizers.
    ///
    /// # Errors
    /// 404 if it does not exist, or the refusal of admission.
    pub async fn delete(&self, namespace: &str, name: &str) -> Result<(), Status> {
        self.parts()?.0.delete_as_server(namespace, name).await.map(drop)
    }

    async fn edit(
        &self,
        place: registry::Place<'_>,
        change: &(dyn Fn(&mut T) -> Result<(), Status> + Send + Sync),
    ) -> Result<T, Status> {
        let (registry, codecs) = self.parts()?;
        let change = |current: &Value| {
            let mut object = codecs.read(current)?;
            change(&mut object)?;
            codecs.0[0].rewrite(object, current)
        };
        read(&registry, codecs, &edit(&registry, place, &change).await?)
    }
}

fn read<T>(registry: &Registry, codecs: &Codecs<T>, written: &Written) -> Result<T, Status> {
    codecs.read(&registry.decode(&written.bytes)?)
}

async fn edit(
    registry: &Arc<Registry>,
    (namespace, name, subresource): registry::Place<'_>,
    change: &(dyn Fn(&Value) -> Result<Value, Status> + Send + Sync),
) -> Result<Written, Status> {
    registry.edit(namespace, name, subresource, change).await
}
