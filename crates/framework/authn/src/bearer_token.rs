//! The common interface of bearer token authenticators.

use std::{error::Error, fmt, sync::Arc};

use apimachinery::{Str, go_text::quote, meta::status::Status};
use async_trait::async_trait;
use auth::{User, undecided};

use crate::Refusal;

/// The identity that a token authenticates.
#[derive(Clone, Debug)]
pub struct TokenOwner {
    /// The user.
    pub user: Arc<User>,
    /// The requested audiences (or the server's own) that the token is valid for.
    pub audiences: Arc<[Str]>,
    /// Annotations and warnings about the token's use.
    pub notes: Option<Arc<TokenNotes>>,
    /// What the token's streams depend on. Without it, they stay open when the token is withdrawn.
    pub basis: Option<Arc<dyn TokenBasis>>,
    /// The earliest time at which the token may expire, in Unix seconds. Its watches end some time after that.
    pub expires: Option<i64>,
}

/// What a token stands on, such as an account or a line in a file. It does not include the token, and does not expire.
#[async_trait]
pub trait TokenBasis: fmt::Debug + Send + Sync {
    /// Returns whether it is known to be gone. It is asked often, so it should answer from memory while all is well.
    async fn is_gone(&self) -> bool;
}

/// The audit annotations and client warnings that using a token produces.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TokenNotes {
    /// Annotations for the audit log.
    pub annotations: Vec<(&'static str, Str)>,
    /// Warnings for the client.
    pub warnings: Vec<String>,
}

impl TokenNotes {
    /// Returns the notes, unless they are empty.
    pub fn if_any(self) -> Option<Arc<Self>> {
        (self != TokenNotes::default()).then(|| Arc::new(self))
    }
}

impl TokenOwner {
    /// Creates an owner without notes.
    pub fn new(user: Arc<User>, audiences: Arc<[Str]>) -> Self {
        TokenOwner { user, audiences, notes: None, basis: None, expires: None }
    }
}

/// The reason a token of a recognized type was rejected. Displays upstream's message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    /// The token is invalid for the given reason.
    #[error("{0}")]
    Invalid(String),
    /// The token is for other audiences.
    #[error("token audiences [{}] is invalid for the target audiences [{}]", quoted(.own), quoted(.asked))]
    Audiences {
        /// The token's audiences.
        own: Vec<Str>,
        /// The requested audiences, at least one of which must match.
        asked: Vec<Str>,
    },
    /// The token could not be verified because its authority is unreachable or timed out.
    #[error("{0}")]
    Unavailable(String),
    /// Several authenticators recognize the token type, and all reject it.
    #[error("{}", joined(.0))]
    Several(Vec<TokenError>),
    /// An error with attached notes.
    #[error("{0}")]
    Noted(Box<TokenError>, Arc<TokenNotes>),
}

impl TokenError {
    /// Creates the error for a token that depends on objects that cannot be read; see [`undecided`].
    pub fn undecided(why: impl fmt::Display) -> Self {
        TokenError::Unavailable(undecided::message(why))
    }

    fn retry_status(&self) -> Option<Status> {
        match self {
            TokenError::Unavailable(why) => undecided::status(why),
            TokenError::Noted(why, _) => why.retry_status(),
            TokenError::Several(several) => several.iter().find_map(TokenError::retry_status),
            TokenError::Invalid(_) | TokenError::Audiences { .. } => None,
        }
    }

    /// Attaches notes to the error.
    #[must_use]
    pub fn noted(self, notes: TokenNotes) -> Self {
        match notes.if_any() {
            Some(notes) => TokenError::Noted(Box::new(self), notes),
            None => self,
        }
    }

    fn note_into<'a>(&'a self, found: &mut Vec<&'a TokenNotes>) {
        match self {
            TokenError::Noted(why, notes) => {
                found.push(notes);
                why.note_into(found);
            }
            TokenError::Several(several) => several.iter().for_each(|one| one.note_into(found)),
            TokenError::Invalid(_) | TokenError::Audiences { .. } | TokenError::Unavailable(_) => {}
        }
    }
}

fn quoted(audiences: &[Str]) -> String {
    audiences.iter().map(|audience| quote(audience)).collect::<Vec<_>>().join(" ")
}

