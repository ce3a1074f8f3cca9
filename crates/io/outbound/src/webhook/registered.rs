//! Creates the webhooks that API objects register, which may be behind a Service.

use std::sync::Arc;

use apimachinery::{Value, object};
use reload::Watched;

use super::{Access, Webhook, WebhookTarget};
use crate::{
    certificates::{Asker, ServerCertificates},
    egress::Network,
    service::Services,
    webhook_users::WebhookUsers,
};

impl Webhook {
    /// Creates a webhook. `bundle` holds the CAs for its certificate.
    pub fn new(target: WebhookTarget, bundle: Vec<u8>, services: Arc<dyn Services>) -> Self {
        let (network, server_name) = match &target {
            WebhookTarget::Service { service, .. } => (Network::Cluster, Some(service.server_name())),
            WebhookTarget::Url(_) => (Network::ControlPlane, None),
        };
        let access = Access {
            bundle: Watched::fixed(bundle),
            insecure: false,
            server_name,
            dial: services.egress().to(network).cloned(),
            proxy: None,
            allows_http2: target.is_on_localhost(),
            accepts_gzip: true,
        };
        let mut webhook = Webhook::with_access(target, access);
        if let WebhookTarget::Service { service, .. } = &webhook.target {
            webhook.balancer = Some(services.clone().balancer(service.clone()));
            webhook.certificates = ServerCertificates::of_service(Asker::Webhooks, services.clone(), service.clone());
        }
        Webhook { is_traced: true, services: Some(services), ..webhook }
    }

    /// Creates a webhook from the `clientConfig` of a webhook configuration or custom resource definition.
    pub fn of_config(config: &Value, services: Arc<dyn Services>) -> Self {
        let bundle =
            apimachinery::codec::base64::decode(config.str_at(&["caBundle"]).unwrap_or_default()).unwrap_or_default();
        Webhook::new(WebhookTarget::of(config), bundle, services)
    }

    /// Creates a webhook from its configuration, authenticating as the user that matches its host.
    pub fn of_config_as(config: &Value, services: Arc<dyn Services>, users: Option<&WebhookUsers>) -> Self {
        let webhook = Webhook::of_config(config, services);
        let user = users.and_then(|users| {
            let (host, port) = webhook.target.host()?;
            users.of(&host, port)
        });
        let Some(user) = user else { return webhook };
        let mut cluster = object! { "server" => webhook.origin.as_str() };
        if let Some(name) = &webhook.access.server_name {
            cluster.set(&["tls-server-name"], name.as_str());
        }
        webhook.authenticated(user.clone(), cluster)
    }
}
