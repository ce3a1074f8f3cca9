//! Reads and checks the values of the flags that kube-apiserver and the library's servers share. Each function goes on
//! after a mistake, which it adds to the [`Findings`].

use std::{
    net::Ipv4Addr,
    path::{Path, PathBuf},
    time::Duration,
};

use apimachinery::{Str, go_text::quote};
use authn::RequestHeaderOptions;
use flags::Parsed;

use super::{Encryption, Findings, OptionsError, RequestOptions};
use crate::{
    logging::{LogFormat, Logging},
    transport::{BindOptions, CertificateFiles},
};

/// Reads the address and the port.
pub fn bind(flags: &Parsed, findings: &mut Findings) -> BindOptions {
    let port = flags.int("secure-port");
    let port = u16::try_from(port).unwrap_or_else(|_| {
        findings.error(format!("--secure-port {port} must be between 0 and 65535, inclusive"));
        0
    });
    let address = flags.ip("bind-address").unwrap_or(Ipv4Addr::UNSPECIFIED.into());
    BindOptions { address, port, share_port: false }
}

/// Reads the serving certificate's files.
pub fn serving_certificate(flags: &Parsed, findings: &mut Findings) -> Option<CertificateFiles> {
    findings.pair(flags, "tls-cert-file", "tls-private-key-file")
}

/// Reads `--tls-min-version`.
pub fn only_tls13(flags: &Parsed, findings: &mut Findings) -> bool {
    match flags.text("tls-min-version").as_str() {
        "VersionTLS13" => true,
        "" | "VersionTLS12" => false,
        old @ ("VersionTLS10" | "VersionTLS11") => {
            findings.warn(format!("--tls-min-version={old}: TLS older than 1.2 is never spoken"));
            false
        }
        other => {
            findings.error(format!("unknown tls version {}", quote(other)));
            false
        }
    }
}

/// Reads `--shutdown-delay-duration`.
pub fn shutdown_delay(flags: &Parsed, findings: &mut Findings) -> Duration {
    findings.duration(flags, "shutdown-delay-duration")
}

/// Reads the limits of requests.
pub fn requests(flags: &Parsed, findings: &mut Findings) -> RequestOptions {
    RequestOptions {
        max_reads: findings.count(flags, "max-requests-inflight"),
        max_writes: findings.count(flags, "max-mutating-requests-inflight"),
        timeout: findings.duration(flags, "request-timeout"),
        refused_until_ready: false,
    }
}

/// Reads how long the result of a TokenReview is cached. As upstream, a negative time means not at all.
pub fn token_cache_ttl(flags: &Parsed) -> Duration {
    flags.duration("authentication-token-webhook-cache-ttl").positive()
}

/// Reads the names that a front proxy may have, and the headers in which it passes the user.
pub fn request_header(flags: &Parsed, findings: &mut Findings) -> RequestHeaderOptions {
    let mut headers = |flag: &str| -> Vec<Str> {
        let names = flags.list(flag);
        for name in names.iter().filter(|name| http::HeaderName::from_bytes(name.as_bytes()).is_err()) {
            findings.error(format!("--{flag}: {name:?} is not a valid header name"));
        }
        names.into_iter().map(Str::from).collect()
    };
    RequestHeaderOptions {
        allowed_names: flags.list("requestheader-allowed-names").into_iter().map(Str::from).collect(),
        username_headers: headers("requestheader-username-headers"),
        uid_headers: headers("requestheader-uid-headers"),
        group_headers: headers("requestheader-group-headers"),
        extra_prefixes: headers("requestheader-extra-headers-prefix"),
    }
}

/// Reads how long a permission is cached, and how long a refusal.
pub fn authorization_ttls(flags: &Parsed, findings: &mut Findings) -> (Duration, Duration) {
    (
        findings.duration(flags, "authorization-webhook-cache-authorized-ttl"),
        findings.duration(flags, "authorization-webhook-cache-unauthorized-ttl"),
    )
}

/// Checks the value of `--data-dir`.
pub fn check_data_dir(data_dir: &Path, findings: &mut Findings) {
    if data_dir.as_os_str().is_empty() {
        findings.errors.push(OptionsError::Invalid { flag: "data-dir", rule: "must not be empty" });
    }
}

/// Reads `--etcd-servers`.
pub fn etcd_servers(flags: &Parsed, findings: &mut Findings) -> Vec<String> {
    etcd_addresses("etcd-servers", &flags.list("etcd-servers"), findings)
}

/// Returns the addresses in their normal form. Neither that nor an error holds a password.
pub fn etcd_addresses(flag: &str, given: &[String], findings: &mut Findings) -> Vec<String> {
    let mut all = Vec::new();
    for (index, text) in given.iter().enumerate().filter(|(_, text)| !text.is_empty()) {
        #[cfg(feature = "etcd")]
        let address = text.parse::<storage::etcd::Address>();
        #[cfg(not(feature = "etcd"))]
        let address = Err::<&String, _>("this build lacks the cargo feature `etcd`").and(Ok(text));
        match address {
            Ok(address) => all.push(address.to_string()),
            Err(error) => findings.error(format!("--{flag}: address {} is invalid: {error}", index + 1)),
        }
    }
    if all.is_empty() && !given.is_empty() && given.iter().all(String::is_empty) {
        findings.error(format!("--{flag}: the address is missing"));
    }
    all
}

/// Reads etcd's CA file, and the client's certificate.
pub fn etcd_tls(flags: &Parsed, findings: &mut Findings) -> (Option<PathBuf>, Option<CertificateFiles>) {
    (findings.file(flags, "etcd-cafile"), findings.pair(flags, "etcd-certfile", "etcd-keyfile"))
}

/// Reads `--etcd-compaction-interval`.
pub fn compaction_interval(flags: &Parsed, findings: &mut Findings) -> Duration {
    findings.duration(flags, "etcd-compaction-interval")
}

/// Reads the flags of encryption at rest.
pub fn encryption(flags: &Parsed, findings: &mut Findings) -> Option<Encryption> {
    let reload = flags.bool("encryption-provider-config-automatic-reload");
    let encryption = findings.file(flags, "encryption-provider-config").map(|file| Encryption { file, reload });
    if reload && encryption.is_none() {
        findings.error("--encryption-provider-config-automatic-reload must be set with --encryption-provider-config");
    }
    encryption
}

/// Reads the log's format and verbosity.
pub fn logging(flags: &Parsed, findings: &mut Findings) -> Logging {
    let format = match flags.text("logging-format").as_str() {
        "text" => LogFormat::Text,
        "json" => LogFormat::Json,
        other => {
            findings.error(format!("format: Invalid value: {}: Unsupported log format", quote(other)));
            LogFormat::Text
        }
    };
    Logging { verbosity: flags.int("v"), format, ..Logging::default() }
}

/// Loads `--tracing-config-file`.
#[cfg(feature = "tracing")]
pub fn tracing(flags: &Parsed, findings: &mut Findings) -> Option<crate::tracer::Tracing> {
    let path = Some(flags.text("tracing-config-file")).filter(|path| !path.is_empty())?;
    crate::tracer::Tracing::load(path.as_ref()).map_err(|error| findings.errors.push(error.into())).ok()
}
