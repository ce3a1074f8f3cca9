//! Outbound requests to aggregated API servers, webhooks, kubelets, pods and services.
//!
//! `client` builds HTTPS clients on one `connector`, which reaches servers directly, through a `forward_proxy` (from
//! the `environment` or a kubeconfig) or through configured `egress` proxies; `grpc` dials for gRPC clients. `service`
//! asks the caller for Services, and `balancer` chooses among their endpoints. `spares` finishes abandoned dials, and `small_frames`
//! bounds the memory of unread HTTP/2 responses.
//! `webhook` sends a document and reads the response, with a deadline, a size limit and upstream's
//! error messages (`failure`); `get` fetches a document. `kubeconfig_webhook` is a webhook configured by a `kubeconfig`
//! file, `webhook_users` selects the `authenticator` for other webhooks, and `backoff` schedules retries. `redirect`
//! follows redirects, and `answer` decodes responses. `connector::expiry` reports when the servers' certificates expire.
//!
//! ```
//! use std::{cell::Cell, time::Duration};
//!
//! use outbound::Backoff;
//!
//! # tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap().block_on(async {
//! let backoff = Backoff { initial: Duration::from_millis(1), factor: 2.0, jitter: 0.0, attempts: 3 };
//! let asked = Cell::new(0);
//! let answer = backoff.retry(
//!     || async { asked.set(asked.get() + 1); if asked.get() < 3 { Err("busy") } else { Ok("done") } },
//!     |why| *why == "busy",
//! );
//! assert_eq!(answer.await, Ok("done"));
//! # });
//! ```

mod answer;
mod authenticator;
mod backoff;
mod balancer;
mod body;
mod certificates;
mod client;
mod client_span;
mod cluster_client;
mod connection;
mod connector;
pub mod egress;
mod environment;
mod exec_plugin;
mod failure;
mod forward_proxy;
mod get;
mod grpc;
mod hedge;
mod kubeconfig;
mod kubeconfig_webhook;
mod loopback;
mod metrics;
mod redirect;
mod reloading;
mod rotation;
mod service;
mod small_frames;
mod spares;
mod tcp;
mod tls;
mod unanswered;
mod wakeups;
mod webhook;
mod webhook_users;

pub use answer::{KnownKinds, Reply, ReviewKind, decode as decode_review, stated_kind};
pub use backoff::Backoff;
pub use balancer::{AddressSource, Balancer};
pub use body::{OutboundBody, full};
pub use certificates::{Asker, ServerCertificates};
pub use client::{
    HttpsClient, ResponseBody, SendError, SendErrorKind, client, client_noting, client_through, plain_client,
};
pub use client_span::ClientSpan;
pub use cluster_client::{ClusterClient, WatchLines};
pub use connector::expiry::expiry_notice_seconds;
pub use environment::read_environment;
pub use failure::{CallError, explanation, root_cause, transport};
pub use get::{Fetched, GetError, GetFailure, get};
pub use grpc::{etcd_dialer, grpc_dialer, grpc_tls_dialer};
pub use kubeconfig::{ContentSource, Credentials, Kubeconfig, KubeconfigError, KubeconfigFault, KubeconfigFiles};
pub use kubeconfig_webhook::KubeconfigWebhook;
pub use metrics::register_requests;
pub use reloading::{CaFile, ReloadingClient};
pub use service::{ServiceRef, Services};
pub use tls::{ClientError, Identity, Trust};
pub use unanswered::UnansweredGuard;
pub use wakeups::Wakeups;
pub use webhook::{Call, Webhook, WebhookHealth, WebhookTarget};
pub use webhook_users::WebhookUsers;
