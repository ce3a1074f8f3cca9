//! Authenticates service account tokens.

use std::{collections::HashSet, sync::Arc};

use apimachinery::{
    Str,
    meta::{Meta, Timestamp},
};
use async_trait::async_trait;
use auth::{ExpiringCache, User};
use authn::{Refusal, TokenAuthenticator, TokenError, TokenNotes, TokenOwner, jwt::Token};
use registry::Registry;

use super::{
    TokenSettings,
    claims::{Claims, OwnClaims, Reference},
    legacy::{self, Legacy},
    lookup::{Bound, BoundObjects, Kind, Lookup},
    notes::{Noted, Uses},
    refusal,
    verified::{CAPACITY, MAX_KEPT_TOKEN, Verified, fingerprint},
};

/// The authenticator for service account tokens.
pub struct Verifier {
    settings: TokenSettings,
    lookup: Lookup,
    verified: ExpiringCache<Arc<Verified>>,
    /// The registry in which use of secret-based tokens is recorded.
    secrets: Option<Arc<Registry>>,
    uses: Uses,
}

#[async_trait]
impl TokenAuthenticator for Verifier {
    async fn authenticate(&self, token: &str, audiences: Option<&[Str]>) -> Result<Option<TokenOwner>, TokenError> {
        if token.bytes().filter(|b| *b == b'.').count() != 2 {
            return Ok(None);
        }
        let now = Timestamp::now().seconds();
        let fingerprint = fingerprint(token);
        let mut notes = TokenNotes::default();
        let cached = self.verified.get(&fingerprint);
        let verified = match cached.filter(|cached| cached.key_generation == self.settings.keys.generation()) {
            Some(verified) => {
                verified.noted.signed(&mut notes, &self.uses);
                verified
            }
            None => {
                let Some(parsed) = Token::parse(token).filter(|parsed| self.is_ours(parsed)) else { return Ok(None) };
                let verified = self.verify(&parsed, &mut notes).await;
                let verified = Arc::new(verified.map_err(|why| why.noted(std::mem::take(&mut notes)))?);
                if token.len() <= MAX_KEPT_TOKEN {
                    self.verified.insert_without_ttl(&fingerprint, verified.clone());
                }
                verified
            }
        };
        match self.judge(&verified, token, audiences, now, &mut notes).await {
            Ok((audiences, bound)) => Ok(Some(TokenOwner {
                user: verified.user.clone(),
                audiences,
                notes: notes.if_any(),
                basis: Some(bound),
                expires: Some(verified.validity.expires).filter(|expires| *expires != i64::MAX),
            })),
            Err(why) => Err(why.noted(notes)),
        }
    }

    async fn explain(&self, token: &str) -> Option<Refusal> {
        refusal::explain(&Token::parse(token)?, &self.settings, &self.lookup)
    }
}

impl Verifier {
    /// Creates a verifier with these keys and audiences. `lookup` finds bound objects.
    pub fn new(settings: TokenSettings, lookup: Lookup) -> Self {
        Verifier { settings, lookup, verified: ExpiringCache::scaled(CAPACITY), secrets: None, uses: Uses::default() }
    }

    /// Enables token usage metrics. Only one verifier per registry may do so.
    #[must_use]
    pub(crate) fn counting_uses(self, metrics: &prometheus::Registry) -> Self {
        Verifier { uses: Uses::registered(metrics), ..self }
    }

    /// Enables recording token use on secrets.
    #[must_use]
    pub(crate) fn noting_uses(self, secrets: Arc<Registry>) -> Self {
        Verifier { secrets: Some(secrets), ..self }
    }

    /// Returns whether a token claims to be from one of our issuers.
    fn is_ours(&self, token: &Token<'_>) -> bool {
        let issuer = token.claims.str_at(&["iss"]).unwrap_or_default();
        issuer == legacy::ISSUER || self.settings.issuers.iter().any(|known| known == issuer)
    }

    /// Checks that a verified token is currently valid. Returns the requested audiences that it matches, and its objects.
    async fn judge(
        &self,
        verified: &Verified,
        token: &str,
        audiences: Option<&[Str]>,
        now: i64,
        notes: &mut TokenNotes,
    ) -> Result<(Arc<[Str]>, Arc<BoundObjects>), TokenError> {
        let audiences = self.shared_audiences(verified, audiences)?;
        verified.validity.check(now).map_err(|why| TokenError::Invalid(why.to_owned()))?;
        let legacy = verified.legacy.as_ref().filter(|_| self.settings.lookup);
        let secret = match legacy {
            Some(legacy) => {
                let secret = legacy.check_secret(&self.lookup, token).await?;
                Some((legacy, secret))
            }
            None => None,
        };
        for bound in &verified.bound.objects {
            self.lookup.check(bound, now).await?;
        }
        let mut bound = verified.bound.clone();
        if let Some((legacy, secret)) = secret {
            // The token does not name its Secret's UID.
            let objects = vec![legacy.account(&self.lookup), self.lookup.token_secret(Meta::of(&secret))];
            bound = Arc::new(self.lookup.objects(objects));
            let unmarked = legacy.check_mark(&secret, notes, &self.uses);
            if unmarked.is_ok() {
                legacy.note_use(&self.lookup, notes, &self.uses).await;
            }
            if let Some(secrets) = &self.secrets {
                legacy.mark_use(&secret, secrets).await;
            }
            unmarked.map_err(TokenError::Invalid)?;
        }
        verified.noted.good(now, notes, &self.uses);
        Ok((audiences, bound))
    }

