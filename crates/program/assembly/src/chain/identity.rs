//! Sets up authentication and the service account token keys.

mod authorities;
mod tokens;

use std::{net::SocketAddr, path::Path, sync::Arc};

use anyhow::{Context as _, Result};
use apimachinery::Str;
use authn::TokenAuthenticators;
pub(crate) use authorities::Authorities;
use configuration::config::Config;
use generic_server::{
    metrics::Metrics,
    pipeline::{Authentication, AuthenticationMetrics},
};
use kube_core::{
    groups::authentication::{ClusterAuthenticationInfo, OwnAuthorities},
    service_accounts::{ExternalSigner, KeySource, Keys, TokenSettings},
};
use pki::{Pki, ROOT_KEYS};
use registry::features::FeatureGate;
pub(super) use tokens::bearer_tokens;
use tokio::sync::SetOnce;
use tokio_util::sync::CancellationToken;

use super::{Environment, environment::writable};

pub(super) fn read(path: &Path) -> Result<Vec<u8>> {
    std::fs::read(path).with_context(|| format!("cannot read {}", path.display()))
}

fn texts(list: &[String]) -> Vec<Str> {
    list.iter().map(|text| Str::from(text.as_str())).collect()
}

/// Builds client certificate, front proxy header and bearer token authentication.
pub(crate) fn authentication(
    config: &Config,
    pki: &Pki,
    authorities: &Authorities,
    tokens: Arc<TokenAuthenticators>,
    metrics: &Metrics,
) -> Authentication {
    let header = &pki.request_header;
    let request_header = authorities.front_proxies.clone().map(|authorities| authn::RequestHeader {
        authorities,
        options: authn::RequestHeaderOptions {
            allowed_names: texts(&header.allowed_names),
            username_headers: texts(&header.username_headers),
            uid_headers: texts(&header.uid_headers),
            group_headers: texts(&header.group_headers),
            extra_prefixes: texts(&header.extra_header_prefixes),
        },
    });
    Authentication {
        request_header,
        client_certificates: authorities.clients.clone(),
        certificates_name_uids: config.features.enabled(FeatureGate::AllowParsingUserUIDFromCertAuth),
        tokens,
        anonymous: config.authentication.anonymous.clone(),
        metrics: AuthenticationMetrics::new(metrics.registry()),
    }
}

/// Loads the CAs of clients and front proxies, and reloads them until `cancel`.
pub(crate) fn authorities(
    config: &Config,
    pki: &Pki,
    cancel: &CancellationToken,
    environment: &Environment,
) -> Result<Authorities> {
    let header = &pki.request_header;
    let trust = ClusterAuthenticationInfo {
        allowed_names: texts(&header.allowed_names),
        username_headers: texts(&header.username_headers),
        uid_headers: config.features.enabled(FeatureGate::RemoteRequestHeaderUID).then(|| texts(&header.uid_headers)),
        group_headers: texts(&header.group_headers),
        extra_prefixes: texts(&header.extra_header_prefixes),
        ..ClusterAuthenticationInfo::default()
    };
    Authorities::follow((&pki.client_ca, &pki.front_proxy_ca), trust, cancel, environment)
}

/// Returns the CAs in the data directory, whose predecessors the server withdraws from aggregated servers.
pub(super) fn own_authorities(config: &Config, environment: &Environment) -> Option<OwnAuthorities> {
    if environment.is_dry_run() {
        return None;
    }
    let certificates = ROOT_KEYS.iter().filter(|key| key.is_ca()).map(|key| config.data_dir.join(key.public));
    let files: Vec<_> = certificates.filter_map(|path| std::fs::read(path).ok()).collect();
    let (data_dir, recorded) = (config.data_dir.clone(), backup::recorded_authorities(&config.data_dir));
    if config.storage.etcd.is_none() {
        return Some(OwnAuthorities::new(&files, recorded));
    }
    let published = pki::KeyList::PUBLISHED.load(&data_dir).unwrap_or(recorded);
    Some(OwnAuthorities::of_replica(&files, published, move |keys| {
        // A replica's directory may be read-only. A start then warns of a CA that stays published.
        if let Err(error) = pki::KeyList::PUBLISHED.save(&data_dir, keys) {
            tracing::debug!(%error, "cannot record the published CAs");
        }
    }))
}

