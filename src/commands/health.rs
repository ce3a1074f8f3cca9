//! The `health` subcommand.

use std::{
    net::{Ipv4Addr, SocketAddr},
    path::Path,
};

use anyhow::{Result, bail, ensure};
use assembly::instance;
use configuration::{config::Config, record};
use flags::{Flag, Parsed, ValueKind};
use outbound::{Call, ContentSource, HttpsClient, Identity, Kubeconfig, Trust};

use super::{Command, print};

pub(super) const COMMAND: Command = Command {
    name: "health",
    summary: "Exit with 0 if the server on this machine is ready.",
    description: "Asks the server of --data-dir for /readyz, and prints ok or the checks that fail. It is the health \
                  check of a container, whose image has no shell.\n\n\
                  It uses admin.kubeconfig. If the server has --client-ca-file, or you pass --bind-address or \
                  --secure-port, it asks as a kubelet does: anonymously, and without verifying the certificate.",
    operands: &[],
    flags: &[
        Flag::new("live", ValueKind::Bool, "", "Ask for /livez, which fails only if a restart may help."),
        Flag::new("timeout", ValueKind::Duration, "5s", "How long to wait for the answer."),
    ],
    run,
};

const ADDRESS: [&str; 2] = ["bind-address", "secure-port"];

fn run(given: &Parsed) -> Result<()> {
    let flags = record::complete(given);
    let (path, state) = if flags.bool("live") { ("livez", "live") } else { ("readyz", "ready") };
    let call = Call { timeout: flags.duration("timeout").positive(), limit: 1 << 20 };
    ensure!(!call.timeout.is_zero(), "--timeout must be positive");
    let runtime = crate::run::runtime()?;
    let answer = runtime.block_on(async {
        let (server, client) =
            if flags.text("client-ca-file").is_empty() && !ADDRESS.iter().any(|it| given.is_given(it)) {
                administrator(&configuration::config::data_dir(&flags))?
            } else {
                anonymous(&flags)?
            };
        anyhow::Ok(outbound::get(&client, &format!("{server}/{path}"), None, call).await?)
    });
    instance::end_runtime(runtime);
    let answer = answer?;
    if answer.status == 200 {
        return print("ok\n");
    }
    let body = String::from_utf8_lossy(&answer.body);
    let failed: Vec<_> = body.lines().filter_map(|line| line.strip_prefix("[-]")?.split(' ').next()).collect();
    ensure!(failed.is_empty(), "the server is not {state}; these checks fail: {}", failed.join(", "));
    bail!("/{path} answered {}", answer.status_line())
}

/// Returns the server's URL, and a client with the administrator's certificate.
fn administrator(data_dir: &Path) -> Result<(String, HttpsClient)> {
    use ContentSource::Inline;
    let file = data_dir.join("admin.kubeconfig");
    let shown = file.display();
    ensure!(file.try_exists().unwrap_or(true), "{shown} does not exist; pass the server's --data-dir or --secure-port");
    let config = Kubeconfig::load(&file)?;
    let (Some(Inline(bundle)), Some((Inline(certificate), Inline(key)))) = (config.authorities, config.identity) else {
        bail!("{shown} lacks the certificates that the server wrote; pass --secure-port");
    };
    let identity = Identity { certificate, key, files: None };
    Ok((config.server, outbound::client(Trust::Bundle(&bundle), config.server_name, Some(&identity))?))
}

/// Returns the server's URL, and a client that has nothing to give away.
fn anonymous(flags: &Parsed) -> Result<(String, HttpsClient)> {
    // The other settings have their defaults, whose errors say nothing about the running server.
    let bind = Config::with_errors(&record::only(flags, &ADDRESS)).0.serving.bind;
    ensure!(bind.port != 0, "the server's port is unknown; pass it in --secure-port");
    let ip = if bind.address.is_unspecified() { Ipv4Addr::LOCALHOST.into() } else { bind.address };
    Ok((format!("https://{}", SocketAddr::new(ip, bind.port)), outbound::client(Trust::Anybody, None, None)?))
}
