//! `--record-activity`: what each client did, from which an operator's author learns of hot loops and excess grants.
//!
//! `hooks` fills the bounded tables of `log`, through extension points that a server without the flag leaves empty.
//! `report` is what a test reads, with the comparison of roles and requests from `grants`.

mod changes;
mod grants;
mod hooks;
mod log;
mod page;
mod report;

pub use log::ActivityLog;
pub use report::{ActivityReport, ClientActivity, Count, RewrittenObject, UnusedGrant};
