//! Configuration of the port, TLS, connections, and shutdown.

use std::{net::IpAddr, path::PathBuf};

use apimachinery::meta::names;
use flags::Parsed;
use generic_server::transport::{
    BindOptions, CertificateFiles, ConnectionOptions, ShutdownOptions, SniCertificate, known_cipher_suites,
};
use http::{HeaderValue, header};

use super::{Findings, Requests, values};

/// Cipher suites that Go supports but this server does not. They are accepted and ignored.
const WEAK_SUITES: [&str; 16] = [
    "TLS_RSA_WITH_RC4_128_SHA",
    "TLS_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA",
    "TLS_RSA_WITH_AES_256_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA256",
    "TLS_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_RSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_RC4_128_SHA",
    "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256",
];

/// Legacy suite names without the hash, and their current names.
const OLD_SUITES: [(&str, &str); 2] = [
    ("TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305", "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256"),
    ("TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305", "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256"),
];

/// Port, TLS, connection, and shutdown settings.
#[derive(Clone, Debug)]
pub struct Serving {
    /// Listener options.
    pub bind: BindOptions,
    /// `--tls-cert-file` and its key; if `None`, the server generates them.
    pub certificate: Option<CertificateFiles>,
    /// `--cert-dir`, if set: the directory for the generated certificate.
    pub certificate_dir: Option<PathBuf>,
    /// `--tls-sni-cert-key`.
    pub sni: Vec<SniCertificate>,
    /// `--tls-san`: further DNS names and IP addresses for the generated certificate.
    pub sans: Vec<String>,
    /// `--tls-min-version=VersionTLS13`.
    pub only_tls13: bool,
    /// The supported suites in `--tls-cipher-suites`; empty means all.
    pub cipher_suites: Vec<String>,
    /// `--tls-curve-preferences`, IANA numbers; empty: all.
    pub curves: Vec<u16>,
    /// The inverse of `--disable-http2-serving`.
    pub http2: bool,
    /// Settings for streams, GOAWAY and common response headers.
    pub connection: ConnectionOptions,
    /// The `--shutdown-*` flags.
    pub shutdown: ShutdownOptions,
    /// `--advertise-address`.
    pub advertise_address: Option<IpAddr>,
    /// `--external-hostname`, empty when unset.
    pub external_hostname: String,
    /// The port in `--external-hostname`, if it has one.
    pub external_port: Option<u16>,
}

impl Serving {
    /// Returns the address at which cluster members reach this server: the advertise address, else the bind address,
    /// else the host's. `None` if unknown.
    pub fn public_address(&self) -> Option<IpAddr> {
        self.advertise_address.or_else(|| platform::host::public_address(self.bind.address))
    }

    pub(super) fn from_flags(flags: &Parsed, requests: &Requests, findings: &mut Findings) -> Self {
        let sans = sans(flags, findings);
        let (external_hostname, external_port) = split_port(&flags.text("external-hostname"));
        Self {
            bind: BindOptions { share_port: flags.bool("permit-port-sharing"), ..values::bind(flags, findings) },
            certificate: values::serving_certificate(flags, findings),
            certificate_dir: flags.is_given("cert-dir").then(|| flags.text("cert-dir").into()),
            sni: sni(flags, findings),
            sans,
            only_tls13: values::only_tls13(flags, findings),
            cipher_suites: cipher_suites(flags, findings),
            curves: curves(flags, findings),
            http2: !flags.bool("disable-http2-serving"),
            connection: connection(flags, findings),
            shutdown: ShutdownOptions {
                delay: values::shutdown_delay(flags, findings),
                drain: requests.timeout,
                stream_grace: stream_grace(flags, findings),
                retry_after: flags.bool("shutdown-send-retry-after"),
            },
            advertise_address: advertise_address(flags, findings),
            external_hostname,
            external_port,
        }
    }
}

/// Returns the valid DNS names and IP addresses of `--tls-san`.
fn sans(flags: &Parsed, findings: &mut Findings) -> Vec<String> {
    let sans = flags.list("tls-san");
    for invalid in sans.iter().filter(|text| san(text).is_none()) {
        findings.error(format!(
            "--tls-san: {invalid:?} is not a DNS name or an IP address; give a host without a scheme or port, such as \
             api.example.com or 192.0.2.1"
        ));
    }
    if !sans.is_empty() && !flags.text("tls-cert-file").is_empty() {
        findings.warn("--tls-san has no effect with --tls-cert-file; add the names to that certificate instead");
    }
    sans.iter().filter_map(|text| san(text)).collect()
}

/// Normalizes a subject alternative name: an IP address, or a DNS name whose first label may be `*`.
fn san(text: &str) -> Option<String> {
    let text = text.trim();
    let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    if let Ok(address) = bare.parse::<IpAddr>() {
        return Some(address.to_string());
    }
    let name = text.strip_suffix('.').unwrap_or(text).to_ascii_lowercase();
    let domain = name.strip_prefix("*.").unwrap_or(&name);
    // A name that ends in a number is a mistyped address.
    let is_numeric = domain.rsplit('.').next().is_some_and(|last| last.bytes().all(|byte| byte.is_ascii_digit()));
    let is_valid =
        names::dns1123_subdomain_with_underscore(domain).is_empty() && domain.split('.').all(|label| label.len() <= 63);
    (is_valid && !is_numeric).then_some(name)
}

