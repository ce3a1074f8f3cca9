//! Builds and verifies chains from a certificate to a trusted root.

use std::collections::HashMap;

use apimachinery::go_text::quote;
use rustls_pki_types::CertificateDer;

use super::{
    Certificate, X509Error, compromised,
    pem::{self, Bundle, Pem, PemError},
    signature,
};

/// Maximum number of signature checks per certificate, since its sender chooses the intermediates.
const MAX_SIGNATURES: u32 = 100;

/// The purpose for which a certificate is presented.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose<'a> {
    /// Client authentication.
    Client,
    /// Server authentication for this name.
    Server(&'a str),
}

/// An error loading trusted certificates from a file.
#[derive(Debug, thiserror::Error)]
pub enum RootsError {
    /// The input is not valid PEM.
    #[error("{}", pem::explain(.0))]
    Pem(rustls_pki_types::pem::Error),
    /// A certificate cannot be parsed.
    #[error(transparent)]
    Certificate(#[from] X509Error),
    /// The input contains no certificate.
    #[error("no certificate in it")]
    NoCertificate,
}

impl RootsError {
    /// Converts the error of a file in which certificates were sought.
    pub(crate) fn of(error: PemError, file: &Pem) -> Self {
        match error {
            PemError::Certificate { why, .. } => RootsError::Certificate(why),
            _ if file.skipped().next().is_none() => RootsError::NoCertificate,
            other => RootsError::Pem(other.into_rustls()),
        }
    }
}

/// An error loading trusted certificates from a bundle. Messages match those of Go clients.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BundleError {
    /// No certificate can be parsed. Holds the first error.
    #[error("unable to load root certificates: failed to parse certificate: {0}")]
    Certificate(X509Error),
    /// The bundle contains no certificate.
    #[error("unable to load root certificates: unable to parse bytes as PEM block")]
    NoCertificate,
}

/// Trusted certificates, indexed by subject.
#[derive(Debug, Default)]
pub struct Roots {
    all: Vec<Certificate>,
    by_subject: HashMap<Vec<u8>, Vec<usize>>,
}

/// The state of one chain search.
struct Search<'a> {
    roots: &'a Roots,
    intermediates: &'a [Certificate],
    purpose: Purpose<'a>,
    now: i64,
    signatures: u32,
    /// The earliest expiry in the chain that was found.
    until: i64,
    /// Why a complete chain was rejected, if one was.
    refused: Option<X509Error>,
}

/// Why no chain was found.
enum Dead {
    /// A dead end.
    End(X509Error),
    /// The search exceeded its limit.
    Limit,
}

impl Roots {
    /// Parses roots from PEM. Every certificate must parse.
    ///
    /// # Errors
    /// The input is invalid or contains no certificates.
    pub fn from_pem(pem: &[u8]) -> Result<Self, RootsError> {
        let mut pem = Pem::parse(pem);
        pem.authorities(Bundle::Clients).map(Self::of_found).map_err(|error| RootsError::of(error, &pem))
    }

    /// Parses a CA bundle from a user's object, skipping malformed entries.
    ///
    /// # Errors
    /// The bundle contains no parsable certificate.
    pub fn from_bundle(pem: &[u8]) -> Result<Self, BundleError> {
        Pem::parse(pem).authorities(Bundle::Servers).map(Self::of_found).map_err(|error| match error {
            PemError::Certificate { why, .. } => BundleError::Certificate(why),
            _ => BundleError::NoCertificate,
        })
    }

