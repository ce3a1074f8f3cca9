//! `kube-apiserver status`: what is wrong with a running server, who keeps it busy, and what it stores.
//!
//! The server's `page` runs the `checks`, which read its recent failures, watch caches, metrics and health checks, and
//! responds with a `report` as JSON. The command turns that into text or HTML with `render`.

mod checks;
mod leftovers;
mod page;
mod redact;
mod render;
mod report;
mod units;

pub use leftovers::Leftover;
pub use page::{PATH, Server, Sources, WINDOW_SECONDS};
pub use render::{to_html, to_json, to_text};
pub use report::{KubernetesVersion, Problem, Report};
