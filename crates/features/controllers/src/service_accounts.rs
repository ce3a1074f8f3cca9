//! Ensures that every namespace has the `default` service account, which pods use unless they specify another.

use std::sync::Arc;

use apimachinery::object;

use crate::{context::ControllerContext, per_namespace, per_namespace::Wanted, ready::Ready};

/// The name of the service account.
pub(crate) const NAME: &str = "default";

/// Creates the default service account where it is missing.
pub(crate) async fn run(shared: Arc<ControllerContext>, ready: Ready) {
    let wanted = Wanted {
        queue: "serviceaccount",
        plural: "serviceaccounts",
        name: NAME,
        object: object! {
            "kind" => "ServiceAccount", "apiVersion" => "v1", "metadata" => object! { "name" => NAME },
        },
        mend: |_, _| None,
    };
    per_namespace::run(shared, ready, wanted).await;
}
