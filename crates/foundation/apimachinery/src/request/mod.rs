//! Parses API requests: the query, the verb and the attributes in the path.
//!
//! `resolve` reads a method and a path as upstream's RequestInfo resolver does. Routing, authorization, flow control, metrics
//! and audit share the result.

mod info;
mod query;
mod resolve;
mod verbs;

pub use info::{RequestInfo, Route};
pub use query::{Query, strict_percent_decode};
pub use resolve::{field_terms, label_requirements, resolve, resource_info};
pub use verbs::{Verb, Verbs};
