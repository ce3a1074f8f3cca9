//! The `kubeconfig` subcommand.

use std::{io::Write as _, net::SocketAddr, path::Path};

use anyhow::{Context as _, Result, anyhow, ensure};
use apimachinery::{
    config::redact_urls,
    meta::{TimeForm, Timestamp, names::dns1123_label},
};
use configuration::{config::Config, pem_files::PemFiles, record};
use flags::{Flag, Parsed, ValueKind};
use generic_server::config_files::plain_io_error;
use pki::{ClientCertificate, Cluster, EntryNames, Issued, Pki, User};
use x509::{Purpose, Roots, pem::Pem};

use super::{
    Command,
    restore::warning,
    revoke::{Copies, SETTLE, listing},
};

pub(super) const COMMAND: Command = Command {
    name: "kubeconfig",
    summary: "Issue a kubeconfig for a user, groups and lifetime.",
    description: "Signs a new client certificate with the CA in --data-dir, and prints a self-contained kubeconfig. \
                  The server may be running or not. The certificate is recorded there, without its key. For a server with \
                  --client-ca-file, pass a CA that it trusts in --cluster-signing-cert-file and \
                  --cluster-signing-key-file.\n\n\
                  With RBAC, the user has no permissions until a role is bound to it or to one of its groups. To \
                  take a certificate back, use the revoke command.",
    operands: &[],
    flags: &[
        Flag::new("user", ValueKind::String, "", "The user name. Required, except with --list."),
        Flag::new("group", ValueKind::StringArray, "", "A group of the user. Repeat the flag for several groups."),
        Flag::new("ttl", ValueKind::Duration, "720h0m0s", "How long the certificate is valid, such as 8h."),
        Flag::new(
            "server",
            ValueKind::String,
            "",
            "The server's URL, such as https://api.example.com:6443. Unset: from --external-hostname or \
             --advertise-address, or else as in admin.kubeconfig.",
        ),
        Flag::new(
            "cluster-name",
            ValueKind::String,
            EntryNames::LOCAL,
            "What the kubeconfig calls the cluster. Kubeconfigs with different names can be merged.",
        ),
        Flag::new("namespace", ValueKind::String, "", "The context's namespace."),
        Flag::new("output", ValueKind::String, "", "A new file to write, with mode 0600. Unset: standard output."),
        Flag::new("list", ValueKind::Bool, "", "List the certificates that this command has issued, and issue none."),
    ],
    run,
};

/// The limit on the length of all names together, which keeps the certificate within a TLS handshake message.
const MAX_NAMES_BYTES: usize = 16 << 10;

/// The server's flags that decide which certificates it accepts, and how clients reach it.
const USED: [&str; 12] = [
    "advertise-address",
    "bind-address",
    "cert-dir",
    "client-ca-file",
    "cluster-signing-*-file",
    "data-dir",
    "etcd-servers",
    "external-hostname",
    "root-ca-file",
    "secure-port",
    "service-cluster-ip-range",
    "tls-*",
];

fn run(flags: &Parsed) -> Result<()> {
    let all = &record::complete(flags);
    if all.bool("list") {
        for flag in ["user", "group", "ttl", "server", "cluster-name", "namespace", "output"] {
            ensure!(!all.is_given(flag), "--list cannot be combined with --{flag}");
        }
        return listing::issued(Copies::load(all)?);
    }
    let flags = &record::only(all, &USED);
    let (user, server) = (user(flags)?, server(flags)?);
    let names = entry_names(flags, &user.name)?;
    PemFiles::check(flags)?;
    let config = Config::from_flags(flags)?;
    let (credentials, not_after) = user.issue(&config.pki())?;
    let (pki, _) = Pki::inspect(&config.pki());
    let mut cluster = cluster(flags, &config, &pki)?;
    if let Some((url, host)) = server {
        // A server name means that the operator's certificate is served, and a generated one is a leftover.
        if cluster.server_name.is_none() {
            warn_if_not_covered(&config, &host);
        }
        cluster = Cluster { server: url, server_name: None, ..cluster };
    }
    let text = cluster.kubeconfig(&names, &credentials);
    match flags.text("output").as_str() {
        "" | "-" => std::io::stdout().write_all(text.as_bytes())?,
        path => create(Path::new(path), &text)?,
    }
    let expiry = Timestamp::new(not_after, 0).text(TimeForm::Seconds);
    note(&format!("Issued a certificate for {:?} that expires at {expiry}.", user.name));
    if user.groups.iter().any(|group| group == auth::User::MASTERS) {
        warning(
            "system:masters bypasses authorization, so no role or binding limits this user; prefer a binding to cluster-admin",
        );
    }
    let certificate = ClientCertificate::from_pem(&credentials.certificate).context("the certificate is malformed")?;
    // Whoever has the CA's key can issue without the server's directory, so neither of these is an error.
    if let Err(error) = Issued::append(&config.data_dir, std::slice::from_ref(&certificate)) {
        warning(&format!("the certificate is not recorded: {error}"));
    }
    if let Err(error) = exempt(all, &certificate) {
        warning(&format!("if this user was just revoked, the new certificate may be refused too: {error:#}"));
    }
    Ok(())
}

/// Keeps an earlier revocation of the user from covering a new certificate, which is backdated, and from denying its
/// access reviews.
fn exempt(flags: &Parsed, certificate: &ClientCertificate) -> Result<()> {
    let mut copies = Copies::load(flags)?;
    let is_exempted = copies.list.exempt(certificate);
    let is_identified = copies.list.identify(certificate);
    if !is_exempted && !is_identified {
        return copies.complete().map(drop);
    }
    copies.save()?;
    std::thread::sleep(SETTLE);
    Ok(())
}

