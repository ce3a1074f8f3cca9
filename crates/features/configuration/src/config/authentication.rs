//! Configuration of authentication: certificates, tokens, headers of trusted proxies.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use apimachinery::{Str, go_text::quote, meta::go_url::GoUrl};
use authn::webhook;
use authz::config::AuthorizerType;
use flags::Parsed;
use generic_server::pipeline::Anonymous;
use outbound::KubeconfigWebhook;
use pki::RequestHeader;
use registry::features::{FeatureGate, GateState};
use x509::{Certificate, pem::Pem};

use super::{Authorization, Findings, IdentityProviders, path, values};

const HOUR: Duration = Duration::from_secs(3600);

/// Authentication settings.
#[derive(Clone, Debug)]
pub struct Authentication {
    /// `--anonymous-auth` (off if authorization allows everything), or the configuration file's setting.
    pub anonymous: Anonymous,
    /// `--oidc-*`, or `--authentication-config`.
    pub identity_providers: IdentityProviders,
    /// `--oidc-ca-file`, which is reloaded.
    pub oidc_ca_file: Option<PathBuf>,
    /// `--enable-bootstrap-token-auth`.
    pub bootstrap_tokens: bool,
    /// `--authentication-token-webhook-*`.
    pub token_webhook: Option<TokenWebhook>,
    /// `--client-ca-file`; `None` uses the server's own CA.
    pub client_ca: Option<PathBuf>,
    /// `--token-auth-file`.
    pub token_file: Option<PathBuf>,
    /// The `--requestheader-*` flags.
    pub request_header: RequestHeader,
    /// Service account tokens.
    pub service_accounts: ServiceAccounts,
}

/// Settings for a webhook that authenticates bearer tokens.
#[derive(Clone, Debug)]
pub struct TokenWebhook {
    /// The kubeconfig.
    pub file: PathBuf,
    /// The TokenReview version.
    pub version: &'static str,
    /// How long responses are cached; zero disables caching.
    pub cache_ttl: Duration,
}

/// Service account token settings.
#[derive(Clone, Debug)]
pub struct ServiceAccounts {
    /// `--service-account-issuer`; the first is used for signing. Never empty.
    pub issuers: Vec<String>,
    /// `--api-audiences`; defaults to the issuers.
    pub audiences: Vec<String>,
    /// `--service-account-key-file`; if empty, the signing key's public key is used.
    pub keys: Vec<PathBuf>,
    /// `--service-account-signing-key-file`; `None` uses the server's own key.
    pub signing_key: Option<PathBuf>,
    /// `--service-account-signing-endpoint`: the socket of an external signer that holds the keys; empty when unset.
    pub signing_endpoint: String,
    /// `--service-account-lookup`.
    pub lookup: bool,
    /// `--service-account-extend-token-expiration`.
    pub extend_expiration: bool,
    /// `--service-account-max-token-expiration`; `None` means no limit.
    pub max_expiration: Option<Duration>,
    /// `--service-account-jwks-uri`, empty when unset.
    pub jwks_uri: String,
}

impl Authentication {
    pub(super) fn from_flags(
        flags: &Parsed,
        authorization: &Authorization,
        features: &GateState,
        findings: &mut Findings,
    ) -> Self {
        let mut anonymous = flags.bool("anonymous-auth");
        if anonymous && authorization.file.is_none() && authorization.has(AuthorizerType::AlwaysAllow) {
            // As upstream, allowing everything must not extend to unauthenticated clients.
            anonymous = false;
            if flags.is_given("anonymous-auth") {
                findings.warn(
                    "--anonymous-auth is ignored with the AlwaysAllow authorizer; set --authorization-mode=Node,RBAC",
                );
            }
        }
        let identity_providers = IdentityProviders::from_flags(flags, features, findings);
        check_uid_headers(flags, features, findings);
        let by_flag = if anonymous { Anonymous::Everywhere } else { Anonymous::Refused };
        Self {
            anonymous: identity_providers.anonymous().unwrap_or(by_flag),
            identity_providers,
            oidc_ca_file: path(flags, "oidc-ca-file"),
            bootstrap_tokens: flags.bool("enable-bootstrap-token-auth"),
            token_webhook: token_webhook(flags, findings),
            client_ca: findings.file(flags, "client-ca-file"),
            token_file: findings.file(flags, "token-auth-file"),
            request_header: request_header(flags, findings),
            service_accounts: service_accounts(flags, features, findings),
        }
    }
}

