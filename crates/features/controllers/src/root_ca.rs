//! Maintains a ConfigMap in every namespace with the CA that pods use to verify this server.

use std::sync::Arc;

use apimachinery::{Value, object};

use crate::{context::ControllerContext, per_namespace, per_namespace::Wanted, ready::Ready};

/// The name of the ConfigMap.
pub(crate) const NAME: &str = "kube-root-ca.crt";
const DESCRIPTION: &str = "kubernetes.io/description";
const TEXT: &str = "Contains a CA bundle that can be used to verify the kube-apiserver when using internal endpoints such as \
                    the internal service IP or kubernetes.default.svc. No other usage is guaranteed across distributions of \
                    Kubernetes clusters.";

/// Publishes the root CA in every namespace.
pub(crate) async fn run(shared: Arc<ControllerContext>, ready: Ready) {
    let wanted = Wanted {
        queue: "root_ca_cert_publisher",
        plural: "configmaps",
        name: NAME,
        object: object! {
            "kind" => "ConfigMap", "apiVersion" => "v1",
            "metadata" => object! { "name" => NAME, "annotations" => object! { DESCRIPTION => TEXT } },
            "data" => object! { "ca.crt" => shared.root_ca.clone() },
        },
        mend,
    };
    per_namespace::run(shared, ready, wanted).await;
}

/// Runs a controller that publishes the root CA, and restarts it with each new one, so that it syncs all its objects.
pub(crate) async fn restart_on_change<F: Future<Output = ()>>(
    shared: Arc<ControllerContext>,
    ready: Ready,
    controller: fn(Arc<ControllerContext>, Ready) -> F,
) {
    let mut updates = shared.root_ca_updates.clone();
    loop {
        let root_ca = updates.borrow_and_update().clone();
        let current = Arc::new(ControllerContext { root_ca, ..ControllerContext::clone(&shared) });
        tokio::select! {
            () = controller(current, ready.clone()) => return,
            Ok(()) = updates.changed() => {}
        }
    }
}

/// Repairs the config map: the data must match exactly and the annotation must be non-empty.
fn mend(current: &Value, wanted: &Value) -> Option<Value> {
    let described = current.str_at(&["metadata", "annotations", DESCRIPTION]).is_some_and(|text| !text.is_empty());
    if described && current.get("data") == wanted.get("data") {
        return None;
    }
    let mut mended = current.clone();
    mended.set(&["data"], wanted.get("data").cloned().unwrap_or(Value::Null));
    mended.set(&["metadata", "annotations", DESCRIPTION], TEXT);
    Some(mended)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_changed_is_mended_and_other_metadata_stays() {
        let map = |data: &str, annotations: Value| {
            object! {
                "metadata" => object! { "name" => NAME, "annotations" => annotations },
                "data" => object! { "ca.crt" => data },
            }
        };
        let wanted = map("CA", object! { DESCRIPTION => TEXT });
        assert_eq!(mend(&wanted, &wanted), None);
        assert_eq!(mend(&map("CA", object! { DESCRIPTION => "mine", "a" => "b" }), &wanted), None);
        let mended = mend(&map("other", object! { "a" => "b" }), &wanted).expect("it is not as it should be");
        assert_eq!(mended, map("CA", object! { "a" => "b", DESCRIPTION => TEXT }));
        assert_eq!(mend(&map("CA", object! { "a" => "b" }), &wanted), Some(mended));
    }
}
