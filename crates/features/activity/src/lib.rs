//! `--record-activity`: what each client did, from which an operator's author learns of hot loops and excess grants.
//!
//! `hooks`, `questions` and `writes` fill the bounded tables of `log`, through extension points that a server without
//! the flag leaves empty. `implied` adds the permissions that no authorizer is asked for, and `grants` matches each with
//! the `policy` of its time. `report` is what a test reads.

mod changes;
mod findings;
mod grants;
mod hooks;
mod implied;
mod log;
mod loops;
mod names;
mod page;
mod permission;
mod policy;
mod questions;
mod report;
mod tally;
mod writes;

pub use log::ActivityLog;
pub use report::{ActivityFinding, ActivityReport, ClientActivity, Count, FindingKind, RewrittenObject, UnusedGrant};
