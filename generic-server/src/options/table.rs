//! The flags of a server that is built on this library. They have upstream's names and defaults, except `--data-dir`.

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

/// All flags, in help order.
#[rustfmt::skip]
pub(super) static FLAGS: &[Flag] = &[
    row("Secure serving", "bind-address", Ip, "0.0.0.0", "IP address to listen on. 0.0.0.0 or :: means all."),
    row("Secure serving", "secure-port", Int, "443", "Port for HTTPS. 0 picks a free one."),
    row("Secure serving", "tls-cert-file", String, "", "PEM file with the serving certificate and its chain. Reloaded when it changes. If unset, apiserver.crt in --cert-dir."),
    row("Secure serving", "tls-private-key-file", String, "", "PEM file with the private key for --tls-cert-file."),
    row("Secure serving", "cert-dir", String, "apiserver.local.config/certificates", "Directory of apiserver.crt and apiserver.key, which are created, self-signed, if missing."),
    row("Secure serving", "tls-min-version", String, "VersionTLS12", "Oldest TLS version: VersionTLS12 or VersionTLS13."),
    row("Generic", "kubeconfig", String, "", "Kubeconfig file for the cluster. If unset, the pod's service account is used."),
    row("Generic", "request-timeout", Duration, "1m0s", "Time limit of a request, except a watch."),
    row("Generic", "max-requests-inflight", Int, "400", "Maximum number of concurrent read requests; 0 for no limit."),
    row("Generic", "max-mutating-requests-inflight", Int, "200", "Maximum number of concurrent write requests; 0 for no limit."),
    row("Generic", "shutdown-delay-duration", Duration, "", "Time between SIGTERM and the closing of the port, during which /readyz fails."),
    row("Generic", "disable-admission-plugins", Strings, "", "Admission plugins to turn off, such as NamespaceLifecycle."),
    #[cfg(feature = "profiling")]
    row("Generic", "profiling", Bool, "true", "Serve profiles at /debug/pprof."),
    #[cfg(feature = "tracing")]
    row("Generic", "tracing-config-file", String, "", "TracingConfiguration file, which says where traces go."),
    row("Authentication", "authentication-kubeconfig", String, "", "Kubeconfig file for TokenReviews and the cluster's authentication settings, in place of --kubeconfig."),
    row("Authentication", "authentication-skip-lookup", Bool, "", "Do not read kube-system/extension-apiserver-authentication."),
    row("Authentication", "authentication-tolerate-lookup-failure", Bool, "", "Start even if that ConfigMap cannot be read. Until it can, callers with certificates are anonymous."),
    row("Authentication", "authentication-token-webhook-cache-ttl", Duration, "10s", "How long the result of a TokenReview is cached."),
    row("Authentication", "client-ca-file", String, "", "PEM file with the CAs of client certificates, in place of the cluster's. Reloaded when it changes."),
    row("Authentication", "requestheader-client-ca-file", String, "", "PEM file with the CAs of front proxies. It and the other --requestheader flags then replace the cluster's settings. Reloaded when it changes."),
    row("Authentication", "requestheader-allowed-names", Strings, "", "Common names that a front proxy may have. If empty, any."),
    row("Authentication", "requestheader-username-headers", Strings, "[x-remote-user]", "Headers with the user name."),
    row("Authentication", "requestheader-uid-headers", Strings, "", "Headers with the user's UID."),
    row("Authentication", "requestheader-group-headers", Strings, "[x-remote-group]", "Headers with the user's groups."),
    row("Authentication", "requestheader-extra-headers-prefix", Strings, "[x-remote-extra-]", "Prefixes of the headers with the user's extra attributes."),
    row("Authorization", "authorization-kubeconfig", String, "", "Kubeconfig file for SubjectAccessReviews, in place of --kubeconfig."),
    row("Authorization", "authorization-always-allow-paths", Strings, "[/healthz,/readyz,/livez]", "Non-resource paths that everybody may request. A trailing * matches any suffix."),
    row("Authorization", "authorization-webhook-cache-authorized-ttl", Duration, "10s", "How long a permission is cached."),
    row("Authorization", "authorization-webhook-cache-unauthorized-ttl", Duration, "10s", "How long a refusal is cached."),
    row("Storage", "data-dir", String, "apiserver.local.data", "Directory for the embedded store, which is used without --etcd-servers."),
    #[cfg(feature = "etcd")]
    row("Storage", "etcd-servers", Strings, "", "URLs of the etcd members."),
    #[cfg(feature = "etcd")]
    row("Storage", "etcd-cafile", String, "", "PEM file with the CAs of etcd's certificates."),
    #[cfg(feature = "etcd")]
    row("Storage", "etcd-certfile", String, "", "PEM file with the client certificate for etcd."),
    #[cfg(feature = "etcd")]
    row("Storage", "etcd-keyfile", String, "", "PEM file with the private key for --etcd-certfile."),
    row("Storage", "etcd-prefix", String, "/registry", "Prefix of all keys."),
    row("Storage", "etcd-compaction-interval", Duration, "5m0s", "Age at which old revisions are discarded. 0 leaves that to another server."),
    row("Global", "logging-format", String, "text", "Log format: text or json."),
    row("Global", "v", Level, "", "Log verbosity: 4 adds debug messages, and 6 all others."),
    row("Global", "help", Help, "", "Print this help and exit."),
];
