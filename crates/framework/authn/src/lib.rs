//! Authenticators: client certificates, front-proxy headers, token files, OpenID Connect, webhooks and bootstrap tokens.
//!
//! [`jwt`] verifies signed tokens for both identity providers and service accounts.
//!
//! ```
//! use authn::{StaticTokens, TokenAuthenticator};
//!
//! # tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(async {
//! let tokens = StaticTokens::parse("tokens.csv", "secret,alice,1001,\"dev,qa\"", Default::default()).unwrap();
//! let alice = tokens.authenticate("secret", None).await.unwrap().expect("the file has the token");
//! assert_eq!(alice.user.name, "alice");
//! assert!(alice.user.in_group("qa") && alice.user.in_group("system:authenticated"));
//! assert!(tokens.authenticate("other", None).await.unwrap().is_none());
//! # });
//! ```

mod bearer_token;
pub mod bootstrap;
mod cache;
mod certificate;
pub mod config;
pub mod expressions;
pub mod jwt;
pub mod oidc;
mod refusal;
mod token_file;
pub mod webhook;
pub mod websocket;

pub use bearer_token::{
    TokenAuthenticator, TokenAuthenticators, TokenBasis, TokenError, TokenNotes, TokenOwner, UnknownToken,
};
pub use cache::{CacheMetrics, CachedTokens, NoRandomNumbers};
pub use certificate::{CertificateError, ClientCertificates, RequestHeader, RequestHeaderOptions};
pub use refusal::Refusal;
pub use token_file::{StaticTokens, TokenFileError};
