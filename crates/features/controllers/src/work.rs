//! The entry point of each controller.

use std::{future::Future, pin::Pin, sync::Arc};

use kube_core::controllers::Controller;

use crate::{
    attributes_class_protection, bootstrap_tokens, certificates, context::ControllerContext, disruption, endpoints,
    garbage, legacy_tokens, migrations, namespace, ready::Ready, resource_quota, role_aggregation, root_ca,
    service_accounts, storage_versions, token_secrets, ttl_after_finished, volume_protection,
};

/// A controller's future, which runs until it is dropped or its caches stop.
pub type Work = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Returns the function that is called each time the controller takes over.
pub(crate) fn entry_point(id: Controller) -> fn(Arc<ControllerContext>, Ready) -> Work {
    match id {
        Controller::Namespace => |shared, ready| Box::pin(namespace::run(shared, ready)),
        Controller::ServiceAccount => |shared, ready| Box::pin(service_accounts::run(shared, ready)),
        Controller::ServiceAccountToken => {
            |shared, ready| Box::pin(root_ca::restart_on_change(shared, ready, token_secrets::run))
        }
        Controller::RootCaPublisher => {
            |shared, ready| Box::pin(root_ca::restart_on_change(shared, ready, root_ca::run))
        }
        Controller::GarbageCollector => |shared, ready| Box::pin(garbage::run(shared, ready)),
        Controller::ResourceQuota => |shared, ready| Box::pin(resource_quota::run(shared, ready)),
        Controller::Endpoints => |shared, ready| Box::pin(endpoints::run(shared, ready)),
        Controller::EndpointSlice => |shared, ready| Box::pin(endpoints::slices(shared, ready)),
        Controller::EndpointSliceMirroring => |shared, ready| Box::pin(endpoints::mirror(shared, ready)),
        Controller::Disruption => |shared, ready| Box::pin(disruption::run(shared, ready)),
        Controller::LegacyTokenCleaner => |shared, ready| Box::pin(legacy_tokens::run(shared, ready)),
        Controller::CsrApproving => |shared, ready| Box::pin(certificates::approve(shared, ready)),
        Controller::CsrSigning => |shared, ready| Box::pin(certificates::sign(shared, ready)),
        Controller::TrustBundlePublisher => {
            |shared, ready| Box::pin(root_ca::restart_on_change(shared, ready, certificates::publish))
        }
        Controller::CsrCleaner => |shared, ready| Box::pin(certificates::clean(shared, ready)),
        Controller::PodCertificateRequestCleaner => {
            |shared, ready| Box::pin(certificates::clean_pod_requests(shared, ready))
        }
        Controller::TokenCleaner => |shared, ready| Box::pin(bootstrap_tokens::run(shared, ready)),
        Controller::ClusterRoleAggregation => |shared, ready| Box::pin(role_aggregation::run(shared, ready)),
        Controller::ClaimProtection => |shared, ready| Box::pin(volume_protection::claims(shared, ready)),
        Controller::VolumeProtection => |shared, ready| Box::pin(volume_protection::volumes(shared, ready)),
        Controller::AttributesClassProtection => {
            |shared, ready| Box::pin(attributes_class_protection::run(shared, ready))
        }
        Controller::StorageVersionMigrator => |shared, ready| Box::pin(migrations::run(shared, ready)),
        Controller::StorageVersionCollector => |shared, ready| Box::pin(storage_versions::run(shared, ready)),
        Controller::TtlAfterFinished => |shared, ready| Box::pin(ttl_after_finished::run(shared, ready)),
    }
}
