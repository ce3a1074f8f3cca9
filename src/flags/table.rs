//! The flag table: every flag of upstream's kube-apiserver v1.36, and the few of our own. The parser, the help and the
//! warnings all read it; `config` reads the values by name.

use super::ValueKind::{self, *};

/// The help section of a flag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Section {
    Ours,
    Generic,
    Etcd,
    SecureServing,
    Auditing,
    Features,
    Authentication,
    Authorization,
    ApiEnablement,
    EgressSelector,
    Admission,
    Metrics,
    Logs,
    Traces,
    Misc,
    /// Upstream accepts these flags but hides them from its help.
    Deprecated,
    Global,
}

/// Whether setting a flag changes anything.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    Used,
    /// Accepted and validated, but not applicable to this server, as its help explains. The server warns once that it
    /// has no effect.
    NotHere,
}

/// A flag definition.
#[derive(Debug)]
pub(crate) struct Flag {
    pub(crate) section: Section,
    pub(crate) name: &'static str,
    pub(crate) kind: ValueKind,
    /// The default as shown in the help; empty means the kind's zero value.
    pub(crate) default: &'static str,
    pub(crate) effect: Effect,
    pub(crate) help: &'static str,
}

impl Flag {
    /// Defines a flag of a subcommand.
    pub(crate) const fn own(name: &'static str, kind: ValueKind, default: &'static str, help: &'static str) -> Self {
        row(Ours, name, kind, default, Used, help)
    }
}

const fn row(
    section: Section,
    name: &'static str,
    kind: ValueKind,
    default: &'static str,
    effect: Effect,
    help: &'static str,
) -> Flag {
    Flag { section, name, kind, default, effect, help }
}