fn token_webhook(flags: &Parsed, findings: &mut Findings) -> Option<TokenWebhook> {
    let flag = "authentication-token-webhook-config-file";
    let file = PathBuf::from(Some(flags.text(flag)).filter(|text| !text.is_empty())?);
    let read = KubeconfigWebhook::validate(&file).map_err(|why| format!("--{flag}: {why}"));
    let version = webhook::check_version(&flags.text("authentication-token-webhook-version"));
    let version = version.map_err(|why| why.to_string());
    let cache_ttl = values::token_cache_ttl(flags);
    match read.and(version) {
        Ok(version) => Some(TokenWebhook { file, version, cache_ttl }),
        Err(why) => {
            findings.error(why);
            None
        }
    }
}

/// Checks that the feature gate is enabled if UID headers are configured.
fn check_uid_headers(flags: &Parsed, features: &GateState, findings: &mut Findings) {
    const GATE: FeatureGate = FeatureGate::RemoteRequestHeaderUID;
    if !features.enabled(GATE) && !flags.list("requestheader-uid-headers").is_empty() {
        findings.error(format!("--requestheader-uid-headers requires the \"{GATE}\" feature to be enabled"));
    }
}

/// Parses the request header flags, defaulting to the headers that aggregated API servers expect.
fn request_header(flags: &Parsed, findings: &mut Findings) -> RequestHeader {
    let client_ca = findings.file(flags, "requestheader-client-ca-file");
    let allowed_names = flags.list("requestheader-allowed-names");
    if let Some(proxies) = client_ca.as_deref().filter(|_| allowed_names.is_empty())
        && overlap(proxies, &path(flags, "client-ca-file").unwrap_or_else(|| own_ca(flags)))
    {
        let clients =
            if path(flags, "client-ca-file").is_some() { "--client-ca-file" } else { "the generated client CA" };
        findings.error(
            format!("--requestheader-client-ca-file and {clients} contain overlapping certificates; \
             --requestheader-allowed-names must be specified to ensure regular client certificates cannot set authenticating \
             proxy headers for arbitrary users"),
        );
    }
    let given = values::request_header(flags, findings);
    let headers = |names: &[Str], usual: &str| match names {
        [] if !usual.is_empty() => vec![usual.to_owned()],
        _ => names.iter().map(Str::to_string).collect(),
    };
    RequestHeader {
        client_ca,
        allowed_names,
        username_headers: headers(&given.username_headers, "X-Remote-User"),
        uid_headers: headers(&given.uid_headers, ""),
        group_headers: headers(&given.group_headers, "X-Remote-Group"),
        extra_header_prefixes: headers(&given.extra_prefixes, "X-Remote-Extra-"),
    }
}

/// Returns the path of the CA that the server generates.
fn own_ca(flags: &Parsed) -> PathBuf {
    super::data_dir(flags).join("pki/ca.crt")
}

/// Returns whether the server's own CA is a client CA.
pub(super) fn trusts_own_ca(flags: &Parsed) -> bool {
    path(flags, "client-ca-file").is_none_or(|given| overlap(&given, &own_ca(flags)))
}

/// Returns whether two files have certificates for the same key.
fn overlap(one: &Path, other: &Path) -> bool {
    let certificates = |path: &Path| -> Vec<Certificate> {
        // Errors are reported by the file's user, for which a pipe must keep its content.
        let text = if path.is_file() { std::fs::read(path).unwrap_or_default() } else { Vec::new() };
        Pem::parse(&text).certificates().filter_map(|der| Certificate::parse(der).ok()).collect()
    };
    let others = certificates(other);
    certificates(one).iter().any(|one| others.iter().any(|other| one.has_same_key(other)))
}

