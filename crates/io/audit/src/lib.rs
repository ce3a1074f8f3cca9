//! Audit logging: which requests are recorded and at what level (`policy`), event contents (`event`), per-request
//! collection (`recorder`), and delivery (`backend`).
//!
//! An event is encoded once, when its stage is reached, and backends share the bytes. Backend queues are bounded by
//! event count and size, and undelivered events are counted.
//!
//! ```
//! use audit::Policy;
//!
//! let read = Policy::read(br#"{"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "rules": [{"level": "Metadata", "verb": []}]}"#).unwrap();
//! assert_eq!(read.warning.as_deref(), Some("strict decoding error: unknown field \"rules[0].verb\""));
//!
//! let wrong = Policy::read(br#"{"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "rules": []}"#).unwrap_err();
//! assert_eq!(wrong.to_string(), "loaded illegal policy with 0 rules");
//! ```

mod ack;
mod attribution;
mod auditor;
pub mod backend;
mod event;
mod latency;
mod level;
mod metrics;
pub mod policy;
mod recorder;

pub use ack::Ack;
pub use attribution::Party;
pub use auditor::Auditor;
pub use event::{Document, Event, Stage, User};
pub use latency::Layer;
pub use level::Level;
pub use metrics::Metrics;
pub use policy::{Attributes, Policy};
pub use recorder::{OFF, Recorder, Request};
