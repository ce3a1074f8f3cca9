//! The flags of a server that is built on this library. They have upstream's names and defaults, except `--data-dir`.
//! kube-apiserver's table takes those that it shares from here.

use std::sync::LazyLock;

use flags::{
    Flag,
    ValueKind::{self, Bool, Duration, Help, Int, Ip, Level, String, Strings},
};

const fn row(
    section: &'static str,
    name: &'static str,
    kind: ValueKind,
    default: &'static str,
    help: &'static str,
) -> Flag {
    Flag { section, ..Flag::new(name, kind, default, help) }
}

/// The flags that this build has, in help order.
pub(super) static FLAGS: LazyLock<Vec<Flag>> = LazyLock::new(|| {
    let is_built = |flag: &&Flag| match flag.name {
        "profiling" => cfg!(feature = "profiling"),
        "tracing-config-file" => cfg!(feature = "tracing"),
        name => {
            cfg!(feature = "etcd") || !["etcd-servers", "etcd-cafile", "etcd-certfile", "etcd-keyfile"].contains(&name)
        }
    };
    DECLARED.iter().filter(is_built).copied().collect()
});

/// Returns the declaration of a flag, whichever features this build has.
///
/// # Panics
/// There is no such flag. In a constant, that is a compile error.
pub const fn declared(name: &str) -> Flag {
    let mut at = 0;
    while !DECLARED[at].name.as_bytes().eq_ignore_ascii_case(name.as_bytes()) {
        at += 1;
    }
    DECLARED[at]
}

#[rustfmt::skip]
const DECLARED: &[Flag] = &[
    row("Secure serving", "bind-address", Ip, "0.0.0.0", "IP address to listen on. Both 0.0.0.0 and :: mean all IPv4 and IPv6 addresses."),
    row("Secure serving", "secure-port", Int, "443", "HTTPS port to listen on. Unlike in the Go server, 0 picks a free port."),
    row("Secure serving", "tls-cert-file", String, "", "PEM file with the serving certificate, followed by any intermediate CAs. Reloaded when it changes. If unset, a certificate is generated."),
    row("Secure serving", "tls-private-key-file", String, "", "PEM file with the private key for --tls-cert-file."),
    row("Secure serving", "cert-dir", String, "apiserver.local.config/certificates", "Directory of apiserver.crt and apiserver.key, which are created, self-signed, if missing."),
    row("Secure serving", "tls-min-version", String, "VersionTLS12", "Minimum TLS version: VersionTLS12 or VersionTLS13. Older versions are not supported."),
    row("Generic", "kubeconfig", String, "", "Kubeconfig file for the cluster. If unset, the pod's service account is used."),
    row("Generic", "request-timeout", Duration, "1m0s", "Timeout for requests, except watches and other long-running requests."),
    row("Generic", "max-requests-inflight", Int, "400", "Maximum number of concurrent read requests; 0 for no limit."),
    row("Generic", "max-mutating-requests-inflight", Int, "200", "Maximum number of concurrent write requests; 0 for no limit."),
    row("Generic", "shutdown-delay-duration", Duration, "", "Time to keep serving after SIGTERM while /readyz fails, so that load balancers can remove the server."),
    row("Authentication", "authentication-kubeconfig", String, "", "Kubeconfig file for TokenReviews and the cluster's authentication settings, in place of --kubeconfig."),
    row("Authentication", "authentication-skip-lookup", Bool, "", "Do not read kube-system/extension-apiserver-authentication."),
    row("Authentication", "authentication-tolerate-lookup-failure", Bool, "", "Start even if that ConfigMap cannot be read. Until it can, callers with certificates are anonymous."),
    row("Authentication", "authentication-token-webhook-cache-ttl", Duration, "10s", "Time to cache responses from the token authentication webhook."),
    row("Authentication", "client-ca-file", String, "", "PEM file with the CAs of client certificates, in place of the cluster's. Reloaded when it changes."),
    row("Authentication", "requestheader-client-ca-file", String, "", "PEM file with the CAs of front proxies. It and the other --requestheader flags then replace the cluster's settings. Reloaded when it changes."),
    row("Authentication", "requestheader-allowed-names", Strings, "", "Common names of the front proxy client certificates that may set the user in request headers. If empty, any certificate from --requestheader-client-ca-file may."),
    row("Authentication", "requestheader-username-headers", Strings, "[x-remote-user]", "Headers with the user name."),
    row("Authentication", "requestheader-uid-headers", Strings, "", "Request headers in which a front proxy passes the user's UID."),
    row("Authentication", "requestheader-group-headers", Strings, "[x-remote-group]", "Headers with the user's groups."),
    row("Authentication", "requestheader-extra-headers-prefix", Strings, "[x-remote-extra-]", "Prefixes of the headers with the user's extra attributes."),
    row("Authorization", "authorization-kubeconfig", String, "", "Kubeconfig file for SubjectAccessReviews, in place of --kubeconfig."),
    row("Authorization", "authorization-always-allow-paths", Strings, "[/healthz,/readyz,/livez]", "Non-resource paths that everybody may request. A trailing * matches any suffix."),
    row("Authorization", "authorization-webhook-cache-authorized-ttl", Duration, "10s", "Time to cache responses from the authorization webhook that allow a request."),
    row("Authorization", "authorization-webhook-cache-unauthorized-ttl", Duration, "10s", "Time to cache responses from the authorization webhook that do not allow a request."),
    row("Admission", "disable-admission-plugins", Strings, "", "Admission plugins to turn off, such as NamespaceLifecycle."),
    row("Etcd", "data-dir", String, "apiserver.local.data", "Directory for the embedded store, which is used without --etcd-servers."),
    row("Etcd", "etcd-servers", Strings, "", "Endpoints of the etcd cluster: http://host:port, https://host:port, host:port, unix://path or unixs://path. If empty, the embedded store in --data-dir is used."),
    row("Etcd", "etcd-cafile", String, "", "PEM file with the CA bundle that verifies etcd's serving certificates."),
    row("Etcd", "etcd-certfile", String, "", "PEM file with the client certificate for etcd."),
    row("Etcd", "etcd-keyfile", String, "", "PEM file with the private key for --etcd-certfile."),
    row("Etcd", "etcd-prefix", String, "/registry", "Prefix of all keys, in etcd or the embedded store."),
    row("Etcd", "etcd-compaction-interval", Duration, "5m0s", "Interval between compactions of old revisions, in etcd or the embedded store; 0 disables compaction."),
    row("Features", "profiling", Bool, "true", "Serve CPU and heap profiles at /debug/pprof."),
    row("Traces", "tracing-config-file", String, "", "TracingConfiguration file with the sampling rate and the OpenTelemetry collector (OTLP over gRPC)."),
    row("Logs", "logging-format", String, "text", "Log format: text or json."),
    row("Logs", "v", Level, "", "Log verbosity: 0 to 3 for info, 4 and 5 for debug, 6 and above for trace."),
    row("Global", "help", Help, "", "Print this help and exit."),
];