/// Returns the host and port at which clients reach this server: from the flags, or else the listening `address`.
pub fn external_address(config: &Config, address: SocketAddr) -> Str {
    let serving = &config.serving;
    if !serving.external_hostname.is_empty() {
        let (host, port) = (&serving.external_hostname, serving.external_port.unwrap_or(address.port()));
        return Str::from(if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") });
    }
    let ip = serving.public_address().unwrap_or(address.ip());
    Str::from(SocketAddr::new(ip, address.port()).to_string())
}

/// Builds the service account token settings. Generates the server's own key in the background if missing, and waits
/// for an external signer.
pub(crate) async fn service_accounts(
    config: &Config,
    pki: &Pki,
    metrics: &Metrics,
    environment: &Environment,
) -> Result<TokenSettings> {
    let given = &config.authentication.service_accounts;
    let endpoint = &given.signing_endpoint;
    let mut settings = TokenSettings {
        issuers: texts(&given.issuers),
        audiences: texts(&given.audiences).into(),
        keys: KeySource::Files(Arc::new(SetOnce::new())),
        jwks_uri: given.jwks_uri.as_str().into(),
        max_expiration_seconds: given.max_expiration.map_or(0, |max| max.as_secs() as i64),
        extended_seconds: given.extend_expiration.then_some(YEAR),
        lookup: given.lookup,
    };
    if endpoint.is_empty() {
        let KeySource::Files(keys) = &settings.keys else { return Ok(settings) };
        environment.step(keys_of_files(config, pki, keys.clone(), environment))?;
    } else {
        let signer = ExternalSigner::connect(endpoint, metrics.registry()).await;
        let Some(signer) = environment.step(signer.map_err(Into::into))? else { return Ok(settings) };
        let bears = signer.max_expiration();
        let duration =
            |seconds: i64| apimachinery::meta::GoDuration { nanoseconds: seconds.saturating_mul(1_000_000_000) };
        match settings.max_expiration_seconds {
            0 => settings.max_expiration_seconds = bears,
            max if max > bears => anyhow::bail!(
                "service-account-max-token-expiration cannot be set longer than the token expiration supported by \
                 service-account-signing-endpoint: {} > {}",
                duration(max),
                duration(bears)
            ),
            _ => {}
        }
        settings.extended_seconds = settings.extended_seconds.map(|extended| extended.min(bears));
        settings.keys = KeySource::External(signer);
    }
    warn_of_expiration(&settings, !endpoint.is_empty());
    Ok(settings)
}

/// The extended and requested lifetimes of pod tokens, in seconds.
const YEAR: i64 = 365 * 24 * 3600;
const POD_TOKEN: i64 = 3607;

/// Warns about conflicting token expiration flags.
fn warn_of_expiration(settings: &TokenSettings, is_external: bool) {
    let max = settings.max_expiration_seconds;
    if settings.extended_seconds.is_none() || max == 0 {
        return;
    }
    let bounded = if is_external {
        "token lifetime supported by external-jwt-signer"
    } else {
        "service-account-max-token-expiration"
    };
    if max < POD_TOKEN {
        tracing::warn!(
            "service-account-extend-token-expiration is true, in order to correctly trigger safe transition logic, {bounded} \
             must be set longer than {POD_TOKEN} seconds (currently {max} seconds)"
        );
    }
    if max < YEAR {
        let valid = if is_external { max } else { YEAR };
        tracing::warn!(
            "service-account-extend-token-expiration is true, tokens of pods are valid up to {valid} seconds ({bounded} is \
             {max} seconds)"
        );
    }
}

fn keys_of_files(config: &Config, pki: &Pki, keys: Arc<SetOnce<Keys>>, environment: &Environment) -> Result<()> {
    let given = &config.authentication.service_accounts;
    let (signing, checking) = (pki.service_account_signing_key.clone(), pki.service_account_keys.clone());
    let read_keys = move || Keys::read(signing.as_deref(), &checking);
    let own = pki.service_account_signing_key.as_ref().filter(|_| given.signing_key.is_none() && given.keys.is_empty());
    if own.is_none_or(|path| path.exists()) {
        let loaded = read_keys().map_err(|why| match &why.file {
            file if given.signing_key.as_ref() == Some(file) => {
                anyhow::anyhow!("--service-account-signing-key-file: {why}")
            }
            file if given.keys.contains(file) => anyhow::anyhow!("--service-account-key-file: {why}"),
            _ => anyhow::anyhow!("{why}"),
        })?;
        let _ = keys.set(loaded); // only set here
        return Ok(());
    }
    anyhow::ensure!(!config.is_read_only, "--read-only generates no keys; set --service-account-key-file");
    if environment.is_dry_run() {
        return writable(&config.data_dir.join("pki"), true).context("--data-dir");
    }
    let options = config.pki();
    tokio::task::spawn_blocking(move || {
        let made = Pki::make_service_account_key(&options).map_err(anyhow::Error::from);
        match made.and_then(|()| Ok(read_keys()?)) {
            Ok(made) => drop(keys.set(made)),
            Err(error) => {
                tracing::error!("cannot create the service account signing key, so tokens cannot be issued: {error:#}");
                // Requests would otherwise wait for it.
                let _ = keys.set(Keys::default());
            }
        }
    });
    Ok(())
}