    /// Parses roots from DER certificates, skipping malformed ones.
    pub fn from_der(ders: &[CertificateDer<'_>]) -> Self {
        Self::new(ders.iter().filter_map(|der| Certificate::parse(der).ok()).collect())
    }

    /// Returns the encoded subjects of the roots, in order.
    pub fn subjects(&self) -> impl Iterator<Item = &[u8]> {
        self.all.iter().map(Certificate::raw_subject)
    }

    /// Trusts the result of [`Pem::authorities`].
    pub(crate) fn of_found(found: Vec<(CertificateDer<'_>, Certificate)>) -> Self {
        Self::new(found.into_iter().map(|(_, certificate)| certificate).collect())
    }

    fn new(all: Vec<Certificate>) -> Self {
        let mut by_subject: HashMap<Vec<u8>, Vec<usize>> = HashMap::new();
        for (at, certificate) in all.iter().enumerate() {
            by_subject.entry(certificate.raw_subject.clone()).or_default().push(at);
        }
        Roots { all, by_subject }
    }

    /// Verifies that `leaf` is trusted for a purpose at a time (in Unix seconds): it is one of the roots, or chains to
    /// one through `intermediates`. Returns the time until which that holds.
    ///
    /// # Errors
    /// Reports why the certificate is not trusted.
    pub fn verify(
        &self,
        leaf: &Certificate,
        intermediates: &[Certificate],
        purpose: Purpose<'_>,
        now: i64,
    ) -> Result<i64, X509Error> {
        compromised::check(leaf)?;
        is_valid(leaf, &[], false, now)?;
        if let Purpose::Server(host) = purpose {
            leaf.verify_host(host)?;
        }
        let mut search = Search { roots: self, intermediates, purpose, now, signatures: 0, until: 0, refused: None };
        if self.issuers(&leaf.raw_subject).any(|root| root.der == leaf.der) {
            return if search.accept(&[leaf]) { Ok(search.until) } else { Err(search.refusal()) };
        }
        match search.find(&[leaf]) {
            Ok(true) => Ok(search.until),
            Ok(false) => Err(search.refusal()),
            Err(_) if search.refused.is_some() => Err(search.refusal()),
            Err(Dead::End(why)) => Err(why),
            Err(Dead::Limit) => {
                Err(X509Error::new("signature check attempts limit reached while verifying certificate chain"))
            }
        }
    }

    /// Returns whether a root has signed the first certificate, directly or through the following ones in their order.
    /// This only tells where it comes from. Unlike [`Self::verify`], it ignores times, usages and constraints.
    pub fn is_origin_of(&self, chain: &[Certificate]) -> bool {
        // As deep as real chains are. A stranger's may be far longer.
        const DEPTH: usize = 5;
        for (index, child) in chain.iter().enumerate().take(DEPTH) {
            let has_signed = |parent: &Certificate| may_have_signed(parent, child).is_ok();
            if self.issuers(&child.raw_issuer).any(|root| root.der == child.der || has_signed(root)) {
                return true;
            }
            if !chain.get(index + 1).is_some_and(has_signed) {
                break;
            }
        }
        false
    }

    pub(super) fn issuers(&self, subject: &[u8]) -> impl Iterator<Item = &Certificate> {
        self.by_subject.get(subject).into_iter().flatten().map(|at| &self.all[*at])
    }
}

impl<'a> Search<'a> {
    /// Searches for an acceptable chain. Returns false if chains exist but none is acceptable.
    fn find(&mut self, chain: &[&'a Certificate]) -> Result<bool, Dead> {
        let Some(child) = chain.last().copied() else { return Ok(false) };
        let (roots, intermediates) = (self.roots, self.intermediates);
        let mut candidates: Vec<(&Certificate, bool)> =
            by_key(child, roots.issuers(&child.raw_issuer)).into_iter().map(|root| (root, true)).collect();
        let others = intermediates.iter().filter(|certificate| certificate.raw_subject == child.raw_issuer);
        candidates.extend(by_key(child, others).into_iter().map(|other| (other, false)));
        let (mut hint, mut last, mut any) = (None, None, false);
        for (candidate, is_root) in candidates {
            self.signatures += 1;
            if self.signatures > MAX_SIGNATURES {
                return Err(Dead::Limit);
            }
            if chain.iter().any(|seen| is_same(seen, candidate)) {
                continue;
            }
            if let Err(why) = may_have_signed(candidate, child) {
                hint.get_or_insert((why, candidate));
                continue;
            }
            if let Err(why) = is_valid(candidate, chain, !is_root, self.now) {
                last = Some(why.clone());
                hint.get_or_insert((why, candidate));
                continue;
            }
            last = None;
            let longer = [chain, &[candidate]].concat();
            if is_root {
                any = true;
                if self.accept(&longer) {
                    return Ok(true);
                }
                continue;
            }
            match self.find(&longer) {
                Ok(true) => return Ok(true),
                Ok(false) => any = true,
                Err(Dead::Limit) => return Err(Dead::Limit),
                Err(Dead::End(why)) => last = Some(why),
            }
        }
        if any {
            return Ok(false);
        }
        Err(Dead::End(last.unwrap_or_else(|| unknown_authority(hint))))
    }

    /// Returns whether a chain ending in a root is valid for the purpose and for all its names.
    fn accept(&mut self, chain: &[&Certificate]) -> bool {
        if !chain.iter().all(|certificate| is_for(certificate, self.purpose)) {
            self.refused.get_or_insert_with(|| X509Error::new("certificate specifies an incompatible key usage"));
            return false;
        }
        for (at, certificate) in chain.iter().enumerate() {
            let Some(names) = &certificate.extensions.names else { continue };
            for constraints in chain[at + 1..].iter().filter_map(|above| above.extensions.constraints.as_ref()) {
                if let Err(why) = constraints.check(names) {
                    self.refused = Some(why);
                    return false;
                }
            }
        }
        self.until = chain.iter().map(|certificate| certificate.not_after).min().unwrap_or_default();
        true
    }

    fn refusal(&self) -> X509Error {
        self.refused.clone().unwrap_or_else(|| X509Error::new("no valid chains built"))
    }
}

/// Sorts candidates so that those matching the child's authority key ID come first.
fn by_key<'a>(child: &Certificate, candidates: impl Iterator<Item = &'a Certificate>) -> Vec<&'a Certificate> {
    let mut candidates: Vec<_> = candidates.collect();
    candidates.sort_by_key(|candidate| {
        let (own, asked) = (&candidate.extensions.subject_key_id, &child.extensions.authority_key_id);
        if own == asked { 0 } else { 1 + i32::from(!own.is_empty() && !asked.is_empty()) }
    });
    candidates
}

fn is_same(one: &Certificate, other: &Certificate) -> bool {
    one.raw_subject == other.raw_subject
        && one.raw_key == other.raw_key
        && one.extensions.raw_names == other.extensions.raw_names
}

/// Checks that `parent` may sign certificates and has signed `child`.
fn may_have_signed(parent: &Certificate, child: &Certificate) -> Result<(), X509Error> {
    compromised::check(parent)?;
    let basic = parent.extensions.basic_constraints;
    let is_authority = basic.map_or(parent.version < 3, |basic| basic.is_authority);
    if !is_authority || parent.extensions.may_sign == Some(false) {
        return Err(X509Error::new("invalid signature: parent certificate cannot sign this kind of certificate"));
    }
    signature::check(child.algorithm, &parent.key, &child.signed, &child.signature)
}

/// Checks the validity of a single certificate that would extend a chain.
fn is_valid(
    certificate: &Certificate,
    chain: &[&Certificate],
    is_intermediate: bool,
    now: i64,
) -> Result<(), X509Error> {
    if certificate.extensions.unhandled_critical {
        return Err(X509Error::new("unhandled critical extension"));
    }
    let expired = |relation: &str, bound: i64| {
        let (now, bound) = (time(now), time(bound));
        let why = format!("certificate has expired or is not yet valid: current time {now} is {relation} {bound}");
        Err(X509Error::new(why))
    };
    if now < certificate.not_before {
        return expired("before", certificate.not_before);
    }
    if now > certificate.not_after {
        return expired("after", certificate.not_after);
    }
    let basic = certificate.extensions.basic_constraints;
    if is_intermediate && !basic.is_some_and(|basic| basic.is_authority) {
        return Err(X509Error::new("certificate is not authorized to sign other certificates"));
    }
    let below = chain.len().saturating_sub(1);
    if basic.and_then(|basic| basic.max_path).is_some_and(|most| below > most as usize) {
        return Err(X509Error::new("too many intermediates for path length constraint"));
    }
    Ok(())
}

fn time(seconds: i64) -> String {
    apimachinery::meta::Timestamp::new(seconds, 0).text(apimachinery::meta::TimeForm::Seconds)
}

fn is_for(certificate: &Certificate, purpose: Purpose<'_>) -> bool {
    certificate.extensions.usages.is_none_or(|usages| {
        usages.any
            || match purpose {
                Purpose::Client => usages.client,
                Purpose::Server(_) => usages.server,
            }
    })
}

fn unknown_authority(hint: Option<(X509Error, &Certificate)>) -> X509Error {
    let Some((why, candidate)) = hint else { return X509Error::new("certificate signed by unknown authority") };
    let subject = &candidate.subject;
    let name = Some(subject.common_name.clone()).filter(|name| !name.is_empty());
    let name = name
        .or_else(|| subject.organizations.first().cloned())
        .unwrap_or_else(|| format!("serial:{}", candidate.serial));
    X509Error::new(format!(
        "certificate signed by unknown authority (possibly because of {} while trying to verify candidate authority \
         certificate {})",
        quote(&why.to_string()),
        quote(&name)
    ))
}