fn joined(errors: &[TokenError]) -> String {
    errors.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

/// An authenticator for one type of bearer token.
#[async_trait]
pub trait TokenAuthenticator: Send + Sync {
    /// Returns the token's owner, or `None` if the token type is not recognized. The token must be valid for one of
    /// `audiences`; `None` means this server.
    ///
    /// # Errors
    /// The token is of this kind, but is rejected.
    async fn authenticate(&self, token: &str, audiences: Option<&[Str]>) -> Result<Option<TokenOwner>, TokenError>;

    /// Explains a token that no authenticator has accepted for this server, if the cluster itself has issued it.
    #[doc(hidden)]
    async fn explain(&self, _token: &str) -> Option<Refusal> {
        None
    }
}

/// Returns the first explanation of a refused token.
pub(crate) async fn explain(authenticators: &[Arc<dyn TokenAuthenticator>], token: &str) -> Option<Refusal> {
    for authenticator in authenticators {
        if let Some(refusal) = authenticator.explain(token).await {
            return Some(refusal);
        }
    }
    None
}

/// Intersects the requested audiences with the server's `own`, returning all of the latter if none are requested.
/// Returns `None` if there is no overlap. A server without audiences skips the check.
pub(crate) fn audiences_of(own: &Arc<[Str]>, asked: Option<&[Str]>) -> Option<Arc<[Str]>> {
    let shared = match asked {
        None => own.clone(),
        Some(asked) => asked.iter().filter(|audience| own.contains(audience)).cloned().collect(),
    };
    (!shared.is_empty() || own.is_empty()).then_some(shared)
}

/// A server's token authenticators, tried in order. The first to accept a token wins.
#[derive(Default)]
pub struct TokenAuthenticators(pub Vec<Arc<dyn TokenAuthenticator>>);

/// The error for a token that no authenticator accepts. Displays upstream's message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UnknownToken {
    /// Errors from the authenticators that recognize the token type, in the order tried.
    pub objections: Vec<TokenError>,
}

impl UnknownToken {
    /// Returns the retryable error to respond with if the token's validity is [`undecided`].
    pub fn retry_status(&self) -> Option<Status> {
        self.objections.iter().find_map(TokenError::retry_status)
    }

    /// Returns the notes attached to the errors.
    pub fn notes(&self) -> Vec<&TokenNotes> {
        let mut found = Vec::new();
        self.objections.iter().for_each(|objection| objection.note_into(&mut found));
        found
    }
}

impl fmt::Display for UnknownToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut told = vec!["invalid bearer token".to_owned()];
        for objection in self.objections.iter().map(ToString::to_string) {
            if !told.contains(&objection) {
                told.push(objection);
            }
        }
        match told.as_slice() {
            [nothing_else] => f.write_str(nothing_else),
            several => write!(f, "[{}]", several.join(", ")),
        }
    }
}

impl Error for UnknownToken {}

impl TokenAuthenticators {
    /// Returns the token's owner.
    ///
    /// # Errors
    /// No authenticator accepts the token.
    pub async fn owner(&self, token: &str, audiences: Option<&[Str]>) -> Result<TokenOwner, UnknownToken> {
        let mut unknown = UnknownToken::default();
        for authenticator in &self.0 {
            match authenticator.authenticate(token, audiences).await {
                Ok(Some(owner)) => return Ok(owner),
                Ok(None) => {}
                Err(why) => unknown.objections.push(why),
            }
        }
        Err(unknown)
    }

    /// Explains a token that [`Self::owner`] has refused, if the cluster itself has issued it.
    #[doc(hidden)]
    pub async fn explain(&self, token: &str) -> Option<Refusal> {
        explain(&self.0, token).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bad_noted(notes: TokenNotes) -> TokenError {
        TokenError::Invalid("bad".to_owned()).noted(notes)
    }

    #[test]
    fn what_several_object_is_told_once() {
        let check = |objections: &[TokenError], expect: &str| {
            assert_eq!(UnknownToken { objections: objections.to_vec() }.to_string(), expect);
        };
        let (bad, gone) = (TokenError::Invalid("bad".to_owned()), TokenError::Unavailable("gone".to_owned()));
        check(&[], "invalid bearer token");
        check(&[TokenError::Invalid("invalid bearer token".to_owned())], "invalid bearer token");
        check(std::slice::from_ref(&bad), "[invalid bearer token, bad]");
        check(&[bad.clone(), bad.clone(), gone.clone()], "[invalid bearer token, bad, gone]");
        check(&[TokenError::Several(vec![bad, gone])], "[invalid bearer token, bad, gone]");
        let notes = TokenNotes { annotations: vec![("k", "v".into())], ..TokenNotes::default() };
        let noted = bad_noted(notes.clone());
        check(std::slice::from_ref(&noted), "[invalid bearer token, bad]");
        let several = UnknownToken { objections: vec![TokenError::Several(vec![noted])] };
        assert_eq!(several.notes(), [&notes]);
        assert_eq!(bad_noted(TokenNotes::default()), TokenError::Invalid("bad".to_owned()));
        let audiences = TokenError::Audiences { own: vec!["a".into(), "b".into()], asked: vec!["c".into()] };
        check(
            &[audiences],
            "[invalid bearer token, token audiences [\"a\" \"b\"] is invalid for the target audiences [\"c\"]]",
        );
    }
}