fn issuers(flags: &Parsed, findings: &mut Findings) -> Vec<String> {
    let issuers = flags.list("service-account-issuer");
    for (at, issuer) in issuers.iter().enumerate() {
        // A plain name is allowed, but the JWT specification requires a URL if it contains a colon.
        let url = if issuer.contains(':') { GoUrl::parse(issuer).map(|_| ()) } else { Ok(()) };
        if let Err(why) = url {
            findings.error(format!(
                "service-account-issuer {} contained a ':' but was not a valid URL: parse {}: {why}",
                quote(issuer),
                quote(issuer)
            ));
        } else if issuer.is_empty() {
            findings.error("service-account-issuer should not be an empty string");
        } else if issuers[..at].contains(issuer) {
            findings.error(format!("service-account-issuer {} is already specified", quote(issuer)));
        }
    }
    if issuers.is_empty() { vec!["https://kubernetes.default.svc.cluster.local".to_owned()] } else { issuers }
}

/// Parses the signing endpoint. An external signer holds all keys, so key files cannot also be given.
fn signing_endpoint(flags: &Parsed, features: &GateState, findings: &mut Findings) -> String {
    let endpoint = flags.text("service-account-signing-endpoint");
    if endpoint.is_empty() {
        return endpoint;
    }
    let keys = ["service-account-signing-key-file", "service-account-key-file"];
    if keys.iter().any(|flag| flags.is_given(flag)) {
        findings.error(
            "can't set `--service-account-signing-key-file` and/or `--service-account-key-file` with \
             `--service-account-signing-endpoint` (They are mutually exclusive)",
        );
    }
    const GATE: FeatureGate = FeatureGate::ExternalServiceAccountTokenSigner;
    if !features.enabled(GATE) {
        findings.error(format!("setting `--service-account-signing-endpoint` requires enabling {GATE} feature gate"));
    }
    let is_word =
        |word: &str| !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | '-'));
    if endpoint.strip_prefix('@').is_some_and(|name| !name.split('.').all(is_word)) {
        findings.error(format!(
            "invalid value {} passed for `--service-account-signing-endpoint`, when prefixed with @ must be a valid \
             abstract socket name",
            quote(&endpoint)
        ));
    }
    endpoint
}

fn check_jwks_uri(uri: &str, findings: &mut Findings) {
    match GoUrl::parse(uri) {
        _ if uri.is_empty() => {}
        Ok(url) if url.scheme == "https" => {}
        Ok(_) => findings.error(format!("service-account-jwks-uri requires https scheme, parsed as: {uri}")),
        Err(why) => {
            findings.error(format!("service-account-jwks-uri must be a valid URL: parse {}: {why}", quote(uri)));
        }
    }
}

fn service_accounts(flags: &Parsed, features: &GateState, findings: &mut Findings) -> ServiceAccounts {
    let issuers = issuers(flags, findings);
    let max_expiration = flags.duration("service-account-max-token-expiration");
    let is_negative = max_expiration.nanoseconds < 0;
    let max_expiration = Some(max_expiration.positive()).filter(|d| !d.is_zero());
    if is_negative || max_expiration.is_some_and(|max| max < HOUR || max > Duration::from_secs(1 << 32)) {
        findings.error("the service-account-max-token-expiration must be between 1 hour and 2^32 seconds");
    }
    let audiences = flags.list("api-audiences");
    let keys: Vec<PathBuf> = flags.list("service-account-key-file").into_iter().map(PathBuf::from).collect();
    keys.iter().for_each(|key| findings.check_file("service-account-key-file", key));
    let signing_endpoint = signing_endpoint(flags, features, findings);
    check_jwks_uri(&flags.text("service-account-jwks-uri"), findings);
    ServiceAccounts {
        audiences: if audiences.is_empty() { issuers.clone() } else { audiences },
        issuers,
        keys,
        signing_key: findings.file(flags, "service-account-signing-key-file"),
        signing_endpoint,
        lookup: flags.bool("service-account-lookup"),
        extend_expiration: flags.bool("service-account-extend-token-expiration"),
        max_expiration,
        jwks_uri: flags.text("service-account-jwks-uri"),
    }
}
