//! Authorizers that read no API objects (ABAC, webhooks with CEL match conditions), and the reloadable chain of all authorizers.
//!
//! RBAC and the Node authorizer read built-in resources and are part of `kube-core`.
//!
//! ```
//! assert!(authz::Abac::parse("policy.jsonl", br#"{"user": "alice", "readonly": true}"#).is_ok());
//! let error = authz::Abac::parse("policy.jsonl", b"{}\n{").unwrap_err();
//! assert!(error.to_string().contains("policy.jsonl, line 2"));
//! ```

mod abac;
mod chain;
mod conditions;
pub mod config;
mod metrics;
mod review;
mod webhook;

pub use abac::{Abac, PolicyFault, PolicyFileError};
pub use chain::{Authorizers, AuthorizersError, ReloadableAuthorizer, StopAtError};
pub use conditions::Conditions;
pub use metrics::AuthorizerMetrics;
pub use review::ReviewVersion;
pub use webhook::{WebhookAuthorizer, WebhookSettings};