    /// Checks the signature and reads the claims.
    async fn verify(&self, token: &Token<'_>, notes: &mut TokenNotes) -> Result<Verified, TokenError> {
        let key_generation = self.settings.keys.generation();
        self.settings.keys.check_signature(token).await?;
        if let Some(claim) = token.doubled.first() {
            let claim = claim.split('"').nth(1).unwrap_or_default();
            return Err(TokenError::Invalid(format!("json: duplicate key '{claim}' in object")));
        }
        let claims = Claims::of(&token.claims).map_err(TokenError::Invalid)?;
        let mut audiences = claims.audiences.clone();
        let noted = Noted {
            subject: claims.subject.clone(),
            for_nobody: audiences.is_empty(),
            stale_after: claims.own.warn_after,
        };
        noted.signed(notes, &self.uses);
        if audiences.is_empty() {
            audiences = self.settings.audiences.to_vec();
        }
        let own = self.settings.audiences.iter().filter(|own| audiences.contains(own)).cloned().collect();
        let verified = |user: User, bound, legacy| Verified {
            key_generation,
            user: Arc::new(user.authenticated()),
            audiences,
            own_audiences: own,
            validity: claims.validity,
            bound: Arc::new(self.lookup.objects(bound)),
            legacy,
            noted,
        };
        if claims.issuer == legacy::ISSUER {
            let legacy = Legacy::of(&token.claims, &claims.subject).map_err(TokenError::Invalid)?;
            // With --service-account-lookup=false, a legacy token needs only a valid signature.
            let account = self.settings.lookup.then(|| legacy.account(&self.lookup));
            return Ok(verified(legacy.user(), account.into_iter().collect(), Some(legacy)));
        }
        let (user, bound) = self.bound_token(&claims);
        Ok(verified(user, bound, None))
    }

    /// Returns a bound token's user and bound objects.
    fn bound_token(&self, claims: &Claims) -> (User, Vec<Bound>) {
        let OwnClaims { namespace, account, pod, node, secret, .. } = &claims.own;
        let bind = |kind, namespace: &str, to: &Reference| self.lookup.bound(kind, namespace, &to.name, &to.uid);
        let mut bound = vec![bind(Kind::Account, namespace, account)];
        let mut extra: Vec<(Str, Vec<Str>)> = Vec::new();
        let mut tell = |key: &'static str, value: &str| {
            if !value.is_empty() {
                let key = Str::from(format!("authentication.kubernetes.io/{key}"));
                extra.push((key, vec![Str::from(value)]));
            }
        };
        if !claims.id.is_empty() {
            tell("credential-id", &format!("JTI={}", claims.id));
        }
        if let Some(node) = node {
            tell("node-name", &node.name);
            tell("node-uid", &node.uid);
            // A pod's node is informational and need not exist: if it is deleted, so is the pod.
            if pod.is_none() {
                bound.push(bind(Kind::Node, "", node));
            }
        }
        if let Some(pod) = pod {
            tell("pod-name", &pod.name);
            tell("pod-uid", &pod.uid);
            bound.push(bind(Kind::Pod, namespace, pod));
        }
        if let Some(secret) = secret {
            bound.push(bind(Kind::Secret, namespace, secret));
        }
        (user(namespace, &account.name, &account.uid, extra), bound)
    }

    /// Returns the intersection of the requested audiences and the token's.
    ///
    /// # Errors
    /// The token matches none of the audiences.
    fn shared_audiences(&self, verified: &Verified, asked: Option<&[Str]>) -> Result<Arc<[Str]>, TokenError> {
        let shared = match asked {
            None => verified.own_audiences.clone(),
            Some(asked) => {
                let own: HashSet<&Str> = verified.audiences.iter().collect();
                asked.iter().filter(|a| own.contains(a)).cloned().collect()
            }
        };
        if shared.is_empty() && !self.settings.audiences.is_empty() {
            let asked = asked.unwrap_or(&self.settings.audiences).to_vec();
            return Err(TokenError::Audiences { own: verified.audiences.clone(), asked });
        }
        Ok(shared)
    }
}

/// Builds the user for a service account.
pub(super) fn user(namespace: &str, name: &str, uid: &str, extra: Vec<(Str, Vec<Str>)>) -> User {
    User {
        name: super::username(namespace, name).into(),
        uid: uid.into(),
        groups: vec!["system:serviceaccounts".into(), format!("system:serviceaccounts:{namespace}").into()],
        extra,
    }
}