/// Finds a flag by name, spelled with `-` or `_`, among a subcommand's `own` and the server's.
pub(crate) fn find(own: &'static [Flag], name: &str) -> Option<&'static Flag> {
    let dashed = name.replace('_', "-");
    own.iter().chain(FLAGS).find(|flag| flag.name == dashed)
}

use Effect::*;
use Section::*;

/// All flags, in help order.
#[rustfmt::skip]
pub(crate) static FLAGS: &[Flag] = &[
    // Ours: upstream has no such flags.
    row(Ours, "data-dir", String, "data", Used, "Directory for the embedded store, generated certificates and keys, and admin.kubeconfig. If unset while --etcd-servers and --cert-dir are set, --cert-dir is used."),
    row(Ours, "controllers", Strings, "[*]", Used, "Controllers to run in this process, as in kube-controller-manager: '*' enables all, 'name' enables one, and '-name' disables one. With --etcd-servers or --service-account-issuer, none run by default, as in the Go server. They pause while a kube-controller-manager holds its leader election lease. The controllers are: certificatesigningrequest-approving-controller, certificatesigningrequest-cleaner-controller, certificatesigningrequest-signing-controller, clusterrole-aggregation-controller, disruption-controller, endpoints-controller, endpointslice-controller, endpointslice-mirroring-controller, garbage-collector-controller, kube-apiserver-serving-clustertrustbundle-publisher-controller, legacy-serviceaccount-token-cleaner-controller, namespace-controller, persistentvolume-protection-controller, persistentvolumeclaim-protection-controller, podcertificaterequest-cleaner-controller, resourcequota-controller, root-ca-certificate-publisher-controller, serviceaccount-controller, serviceaccount-token-controller, storage-version-migrator-controller, storageversion-garbage-collector-controller, token-cleaner-controller (not included in '*'), ttl-after-finished-controller, volumeattributesclass-protection-controller."),
    row(Ours, "cluster-signing-cert-file", String, "", Used, "PEM file with the CA certificate that signs CertificateSigningRequests for all built-in signers, as in kube-controller-manager. If unset, the generated CA signs, unless --client-ca-file is set."),
    row(Ours, "cluster-signing-key-file", String, "", Used, "PEM file with the private key for --cluster-signing-cert-file."),
    row(Ours, "cluster-signing-duration", Duration, "8760h0m0s", Used, "Maximum lifetime of signed certificates. A request can ask for less with spec.expirationSeconds."),
    row(Ours, "cluster-signing-kube-apiserver-client-cert-file", String, "", Used, "PEM file with the CA certificate for the kubernetes.io/kube-apiserver-client signer. If any signer has its own CA, signers without one are disabled."),
    row(Ours, "cluster-signing-kube-apiserver-client-key-file", String, "", Used, "PEM file with the private key for --cluster-signing-kube-apiserver-client-cert-file."),
    row(Ours, "cluster-signing-kubelet-client-cert-file", String, "", Used, "PEM file with the CA certificate for the kubernetes.io/kube-apiserver-client-kubelet signer."),
    row(Ours, "cluster-signing-kubelet-client-key-file", String, "", Used, "PEM file with the private key for --cluster-signing-kubelet-client-cert-file."),
    row(Ours, "cluster-signing-kubelet-serving-cert-file", String, "", Used, "PEM file with the CA certificate for the kubernetes.io/kubelet-serving signer."),
    row(Ours, "cluster-signing-kubelet-serving-key-file", String, "", Used, "PEM file with the private key for --cluster-signing-kubelet-serving-cert-file."),
    row(Ours, "cluster-signing-legacy-unknown-cert-file", String, "", Used, "PEM file with the CA certificate for the kubernetes.io/legacy-unknown signer."),
    row(Ours, "cluster-signing-legacy-unknown-key-file", String, "", Used, "PEM file with the private key for --cluster-signing-legacy-unknown-cert-file."),
    row(Ours, "root-ca-file", String, "", Used, "PEM file with the CA bundle that is published in the kube-root-ca.crt ConfigMaps, for pods to verify this server. Reloaded when it changes. If unset, the CA of the serving certificate is used."),
    row(Ours, "from-snapshot", String, "", Used, "Snapshot or fork file (from /debug/storage/snapshot or /debug/storage/fork) to initialize the embedded store from. Ignored if --data-dir already has a store."),
    row(Ours, "history", Duration, "", Used, "Minimum time that the embedded store retains old revisions, for reads with resourceVersion or ?at=TIME. If unset, about one --etcd-compaction-interval."),
    row(Ours, "tls-san", Strings, "", Used, "Additional DNS names and IP addresses (subject alternative names) for the generated serving certificate, which is reissued when they change. No effect with --tls-cert-file."),
    row(Ours, "backup-dir", String, "", Used, "Directory for scheduled backups of the embedded store, certificates and keys. Unset: no scheduled backups."),
    row(Ours, "backup-interval", Duration, "12h0m0s", Used, "Time between scheduled backups."),
    row(Ours, "backup-retention", Int, "5", Used, "Number of scheduled backups to keep. Older ones are deleted after a successful backup."),
    // Generic
    row(Generic, "advertise-address", Ip, "", Used, "IP address that the server publishes to the cluster in the kubernetes Service's endpoints. If unset, --bind-address or else the address of the host's default route."),
    row(Generic, "cors-allowed-origins", Strings, "", Used, "Regular expressions for the origins that may send cross-origin requests. If empty, CORS is disabled."),
    row(Generic, "emulated-version", Strings, "", Used, "Kubernetes version whose APIs and feature gates the server emulates, from 1.33 to 1.36, as 1.35 or kube=1.35."),
    row(Generic, "emulation-forward-compatible", Bool, "", Used, "With --emulated-version, also serve newer beta and stable versions of the enabled APIs."),
    row(Generic, "external-hostname", String, "", Used, "Host name or IP address, with an optional port, to use in URLs that the server generates, such as those in OpenID discovery."),
    row(Generic, "feature-gates", FeatureGates, "", Used, "Feature gates to enable or disable, as Name=true,Other=false. An unknown or locked gate is an error. The gates are:"),
    row(Generic, "goaway-chance", Float, "", Used, "Probability, from 0 to 0.02, of answering an HTTP/2 request with GOAWAY, so that clients reconnect and spread across servers behind a load balancer."),
    row(Generic, "livez-grace-period", Duration, "", Used, "Time after startup during which /livez reports unfinished startup tasks as healthy."),
    row(Generic, "max-mutating-requests-inflight", Int, "200", Used, "Maximum number of concurrent write requests; 0 for no limit. With priority and fairness, it is added to --max-requests-inflight to give the total concurrency limit."),
    row(Generic, "max-requests-inflight", Int, "400", Used, "Maximum number of concurrent read requests; 0 for no limit. With priority and fairness, it is added to --max-mutating-requests-inflight to give the total concurrency limit."),
    row(Generic, "min-compatibility-version", Strings, "", Used, "Oldest Kubernetes version in the control plane, or to roll back to. Objects are stored in API versions that it can read. From 1.33 to the emulated version; if unset, one minor version below that."),
    row(Generic, "min-request-timeout", Int, "1800", Used, "Minimum watch timeout in seconds. Each watch without its own timeout ends at a random time between this and twice this."),
    row(Generic, "request-timeout", Duration, "1m0s", Used, "Timeout for requests, except watches and other long-running requests."),
    row(Generic, "runtime-config-emulation-forward-compatible", Bool, "", Used, "With --emulated-version, allow --runtime-config to enable APIs that are newer than that version."),
    row(Generic, "send-retry-after-while-not-ready-once", Bool, "", Used, "Reject requests with 503 and Retry-After until the server first becomes ready. Health checks and metrics are still served."),
    row(Generic, "shutdown-delay-duration", Duration, "", Used, "Time to keep serving after SIGTERM while /readyz fails, so that load balancers can remove the server."),
    row(Generic, "shutdown-send-retry-after", Bool, "", Used, "During graceful shutdown, keep the port open and reject new requests with 429 and Retry-After until in-flight requests finish."),
    row(Generic, "shutdown-watch-termination-grace-period", Duration, "", Used, "Time over which open watches are closed gradually during graceful shutdown."),
    row(Generic, "storage-initialization-timeout", Duration, "1m0s", Used, "Maximum time that startup waits for the watch caches to sync."),
    row(Generic, "strict-transport-security-directives", Strings, "", Used, "Directives for the Strict-Transport-Security (HSTS) header, such as max-age=31536000,includeSubDomains. If empty, the header is not sent."),
    // Etcd
    row(Etcd, "delete-collection-workers", Int, "1", Used, "Number of objects that a deletecollection request deletes concurrently."),
    row(Etcd, "enable-garbage-collector", Bool, "true", Used, "Add the finalizers that the garbage collector needs for foreground and orphan deletion. Use the same value as in kube-controller-manager."),
    row(Etcd, "encryption-provider-config", String, "", Used, "EncryptionConfiguration file with the providers and keys for encryption at rest. Once objects are encrypted, they cannot be read without it."),
    row(Etcd, "encryption-provider-config-automatic-reload", Bool, "", Used, "Reload --encryption-provider-config when the file changes, for key rotation without a restart."),
    row(Etcd, "etcd-cafile", String, "", Used, "PEM file with the CA bundle that verifies etcd's serving certificates."),
    row(Etcd, "etcd-certfile", String, "", Used, "PEM file with the client certificate for etcd."),
    row(Etcd, "etcd-compaction-interval", Duration, "5m0s", Used, "Interval between compactions of old revisions, in etcd or the embedded store; 0 disables compaction."),
    row(Etcd, "etcd-count-metric-poll-period", Duration, "1m0s", Used, "Interval between updates of the object count metrics; 0 disables them."),
    row(Etcd, "etcd-db-metric-poll-interval", Duration, "30s", Used, "Interval between updates of the database size metric; 0 disables it."),
    row(Etcd, "etcd-healthcheck-timeout", Duration, "2s", Used, "Timeout for the storage check of /healthz and /livez."),
    row(Etcd, "etcd-keyfile", String, "", Used, "PEM file with the private key for --etcd-certfile."),
    row(Etcd, "etcd-prefix", String, "/registry", Used, "Prefix of all keys, in etcd or the embedded store."),
    row(Etcd, "etcd-readycheck-timeout", Duration, "2s", Used, "Timeout for the storage check of /readyz."),
    row(Etcd, "etcd-servers", Strings, "", Used, "Endpoints of the etcd cluster: http://host:port, https://host:port, host:port, unix://path or unixs://path. If empty, the embedded store in --data-dir is used."),
    row(Etcd, "etcd-servers-overrides", Strings, "", Used, "Separate etcd clusters for individual resources, as group/resource#server1;server2. Requires --etcd-servers, and uses the same certificates."),
    row(Etcd, "lease-reuse-duration-seconds", Int, "60", Used, "Time in seconds for which an etcd lease is reused for new objects with a TTL, such as Events."),
    row(Etcd, "storage-backend", String, "", Used, "Storage backend for --etcd-servers. The only value is etcd3."),
    row(Etcd, "storage-media-type", String, "application/vnd.kubernetes.protobuf", Used, "Encoding of built-in objects in etcd: application/json or application/vnd.kubernetes.protobuf. Both are always readable. Unlike the Go server, this one writes JSON unless the flag is set. The embedded store ignores it."),
    row(Etcd, "watch-cache", Bool, "true", Used, "The watch cache is always enabled. With false, lists at resourceVersion 0 are paginated, as in a Go server without the cache."),
    row(Etcd, "watch-cache-sizes", Strings, "", Used, "Watch cache settings per resource, as resource.group#size. Size 0 means --watch-cache=false for that resource. Other sizes are ignored, since caches are sized automatically."),
    // Secure serving
    row(SecureServing, "bind-address", Ip, "0.0.0.0", Used, "IP address to listen on. Both 0.0.0.0 and :: mean all IPv4 and IPv6 addresses."),
    row(SecureServing, "cert-dir", String, "/var/run/kubernetes", Used, "Directory for the generated serving certificate. Unlike the Go server, this one uses --data-dir unless the flag is set."),
    row(SecureServing, "disable-http2-serving", Bool, "", Used, "Disable HTTP/2 and serve only HTTP/1.1."),
    row(SecureServing, "http2-max-streams-per-connection", Int, "", Used, "Maximum number of concurrent streams on an HTTP/2 connection; 0 means 100."),
    row(SecureServing, "permit-address-sharing", Bool, "", NotHere, "Set SO_REUSEADDR on the port. This server always sets it."),
    row(SecureServing, "permit-port-sharing", Bool, "", Used, "Set SO_REUSEPORT, so that several servers can listen on the same port."),
    row(SecureServing, "secure-port", Int, "6443", Used, "HTTPS port to listen on. Unlike in the Go server, 0 picks a free port."),
    row(SecureServing, "tls-cert-file", String, "", Used, "PEM file with the serving certificate, followed by any intermediate CAs. Reloaded when it changes. If unset, a certificate is generated."),
    row(SecureServing, "tls-cipher-suites", Strings, "", Used, "Allowed TLS 1.2 cipher suites, by IANA name. If empty, all secure suites are allowed."),
    row(SecureServing, "tls-curve-preferences", Int32Slice, "[]", Used, "Allowed TLS key exchange groups, by IANA number, in order of preference."),
    row(SecureServing, "tls-min-version", String, "", Used, "Minimum TLS version: VersionTLS12 or VersionTLS13. Older versions are not supported."),
    row(SecureServing, "tls-private-key-file", String, "", Used, "PEM file with the private key for --tls-cert-file."),
    row(SecureServing, "tls-sni-cert-key", NamedCertKey, "[]", Used, "Additional serving certificate, selected by SNI: cert.pem,key.pem or cert.pem,key.pem:name1,name2. Can be repeated."),
    // Auditing
    row(Auditing, "audit-log-batch-buffer-size", Int, "10000", Used, "Number of events buffered for the audit log in batch mode. Further events are dropped."),
    row(Auditing, "audit-log-batch-max-size", Int, "1", Used, "Maximum number of events in a batch for the audit log."),
    row(Auditing, "audit-log-batch-max-wait", Duration, "", Used, "Maximum time before an incomplete batch is sent to the audit log."),
    row(Auditing, "audit-log-batch-throttle-burst", Int, "", Used, "Number of batches for the audit log that may exceed the rate limit in a burst."),
    row(Auditing, "audit-log-batch-throttle-enable", Bool, "", Used, "Rate-limit batches for the audit log."),
    row(Auditing, "audit-log-batch-throttle-qps", Float32, "", Used, "Rate limit for the audit log, in batches per second."),
    row(Auditing, "audit-log-compress", Bool, "", Used, "Compress rotated audit log files with gzip."),
    row(Auditing, "audit-log-format", String, "json", Used, "Format of the audit log: json or legacy."),
    row(Auditing, "audit-log-maxage", Int, "366", Used, "Number of days to retain rotated audit log files."),
    row(Auditing, "audit-log-maxbackup", Int, "100", Used, "Maximum number of rotated audit log files to retain."),
    row(Auditing, "audit-log-maxsize", Int, "100", Used, "Size in megabytes at which the audit log is rotated."),
    row(Auditing, "audit-log-mode", String, "blocking", Used, "Delivery mode of the audit log: batch (asynchronous), blocking, or blocking-strict (a request fails if it cannot be audited)."),
    row(Auditing, "audit-log-path", String, "", Used, "File to write the audit log to, or - for standard output. Requires --audit-policy-file to record anything."),
    row(Auditing, "audit-log-truncate-enabled", Bool, "", Used, "Truncate events and split batches that exceed the size limits for the audit log."),
    row(Auditing, "audit-log-truncate-max-batch-size", Int, "10485760", Used, "Maximum size in bytes of a batch for the audit log, if truncation is enabled."),
    row(Auditing, "audit-log-truncate-max-event-size", Int, "102400", Used, "Maximum size in bytes of an event for the audit log, if truncation is enabled."),
    row(Auditing, "audit-log-version", String, "audit.k8s.io/v1", Used, "API version of the events sent to the audit log."),
    row(Auditing, "audit-policy-file", String, "", Used, "Audit Policy file that selects which requests are recorded, and at which level."),
    row(Auditing, "audit-webhook-batch-buffer-size", Int, "10000", Used, "Number of events buffered for the audit webhook in batch mode. Further events are dropped."),
    row(Auditing, "audit-webhook-batch-max-size", Int, "400", Used, "Maximum number of events in a batch for the audit webhook."),
    row(Auditing, "audit-webhook-batch-max-wait", Duration, "30s", Used, "Maximum time before an incomplete batch is sent to the audit webhook."),
    row(Auditing, "audit-webhook-batch-throttle-burst", Int, "15", Used, "Number of batches for the audit webhook that may exceed the rate limit in a burst."),
    row(Auditing, "audit-webhook-batch-throttle-enable", Bool, "true", Used, "Rate-limit batches for the audit webhook."),
    row(Auditing, "audit-webhook-batch-throttle-qps", Float32, "10", Used, "Rate limit for the audit webhook, in batches per second."),
    row(Auditing, "audit-webhook-config-file", String, "", Used, "Kubeconfig file for the audit webhook."),
    row(Auditing, "audit-webhook-initial-backoff", Duration, "10s", Used, "Delay before the first retry of a failed call to the audit webhook."),
    row(Auditing, "audit-webhook-mode", String, "batch", Used, "Delivery mode of the audit webhook: batch (asynchronous), blocking, or blocking-strict (a request fails if it cannot be audited)."),
    row(Auditing, "audit-webhook-truncate-enabled", Bool, "", Used, "Truncate events and split batches that exceed the size limits for the audit webhook."),
    row(Auditing, "audit-webhook-truncate-max-batch-size", Int, "10485760", Used, "Maximum size in bytes of a batch for the audit webhook, if truncation is enabled."),
    row(Auditing, "audit-webhook-truncate-max-event-size", Int, "102400", Used, "Maximum size in bytes of an event for the audit webhook, if truncation is enabled."),
    row(Auditing, "audit-webhook-version", String, "audit.k8s.io/v1", Used, "API version of the events sent to the audit webhook."),
    // Features
    row(Features, "contention-profiling", Bool, "", NotHere, "Enable block profiling of the Go runtime, which this server does not have."),
    row(Features, "debug-socket-path", String, "", Used, "Unix socket that serves /debug/pprof and /debug/flags without authentication or authorization."),
    row(Features, "enable-priority-and-fairness", Bool, "true", Used, "Enable API Priority and Fairness, which queues requests by FlowSchema and priority level instead of applying the two in-flight limits separately."),
    row(Features, "profiling", Bool, "true", Used, "Serve CPU and heap profiles at /debug/pprof."),
    // Authentication
    row(Authentication, "anonymous-auth", Bool, "true", Used, "Treat requests without credentials as the user system:anonymous instead of rejecting them with 401. Always off with the AlwaysAllow authorization mode."),
    row(Authentication, "api-audiences", Strings, "", Used, "Audiences that the server accepts in tokens, and issues tokens for by default. If empty, the values of --service-account-issuer."),
    row(Authentication, "authentication-config", String, "", Used, "AuthenticationConfiguration file for JWT (OIDC) issuers and anonymous requests. Reloaded when it changes. Cannot be combined with the --oidc-* flags."),
    row(Authentication, "authentication-token-webhook-cache-ttl", Duration, "2m0s", Used, "Time to cache responses from the token authentication webhook."),
    row(Authentication, "authentication-token-webhook-config-file", String, "", Used, "Kubeconfig file for the webhook that authenticates bearer tokens."),
    row(Authentication, "authentication-token-webhook-version", String, "v1beta1", Used, "API version of the TokenReviews sent to the token authentication webhook: v1 or v1beta1."),
    row(Authentication, "client-ca-file", String, "", Used, "PEM file with the CA bundle that verifies client certificates. The common name is the user, and the organizations are the groups. If unset, the generated CA in --data-dir is used."),
    row(Authentication, "enable-bootstrap-token-auth", Bool, "", Used, "Authenticate bootstrap tokens, which are Secrets in kube-system, as kubeadm join requires."),
    row(Authentication, "oidc-ca-file", String, "", Used, "PEM file with the CA bundle that verifies the OIDC issuer. If unset, the system's CAs are used."),
    row(Authentication, "oidc-client-id", String, "", Used, "Client ID that OIDC tokens must have as their audience."),
    row(Authentication, "oidc-groups-claim", String, "", Used, "OIDC claim that holds the user's groups."),
    row(Authentication, "oidc-groups-prefix", String, "", Used, "Prefix added to group names from OIDC tokens."),
    row(Authentication, "oidc-issuer-url", String, "", Used, "HTTPS URL of the OpenID Connect (OIDC) issuer. Requires --oidc-client-id."),
    row(Authentication, "oidc-required-claim", Claims, "", Used, "Claim that OIDC tokens must have, as key=value. Can be repeated."),
    row(Authentication, "oidc-signing-algs", Strings, "[RS256]", Used, "Allowed signing algorithms for OIDC tokens."),
    row(Authentication, "oidc-username-claim", String, "sub", Used, "OIDC claim that holds the username."),
    row(Authentication, "oidc-username-prefix", String, "", Used, "Prefix added to usernames from OIDC tokens, or - for none. If unset, it is the issuer URL and #, unless the claim is email."),
    row(Authentication, "requestheader-allowed-names", Strings, "", Used, "Common names of the front proxy client certificates that may set the user in request headers. If empty, any certificate from --requestheader-client-ca-file may."),
    row(Authentication, "requestheader-client-ca-file", String, "", Used, "PEM file with the CA bundle that verifies front proxy client certificates."),
    row(Authentication, "requestheader-extra-headers-prefix", Strings, "", Used, "Prefixes of the request headers in which a front proxy passes extra user attributes. If empty, X-Remote-Extra-."),
    row(Authentication, "requestheader-group-headers", Strings, "", Used, "Request headers in which a front proxy passes the user's groups. If empty, X-Remote-Group."),
    row(Authentication, "requestheader-uid-headers", Strings, "", Used, "Request headers in which a front proxy passes the user's UID."),
    row(Authentication, "requestheader-username-headers", Strings, "", Used, "Request headers in which a front proxy passes the username. If empty, X-Remote-User."),
    row(Authentication, "service-account-extend-token-expiration", Bool, "true", Used, "Extend the lifetime of pods' projected service account tokens to one year, and record their use after the requested expiration."),
    row(Authentication, "service-account-issuer", StringArray, "", Used, "Issuer (iss claim) of service account tokens. Can be repeated: the first is used for new tokens, and all are accepted."),
    row(Authentication, "service-account-jwks-uri", String, "", Used, "URL of the JSON Web Key Set to publish in the OpenID discovery document, in place of this server's own."),
    row(Authentication, "service-account-key-file", StringArray, "", Used, "PEM file with public or private keys that verify service account tokens. Can be repeated. If unset, the signing key is used."),
    row(Authentication, "service-account-lookup", Bool, "true", Used, "Reject legacy service account tokens whose Secret or ServiceAccount has been deleted."),
    row(Authentication, "service-account-max-token-expiration", Duration, "", Used, "Maximum lifetime of service account tokens. Longer requests are shortened to it."),
    row(Authentication, "token-auth-file", String, "", Used, "CSV file of static bearer tokens, one per line: token,user,uid,\"group1,group2\". Reloaded when it changes."),
    // Authorization
    row(Authorization, "authorization-config", String, "", Used, "AuthorizationConfiguration file that lists the authorizers. Reloaded when it changes. Cannot be combined with --authorization-mode or the --authorization-webhook-* flags."),
    row(Authorization, "authorization-mode", Strings, "", Used, "Authorizers to consult, in order: Node, RBAC, Webhook, ABAC, AlwaysAllow, AlwaysDeny. Use Node,RBAC for a new installation. If unset, AlwaysAllow, which lets every authenticated user do everything."),
    row(Authorization, "authorization-policy-file", String, "", Used, "Policy file for the ABAC mode, with one JSON object per line."),
    row(Authorization, "authorization-webhook-cache-authorized-ttl", Duration, "5m0s", Used, "Time to cache responses from the authorization webhook that allow a request."),
    row(Authorization, "authorization-webhook-cache-unauthorized-ttl", Duration, "30s", Used, "Time to cache responses from the authorization webhook that do not allow a request."),
    row(Authorization, "authorization-webhook-config-file", String, "", Used, "Kubeconfig file for the authorization webhook. Requires the Webhook mode."),
    row(Authorization, "authorization-webhook-version", String, "v1beta1", Used, "API version of the SubjectAccessReviews sent to the authorization webhook: v1 or v1beta1."),
    // API enablement
    row(ApiEnablement, "runtime-config", Map, "", Used, "API versions and resources to enable or disable, such as apps/v1=true, api/beta=false or api/all=true."),
    // Egress selector
    row(EgressSelector, "egress-selector-config-file", String, "", Used, "EgressSelectorConfiguration file with the proxies, such as Konnectivity, for connections to the cluster, the control plane and etcd."),
    // Admission
    row(Admission, "admission-control", Strings, "", Used, "Deprecated: the complete list of admission plugins to run. Use --enable-admission-plugins and --disable-admission-plugins."),
    row(Admission, "admission-control-config-file", String, "", Used, "AdmissionConfiguration file with settings for admission plugins."),
    row(Admission, "default-not-ready-toleration-seconds", Int, "300", Used, "tolerationSeconds of the node.kubernetes.io/not-ready toleration that is added to pods without one."),
    row(Admission, "default-unreachable-toleration-seconds", Int, "300", Used, "tolerationSeconds of the node.kubernetes.io/unreachable toleration that is added to pods without one."),
    row(Admission, "disable-admission-plugins", Strings, "", Used, "Admission plugins to disable. These are enabled by default: CertificateApproval, CertificateSigning, CertificateSubjectRestriction, ClusterTrustBundleAttest, DefaultIngressClass, DefaultStorageClass, DefaultTolerationSeconds, JobValidation, LimitRanger, MutatingAdmissionPolicy, MutatingAdmissionWebhook, NamespaceLifecycle, NodeDeclaredFeatureValidator, PersistentVolumeClaimResize, PodGroupProtection, PodGroupWorkloadExists, PodResizeValidator, PodSecurity, PodTopologyLabels, Priority, ResourceQuota, RuntimeClass, ServiceAccount, StorageObjectInUseProtection, TaintNodesByCondition, ValidatingAdmissionPolicy, ValidatingAdmissionWebhook."),
    row(Admission, "enable-admission-plugins", Strings, "", Used, "Admission plugins to enable in addition to the default ones: AlwaysAdmit, AlwaysDeny, AlwaysPullImages, DenyServiceExternalIPs, EventRateLimit, ExtendedResourceToleration, ImagePolicyWebhook, LimitPodHardAntiAffinityTopology, NamespaceAutoProvision, NamespaceExists, NodeRestriction, OwnerReferencesPermissionEnforcement, PodNodeSelector, PodTolerationRestriction."),
    // Metrics
    row(Metrics, "allow-metric-labels", StringToString, "[]", Used, "Allowed values of metric labels, as metric,label=value1,value2. Other values are reported as \"unexpected\"."),
    row(Metrics, "allow-metric-labels-manifest", String, "", Used, "YAML file with allowed values of metric labels. --allow-metric-labels takes precedence."),
    row(Metrics, "disabled-metrics", Strings, "", Used, "Names of metrics to omit from /metrics."),
    row(Metrics, "show-hidden-metrics-for-version", String, "", Used, "Previous minor version, to show the metrics that were hidden since. This server hides none."),
    // Logs
    row(Logs, "log-flush-frequency", Duration, "5s", Used, "Maximum time that buffered log lines wait before they are written."),
    row(Logs, "log-json-info-buffer-size", Quantity, "", Used, "Buffer size in bytes for info lines with --log-json-split-stream; 0 disables buffering. Requires the LoggingAlphaOptions feature gate."),
    row(Logs, "log-json-split-stream", Bool, "", Used, "With the json log format, write errors to standard error and other lines to standard output. Requires the LoggingAlphaOptions feature gate."),
    row(Logs, "log-text-info-buffer-size", Quantity, "", Used, "Buffer size in bytes for info lines with --log-text-split-stream; 0 disables buffering. Requires the LoggingAlphaOptions feature gate."),
    row(Logs, "log-text-split-stream", Bool, "", Used, "With the text log format, write errors to standard error and other lines to standard output. Requires the LoggingAlphaOptions feature gate."),
    row(Logs, "logging-format", String, "text", Used, "Log format: text or json."),
    row(Logs, "v", Level, "", Used, "Log verbosity: 0 to 3 for info, 4 and 5 for debug, 6 and above for trace."),
    row(Logs, "vmodule", Pattern, "", Used, "Log verbosity per module, such as storage=6,authn=4."),
    // Traces
    row(Traces, "tracing-config-file", String, "", Used, "TracingConfiguration file with the sampling rate and the OpenTelemetry collector (OTLP over gRPC)."),
    // Misc
    row(Misc, "aggregator-reject-forwarding-redirect", Bool, "true", Used, "Return an error instead of forwarding a redirect from an aggregated API server to the client."),
    row(Misc, "allow-privileged", Bool, "", Used, "Allow pods with privileged containers."),
    row(Misc, "coordinated-leadership-lease-duration", Duration, "15s", Used, "Duration of the lease that this server holds to run coordinated leader election."),
    row(Misc, "coordinated-leadership-renew-deadline", Duration, "10s", Used, "Time after which this server gives up the coordinated leader election lease if it cannot renew it."),
    row(Misc, "coordinated-leadership-retry-period", Duration, "2s", Used, "Interval between attempts to acquire or renew the coordinated leader election lease."),
    row(Misc, "enable-aggregator-routing", Bool, "", Used, "Connect to aggregated API servers and webhooks at their endpoint IPs instead of their Service's cluster IP."),
    row(Misc, "enable-logs-handler", Bool, "", Used, "Deprecated: serve the files in /var/log at /logs."),
    row(Misc, "endpoint-reconciler-type", String, "lease", Used, "How the endpoints of the kubernetes Service are maintained: lease, master-count or none."),
    row(Misc, "event-ttl", Duration, "1h0m0s", Used, "Time to retain Events; 0 retains them forever."),
    row(Misc, "kubelet-certificate-authority", String, "", Used, "PEM file with the CA bundle that verifies kubelet serving certificates. If unset, they are not verified."),
    row(Misc, "kubelet-client-certificate", String, "", Used, "PEM file with the client certificate for kubelets. If unset, one is generated."),
    row(Misc, "kubelet-client-key", String, "", Used, "PEM file with the private key for --kubelet-client-certificate."),
    row(Misc, "kubelet-preferred-address-types", Strings, "[Hostname,InternalDNS,InternalIP,ExternalDNS,ExternalIP]", Used, "Node address types for connections to kubelets, in order of preference."),
    row(Misc, "kubelet-timeout", Duration, "5s", NotHere, "Timeout for kubelet requests. As in the Go server, they last as long as the client's request instead."),
    row(Misc, "kubernetes-service-node-port", Int, "", Used, "NodePort of the kubernetes Service. If 0, the Service has type ClusterIP."),
    row(Misc, "max-connection-bytes-per-sec", Int, "", Used, "Bandwidth limit in bytes per second for each direction of an exec, attach, port-forward or upgraded proxy connection; 0 for no limit."),
    row(Misc, "peer-advertise-ip", String, "", Used, "IP address at which peer API servers reach this one. Takes effect with --peer-advertise-port. If unset, --advertise-address and --secure-port are used."),
    row(Misc, "peer-advertise-port", String, "", Used, "Port at which peer API servers reach this one. Takes effect with --peer-advertise-ip."),
    row(Misc, "peer-ca-file", String, "", Used, "PEM file with the CA bundle that verifies peer API servers. With etcd, it enables proxying of requests for resources that only a peer serves."),
    row(Misc, "proxy-client-cert-file", String, "", Used, "PEM file with the front proxy client certificate for aggregated API servers. If unset, one is generated."),
    row(Misc, "proxy-client-key-file", String, "", Used, "PEM file with the private key for --proxy-client-cert-file."),
    row(Misc, "service-account-signing-endpoint", String, "", Used, "Unix socket of an external signer for service account tokens, or @name for an abstract socket."),
    row(Misc, "service-account-signing-key-file", String, "", Used, "PEM file with the private key that signs service account tokens. If unset, one is generated."),
    row(Misc, "service-cluster-ip-range", String, "", Used, "CIDR range for Service cluster IPs, or one IPv4 and one IPv6 range for dual-stack. If unset, 10.0.0.0/24."),
    row(Misc, "service-node-port-range", PortRange, "30000-32767", Used, "Port range for NodePort Services, inclusive."),
    // Deprecated
    row(Deprecated, "apiserver-count", Int, "1", Used, "Number of API servers, for --endpoint-reconciler-type=master-count."),
    row(Deprecated, "audit-webhook-batch-initial-backoff", Duration, "10s", Used, "Former name of --audit-webhook-initial-backoff, which takes precedence."),
    row(Deprecated, "default-watch-cache-size", Int, "100", NotHere, "Default watch cache size. Caches are sized automatically."),
    row(Deprecated, "kubelet-port", Int, "10250", Used, "Kubelet port for nodes that do not report one."),
    row(Deprecated, "kubelet-read-only-port", Int, "10255", NotHere, "Read-only kubelet port, which the server never uses."),
    // Global
    row(Global, "help", Help, "", Used, "Print this help and exit."),
    row(Global, "version", Version, "", Used, "Print the version and exit; --version=raw prints build details."),
];
