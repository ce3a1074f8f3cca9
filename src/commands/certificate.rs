//! The `certificate` subcommand.

use std::{net::IpAddr, path::Path, time::Duration};

use anyhow::{Result, ensure};
use apimachinery::meta::{TimeForm, Timestamp, names};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use configuration::config;
use flags::{Flag, Parsed, ValueKind};
use pki::{SERVICE_CA, Service, ServiceCertificate};

use super::{Command, kubeconfig::note, print, restore::warning};

pub(super) const COMMAND: Command = Command {
    name: "certificate",
    summary: "Issue a serving certificate for a webhook or aggregated server",
    description: "Signs a certificate for SERVICE.NAMESPACE.svc with a CA that the first run makes in --data-dir. That \
                  CA is trusted only where a caBundle names it. The server may be running or not. Pass either \
                  --output-dir or --secret.\n\n\
                  To renew the certificate, run the same command again. The caBundle stays the same.",
    operands: &[],
    flags: &[
        Flag::new("service", ValueKind::String, "", "The name of the Service. Required."),
        Flag::new("namespace", ValueKind::String, "default", "The namespace of the Service and the Secret."),
        Flag::new("host", ValueKind::StringArray, "", "A further DNS name or IP address. Repeatable."),
        Flag::new("ttl", ValueKind::Duration, "8760h0m0s", "How long the certificate is valid."),
        Flag::new(
            "output-dir",
            ValueKind::String,
            "",
            "Write tls.crt, tls.key and ca.crt to this directory, and print the caBundle.",
        ),
        Flag::new(
            "secret",
            ValueKind::String,
            "",
            "Print a TLS Secret of this name, for kubectl apply. Its ca.crt is the caBundle.",
        ),
    ],
    run,
};

/// The limit on `--host`, which keeps the certificate within a TLS handshake message.
const MAX_HOSTS: usize = 100;
/// The limit on `--ttl`, which keeps the certificate within the lifetime of its CA.
const MAX_TTL: Duration = Duration::from_secs(87_600 * 3600);

fn run(flags: &Parsed) -> Result<()> {
    let service = service(flags)?;
    let (dir, secret) = (flags.text("output-dir"), flags.text("secret"));
    ensure!(dir.is_empty() != secret.is_empty(), "pass either --output-dir or --secret");
    ensure!(dir != "-", "--output-dir must be a directory; to print the certificate, use --secret");
    let data_dir = config::data_dir(flags);
    backup::refuse_interrupted_restore(&data_dir)?;
    backup::refuse_lost_service_ca(&data_dir)?;
    let ca = data_dir.join(SERVICE_CA.public);
    let is_remade = data_dir.join(SERVICE_CA.private).exists() && !ca.exists();
    let issued = if secret.is_empty() {
        let issued = service.issue_into(&data_dir, Path::new(&dir))?;
        print(&format!("{}\n", STANDARD.encode(&issued.ca)))?;
        issued
    } else {
        check_name(flags, "secret", names::dns1123_subdomain)?;
        let issued = service.issue(&data_dir)?;
        print(&manifest(&secret, &flags.text("namespace"), &issued))?;
        issued
    };
    if issued.is_ca_new {
        note(&format!("Made a new CA in {}. No earlier caBundle or backup has it.", ca.display()));
    } else if is_remade {
        note(&format!(
            "Made the missing {} anew from its key. Earlier caBundles differ, but still work.",
            ca.display()
        ));
    }
    if let Err(error) = backup::record_service_ca(&data_dir) {
        warning(&format!("a loss of the CA would go unnoticed until the server has restarted: {error:#}"));
    }
    let host = format!("{}.{}.svc", flags.text("service"), flags.text("namespace"));
    let expiry = Timestamp::new(issued.not_after, 0).text(TimeForm::Seconds);
    note(&format!("Issued a certificate for {host} that expires at {expiry}."));
    Ok(())
}

fn service(flags: &Parsed) -> Result<Service> {
    ensure!(flags.is_given("service"), "--service is required; see kube-apiserver certificate --help");
    check_name(flags, "service", names::dns1123_label)?;
    check_name(flags, "namespace", names::dns1123_label)?;
    let hosts = flags.list("host");
    ensure!(hosts.len() <= MAX_HOSTS, "--host can be given at most {MAX_HOSTS} times");
    for host in &hosts {
        ensure!(is_host(host), "--host: {host:?} is not one DNS name or IP address, without a scheme or port");
    }
    let lifetime = flags.duration("ttl").positive();
    ensure!(lifetime.as_secs() > 0 && lifetime <= MAX_TTL, "--ttl must be from 1s to {}h", MAX_TTL.as_secs() / 3600);
    Ok(Service::new(&flags.text("service"), &flags.text("namespace"), &hosts, lifetime))
}

fn check_name(flags: &Parsed, flag: &str, rule: fn(&str) -> Vec<String>) -> Result<()> {
    let name = flags.text(flag);
    let errors = rule(&name);
    ensure!(errors.is_empty(), "--{flag}: {name:?} is invalid: {}", errors.join("; "));
    Ok(())
}

fn is_host(host: &str) -> bool {
    let name = host.strip_prefix("*.").unwrap_or(host).to_ascii_lowercase();
    let is_name = host.len() <= 253 && name.split('.').all(|label| names::dns1123_label(label).is_empty());
    // Such a name is a mistyped address.
    let ends_in_number = name.rsplit('.').next().is_some_and(|last| last.bytes().all(|byte| byte.is_ascii_digit()));
    host.parse::<IpAddr>().is_ok() || is_name && !ends_in_number
}

/// Renders a Secret. Names are quoted, because YAML takes some for numbers or booleans.
fn manifest(name: &str, namespace: &str, issued: &ServiceCertificate) -> String {
    let data = issued.files().map(|(key, pem)| format!("  {key}: {}\n", STANDARD.encode(pem))).concat();
    format!(
        "apiVersion: v1\nkind: Secret\nmetadata:\n  name: \"{name}\"\n  namespace: \"{namespace}\"\n\
         type: kubernetes.io/tls\ndata:\n{data}"
    )
}
