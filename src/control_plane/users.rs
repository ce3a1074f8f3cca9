//! Kubeconfigs for users other than the administrator.

use std::time::Duration;

use manifests::STOPPED;
use pki::{EntryNames, User};

use super::{ControlPlane, ControlPlaneError};

/// How long certificates and tokens are valid, in seconds.
const LIFETIME: u32 = 365 * 24 * 3600;

impl ControlPlane {
    /// Returns a kubeconfig for a user in these groups, with a client certificate. The user has only the permissions
    /// that are bound to it or to its groups.
    ///
    /// # Errors
    /// The name or a group is empty, or the CA's key is unreadable.
    pub fn user_kubeconfig(&self, name: &str, groups: &[&str]) -> Result<String, ControlPlaneError> {
        let failed = |reason| ControlPlaneError::Credentials { user: name.to_owned(), reason };
        if name.is_empty() || groups.contains(&"") {
            return Err(failed("the name and the groups must not be empty".to_owned()));
        }
        let groups = groups.iter().map(|group| (*group).to_owned()).collect();
        let user = User { name: name.to_owned(), groups, lifetime: Duration::from_secs(LIFETIME.into()) };
        let (credentials, _) = user.issue(&self.endpoint.config.pki()).map_err(|error| failed(format!("{error:#}")))?;
        Ok(self.endpoint.cluster.kubeconfig(&EntryNames::local(name), &credentials))
    }

    /// Returns a kubeconfig with a service account's token and namespace, as its pods have them. The account and the
    /// namespace are created if they are missing, and the token ends with the account.
    ///
    /// # Errors
    /// The server refuses to create them or the token.
    pub async fn service_account_kubeconfig(&self, namespace: &str, name: &str) -> Result<String, ControlPlaneError> {
        let (client, account) = (self.endpoint.client.clone(), (namespace.to_owned(), name.to_owned()));
        let request =
            async move { client.token(&account.0, &account.1, LIFETIME.into()).await.map_err(|status| status.message) };
        let token = self.endpoint.runtime.spawn(request).await.unwrap_or_else(|_| Err(STOPPED.to_owned()));
        let user = format!("system:serviceaccount:{namespace}:{name}");
        match token {
            Ok(token) => Ok(self.endpoint.cluster.kubeconfig_with_token(&user, &token, namespace)),
            Err(reason) => Err(ControlPlaneError::Credentials { user, reason }),
        }
    }
}
