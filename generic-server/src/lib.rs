//! The HTTP side that the three servers share: transport, request pipeline, handlers, discovery, OpenAPI and tasks.
//!
//! ```
//! use generic_server::negotiate::{Form, Offer, negotiate};
//!
//! let accept = "application/json;as=Table;g=meta.k8s.io;v=v1,application/json";
//! let accepted = negotiate(Some(accept), None, None, &Offer::OBJECTS).unwrap();
//! assert_eq!(accepted.form, Form::Table { beta: false });
//! assert!(negotiate(Some("text/html"), None, None, &Offer::OBJECTS).is_none());
//! ```

mod activity;
mod body;
pub mod custom;
pub mod discovery;
pub mod endpoint;
pub mod flow_control;
pub mod handlers;
pub mod health;
mod memory;
pub mod metrics;
pub mod negotiate;
pub mod offload;
pub mod openapi;
pub mod pages;
pub mod pipeline;
pub mod proxy;
mod recorded;
pub mod request;
pub mod response;
pub mod server;
pub mod table;
pub mod tasks;
#[cfg(test)]
#[path = "../crates/registry/tests/rows/mod.rs"]
mod testing;
pub mod transport;
mod unauthenticated;

pub use audit;
pub use body::{Body, BodyError, Piece, PieceWriter};