fn user(flags: &Parsed) -> Result<User> {
    let mut groups = flags.list("group");
    groups.sort_unstable();
    groups.dedup();
    let user = User { name: flags.text("user"), groups, lifetime: flags.duration("ttl").positive() };
    ensure!(!user.name.is_empty(), "--user is required; see kube-apiserver kubeconfig --help");
    ensure!(user.groups.iter().all(|group| !group.is_empty()), "--group must not be empty");
    ensure!(user.lifetime.as_secs() > 0, "--ttl must be at least 1s");
    // Each name also takes some bytes to encode.
    let size: usize = user.groups.iter().chain([&user.name]).map(|name| name.len() + 16).sum();
    ensure!(size <= MAX_NAMES_BYTES, "--user and --group are too long for a certificate ({MAX_NAMES_BYTES} bytes)");
    Ok(user)
}

/// Names the entries, so that those of another cluster or namespace do not replace them in a merge.
fn entry_names(flags: &Parsed, user: &str) -> Result<EntryNames> {
    let cluster = flags.text("cluster-name");
    ensure!(!cluster.is_empty(), "--cluster-name must not be empty");
    let qualified = format!("{user}@{cluster}");
    let mut names = EntryNames { context: qualified.clone(), ..EntryNames::local(user) };
    if cluster != EntryNames::LOCAL {
        names = EntryNames { cluster, user: qualified, ..names };
    }
    let namespace = flags.text("namespace");
    if !namespace.is_empty() {
        ensure!(dns1123_label(&namespace).is_empty(), "--namespace: {namespace:?} is not a namespace's name");
        names.context = format!("{}/{namespace}", names.context);
        names.namespace = Some(namespace);
    }
    Ok(names)
}

/// Returns the URL in `--server`, and its host.
fn server(flags: &Parsed) -> Result<Option<(String, String)>> {
    let url = flags.text("server");
    if url.is_empty() {
        return Ok(None);
    }
    let uri = url.parse::<http::Uri>().ok().filter(|uri| uri.scheme_str() == Some("https"));
    let authority = uri.as_ref().and_then(http::Uri::authority);
    let host = authority.filter(|it| !it.host().is_empty() && (it.as_str() == it.host() || it.port().is_some()));
    let host =
        host.ok_or_else(|| anyhow!("--server: {:?} is not a URL such as https://HOST:6443", redact_urls(&url)))?;
    Ok(Some((url.clone(), host.host().trim_matches(['[', ']']).to_owned())))
}

/// Returns the server that the flags describe. What they leave open comes from `admin.kubeconfig`, so that `--data-dir`
/// alone is enough.
fn cluster(flags: &Parsed, config: &Config, pki: &Pki) -> Result<Cluster> {
    let serving = &config.serving;
    // A server with another client CA does not maintain that file.
    let recorded =
        Cluster::read(&config.data_dir.join("admin.kubeconfig")).filter(|_| config.authentication.client_ca.is_none());
    let mut address = SocketAddr::new(serving.bind.address, serving.bind.port);
    if let Some(used) = recorded.as_ref().and_then(|it| it.server.strip_prefix("https://")?.parse::<SocketAddr>().ok())
    {
        if !flags.is_given("bind-address") {
            address.set_ip(used.ip());
        }
        if !flags.is_given("secure-port") || address.port() == 0 {
            address.set_port(used.port());
        }
    }
    ensure!(
        address.port() != 0 || flags.is_given("server"),
        "the server's port is unknown because of --secure-port=0; pass --server"
    );
    let mut cluster = pki.cluster(address)?;
    if let Some(recorded) = recorded.filter(|_| serving.certificate.is_none()) {
        cluster = Cluster { server: cluster.server, ..recorded };
    }
    if !serving.external_hostname.is_empty() || serving.advertise_address.is_some() {
        cluster.server = format!("https://{}", assembly::chain::identity::external_address(config, address));
    }
    ensure!(
        !cluster.authorities.is_empty(),
        "no serving certificate in {}; pass the server's --data-dir, or its --tls-cert-file and --tls-private-key-file",
        config.data_dir.display()
    );
    Ok(cluster)
}

/// Warns if the generated serving certificate is not valid for a host.
fn warn_if_not_covered(config: &Config, host: &str) {
    let dir = config.serving.certificate_dir.clone().unwrap_or_else(|| config.data_dir.join("pki"));
    let content = std::fs::read(dir.join("apiserver.crt")).ok().filter(|_| config.serving.certificate.is_none());
    let Some((chain, leaf)) = content.and_then(|content| Pem::parse(&content).chain().ok()) else { return };
    if Roots::from_der(&chain).verify(&leaf, &[], Purpose::Server(host), leaf.not_after()).is_err() {
        note(&format!(
            "Warning: the serving certificate does not cover {host}; start the server with --tls-san={host}"
        ));
    }
}

/// Creates a file with mode 0600, whole or not at all. An existing file may hold other credentials, so it is refused.
fn create(path: &Path, text: &str) -> Result<()> {
    let write = || {
        let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
        std::fs::metadata(dir)?;
        let mut file = tempfile::NamedTempFile::new_in(dir)?;
        file.write_all(text.as_bytes())?;
        file.as_file().sync_all()?;
        file.persist_noclobber(path).map(drop).map_err(|error| error.error)
    };
    write().map_err(|error| anyhow!("--output: {}: {}", path.display(), plain_io_error(&error)))
}

/// Prints a line on standard error, which may be closed.
pub(super) fn note(line: &str) {
    let _ = writeln!(std::io::stderr(), "{line}");
}
