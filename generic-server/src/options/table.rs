//! The flags of a server that is built on this library. They have upstream's names and defaults, except `--data-dir`.
//! kube-apiserver's table takes those that it shares from here.

use std::sync::LazyLock;

use flags::{
    Flag,
    ValueKind::{self, Bool, Duration, Float32, Help, Int, Ip, Level, String, Strings},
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
    row("Admission", "enable-admission-plugins", Strings, "", "Admission plugins that must run. Those that this server has are enabled by default."),
    row("Etcd", "data-dir", String, "apiserver.local.data", "Directory for the embedded store, which is used without --etcd-servers."),
    row("Etcd", "etcd-servers", Strings, "", "Endpoints of the etcd cluster: http://host:port, https://host:port, host:port, unix://path or unixs://path. If empty, the embedded store in --data-dir is used."),
    row("Etcd", "etcd-cafile", String, "", "PEM file with the CA bundle that verifies etcd's serving certificates."),
    row("Etcd", "etcd-certfile", String, "", "PEM file with the client certificate for etcd."),
    row("Etcd", "etcd-keyfile", String, "", "PEM file with the private key for --etcd-certfile."),
    row("Etcd", "etcd-prefix", String, "/registry", "Prefix of all keys, in etcd or the embedded store."),
    row("Etcd", "etcd-compaction-interval", Duration, "5m0s", "Interval between compactions of old revisions, in etcd or the embedded store; 0 disables compaction."),
    row("Etcd", "encryption-provider-config", String, "", "EncryptionConfiguration file with the providers and keys for encryption at rest. Once objects are encrypted, they cannot be read without it."),
    row("Etcd", "encryption-provider-config-automatic-reload", Bool, "", "Reload --encryption-provider-config when the file changes, for key rotation without a restart."),
    row("Auditing", "audit-log-batch-buffer-size", Int, "10000", "Number of events buffered for the audit log in batch mode. Further events are dropped."),
    row("Auditing", "audit-log-batch-max-size", Int, "1", "Maximum number of events in a batch for the audit log."),
    row("Auditing", "audit-log-batch-max-wait", Duration, "", "Maximum time before an incomplete batch is sent to the audit log."),
    row("Auditing", "audit-log-batch-throttle-burst", Int, "", "Number of batches for the audit log that may exceed the rate limit in a burst."),
    row("Auditing", "audit-log-batch-throttle-enable", Bool, "", "Rate-limit batches for the audit log."),
    row("Auditing", "audit-log-batch-throttle-qps", Float32, "", "Rate limit for the audit log, in batches per second."),
    row("Auditing", "audit-log-compress", Bool, "", "Compress rotated audit log files with gzip."),
    row("Auditing", "audit-log-format", String, "json", "Format of the audit log: json or legacy."),
    row("Auditing", "audit-log-maxage", Int, "366", "Number of days to retain rotated audit log files."),
    row("Auditing", "audit-log-maxbackup", Int, "100", "Maximum number of rotated audit log files to retain. The default does not apply if you pass --audit-log-maxage."),
    row("Auditing", "audit-log-maxsize", Int, "100", "Size in megabytes at which the audit log is rotated."),
    row("Auditing", "audit-log-mode", String, "blocking", "Delivery mode of the audit log: batch (asynchronous), blocking, or blocking-strict (a request fails if it cannot be audited)."),
    row("Auditing", "audit-log-path", String, "", "File to write the audit log to, or - for standard output. Requires --audit-policy-file to record anything."),
    row("Auditing", "audit-log-truncate-enabled", Bool, "", "Truncate events and split batches that exceed the size limits for the audit log."),
    row("Auditing", "audit-log-truncate-max-batch-size", Int, "10485760", "Maximum size in bytes of a batch for the audit log, if truncation is enabled."),
    row("Auditing", "audit-log-truncate-max-event-size", Int, "102400", "Maximum size in bytes of an event for the audit log, if truncation is enabled."),
    row("Auditing", "audit-log-version", String, "audit.k8s.io/v1", "API version of the events sent to the audit log."),
    row("Auditing", "audit-policy-file", String, "", "Audit Policy file that selects which requests are recorded, and at which level."),
    row("Auditing", "audit-webhook-batch-buffer-size", Int, "10000", "Number of events buffered for the audit webhook in batch mode. Further events are dropped."),
    row("Auditing", "audit-webhook-batch-max-size", Int, "400", "Maximum number of events in a batch for the audit webhook."),
    row("Auditing", "audit-webhook-batch-max-wait", Duration, "30s", "Maximum time before an incomplete batch is sent to the audit webhook."),
    row("Auditing", "audit-webhook-batch-throttle-burst", Int, "15", "Number of batches for the audit webhook that may exceed the rate limit in a burst."),
    row("Auditing", "audit-webhook-batch-throttle-enable", Bool, "true", "Rate-limit batches for the audit webhook."),
    row("Auditing", "audit-webhook-batch-throttle-qps", Float32, "10", "Rate limit for the audit webhook, in batches per second."),
    row("Auditing", "audit-webhook-config-file", String, "", "Kubeconfig file for the audit webhook."),
    row("Auditing", "audit-webhook-initial-backoff", Duration, "10s", "Delay before the first retry of a failed call to the audit webhook."),
    row("Auditing", "audit-webhook-mode", String, "batch", "Delivery mode of the audit webhook: batch (asynchronous), blocking, or blocking-strict (a request fails if it cannot be audited)."),
    row("Auditing", "audit-webhook-truncate-enabled", Bool, "", "Truncate events and split batches that exceed the size limits for the audit webhook."),
    row("Auditing", "audit-webhook-truncate-max-batch-size", Int, "10485760", "Maximum size in bytes of a batch for the audit webhook, if truncation is enabled."),
    row("Auditing", "audit-webhook-truncate-max-event-size", Int, "102400", "Maximum size in bytes of an event for the audit webhook, if truncation is enabled."),
    row("Auditing", "audit-webhook-version", String, "audit.k8s.io/v1", "API version of the events sent to the audit webhook."),
    row("Features", "profiling", Bool, "true", "Serve CPU and heap profiles at /debug/pprof."),
    row("Traces", "tracing-config-file", String, "", "TracingConfiguration file with the sampling rate and the OpenTelemetry collector (OTLP over gRPC)."),
    row("Logs", "logging-format", String, "text", "Log format: text or json."),
    row("Logs", "v", Level, "", "Log verbosity: 0 to 3 for info, 4 and 5 for debug, 6 and above for trace."),
    row("Deprecated", "audit-webhook-batch-initial-backoff", Duration, "10s", "Former name of --audit-webhook-initial-backoff, which takes precedence."),
    row("Global", "help", Help, "", "Print this help and exit."),
];
