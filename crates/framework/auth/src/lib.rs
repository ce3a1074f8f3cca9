//! Users, the [`Authorizer`] interface, and code shared by the `authn` and `authz` crates.
//!
//! The registry depends only on this crate of the three, so changing an authenticator or authorizer does not rebuild
//! it.
//!
//! ```
//! assert_eq!(auth::service_account_of_name("system:serviceaccount:team:builder"), Some(("team", "builder")));
//! assert!(auth::User::anonymous().in_group("system:unauthenticated"));
//! ```

mod authorizer;
mod cache;
pub mod evaluate;
mod forbidden;
mod header;
pub mod reload;
pub mod single_flight;
pub mod undecided;
mod user;

pub use authorizer::{
    Attributes, Authorizer, Decision, Mode, NonResourceRule, ResourceRule, SystemMasters, UserRules, Verdict, aggregate,
};
pub use cache::ExpiringCache;
pub use forbidden::{authorize_info, decide, refusal_of};
pub use header::header_text;
pub use user::{User, node_of_name, service_account_of_name};