/// Splits `host`, `host:port` or `[host]:port`. A bare IPv6 address has no port.
fn split_port(text: &str) -> (String, Option<u16>) {
    let split = text.rsplit_once(':').filter(|(host, _)| host.ends_with(']') || !host.contains(':'));
    let split = split.and_then(|(host, port)| Some((host, Some(port.parse::<u16>().ok()?))));
    let (host, port) = split.unwrap_or((text, None));
    (host.trim_matches(['[', ']']).to_owned(), port)
}

fn sni(flags: &Parsed, findings: &mut Findings) -> Vec<SniCertificate> {
    let pairs = flags.pairs("tls-sni-cert-key").into_iter();
    pairs
        .map(|pair| {
            let files = CertificateFiles { certificate: pair.certificate.into(), key: pair.key.into() };
            findings.check_file("tls-sni-cert-key", &files.certificate);
            findings.check_file("tls-sni-cert-key", &files.key);
            SniCertificate { files, names: pair.names }
        })
        .collect()
}

fn cipher_suites(flags: &Parsed, findings: &mut Findings) -> Vec<String> {
    let known = known_cipher_suites();
    let mut usable = Vec::new();
    let mut given = false;
    for name in flags.list("tls-cipher-suites") {
        given = true;
        let name = OLD_SUITES.iter().find(|(old, _)| *old == name).map_or(name, |(_, new)| (*new).to_owned());
        if known.contains(&name) {
            usable.push(name);
        } else if WEAK_SUITES.contains(&name.as_str()) {
            findings.warn(format!("--tls-cipher-suites: {name} is not secure and never spoken"));
        } else {
            findings.error(format!("Cipher suite {name} not supported or doesn't exist"));
        }
    }
    if given && usable.is_empty() {
        findings.error("--tls-cipher-suites: none of the given cipher suites can be used");
    }
    usable
}

fn curves(flags: &Parsed, findings: &mut Findings) -> Vec<u16> {
    // The groups that Go supports: P-256, P-384, P-521, X25519, and three hybrids with ML-KEM.
    const KNOWN: [u16; 7] = [23, 24, 25, 29, 4587, 4588, 4589];
    let mut curves = Vec::new();
    for number in flags.ints("tls-curve-preferences") {
        match u16::try_from(number).ok().filter(|number| KNOWN.contains(number)) {
            Some(curve) => curves.push(curve),
            None => findings.error(format!("--tls-curve-preferences: {number} is not a known curve")),
        }
    }
    if curves.contains(&4589) {
        findings.warn("--tls-curve-preferences: SecP384r1MLKEM1024 (4589) is not offered");
    }
    curves
}

fn connection(flags: &Parsed, findings: &mut Findings) -> ConnectionOptions {
    let max_streams = match u32::try_from(findings.count(flags, "http2-max-streams-per-connection")) {
        Ok(0) => ConnectionOptions::DEFAULT_MAX_STREAMS,
        Ok(streams) => streams,
        Err(_) => u32::MAX,
    };
    let goaway_chance = flags.float("goaway-chance");
    if !(0.0..=0.02).contains(&goaway_chance) {
        findings.error("--goaway-chance can not be less than 0 or greater than 0.02");
    }
    let directives = flags.list("strict-transport-security-directives");
    let mut response_headers = Vec::new();
    if !directives.is_empty() {
        match hsts(&directives) {
            Some(value) => response_headers.push((header::STRICT_TRANSPORT_SECURITY, value)),
            None => findings.error(format!(
                "--strict-transport-security-directives invalid, allowed values: max-age=expireTime, includeSubDomains, \
                 preload. see https://tools.ietf.org/html/rfc6797#section-6.1 for more information: {}",
                directives.join(",")
            )),
        }
    }
    ConnectionOptions { max_streams, goaway_chance, response_headers, ..ConnectionOptions::default() }
}

fn hsts(directives: &[String]) -> Option<HeaderValue> {
    let is_known = |directive: &String| match directive.split_once('=') {
        Some(("max-age", seconds)) => !seconds.is_empty() && seconds.bytes().all(|byte| byte.is_ascii_digit()),
        _ => directive == "includeSubDomains" || directive == "preload",
    };
    directives.iter().all(is_known).then(|| HeaderValue::from_bytes(directives.join("; ").as_bytes()).ok()).flatten()
}

fn stream_grace(flags: &Parsed, findings: &mut Findings) -> std::time::Duration {
    let grace = flags.duration("shutdown-watch-termination-grace-period");
    if grace.nanoseconds < 0 {
        findings.error("shutdown-watch-termination-grace-period, if provided, can not be a negative value");
    }
    grace.positive()
}

fn advertise_address(flags: &Parsed, findings: &mut Findings) -> Option<IpAddr> {
    // As upstream, 0.0.0.0 and :: select the default.
    let address = flags.ip("advertise-address").filter(|address| !address.is_unspecified())?;
    if address.is_multicast() {
        findings.error(format!("--advertise-address: {address} is not an address that others can reach"));
    }
    Some(address)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sans_are_hosts() {
        for (given, normal) in [
            ("API.Example.com.", "api.example.com"),
            ("*.example.com", "*.example.com"),
            (" my_host", "my_host"),
            ("192.0.2.1", "192.0.2.1"),
            ("[2001:DB8:0::1]", "2001:db8::1"),
        ] {
            assert_eq!(san(given).as_deref(), Some(normal));
        }
        let long = "a".repeat(64);
        for invalid in
            ["", "*", "a.*.b", "a b", "a,b", "a:6443", "https://a", "10.0.0.256", "10.0.0.0/8", "é.fr", &long]
        {
            assert_eq!(san(invalid), None, "{invalid}");
        }
    }
}
