//! The `status` subcommand.

use std::{env, time::Duration};

use ::status::{PATH, Report, WINDOW_SECONDS};
use anyhow::{Context as _, Result, bail, ensure};
use flags::{Flag, Parsed, ValueKind};
use outbound::{Call, ClusterClient, KubeconfigFiles};

use super::{Command, print};

pub(super) const COMMAND: Command = Command {
    name: "status",
    summary: "Show a server's problems, busiest clients and largest resources",
    description: "Asks the server of the kubeconfig's context what is wrong, and prints each problem with its \
        next step. Only administrators may ask. Clients, webhook calls, certificates and readiness are those of the \
        replica that answers.\n\n  \
        kube-apiserver status -o html > status.html\n\n\
        The exit status is 1 if there is a problem, if something could not be checked, or if the server does not answer.",
    operands: &[],
    flags: OWN,
    run,
};

#[rustfmt::skip]
pub(super) const KUBECONFIG: Flag = Flag::new("kubeconfig", ValueKind::String, "", "The kubeconfig of an administrator. Unset: the files in $KUBECONFIG, merged, or ~/.kube/config.");
#[rustfmt::skip]
pub(super) const CONTEXT: Flag = Flag::new("context", ValueKind::String, "", "The context of the kubeconfig. Unset: its current context.");
#[rustfmt::skip]
pub(super) const SERVER: Flag = Flag::new("server", ValueKind::String, "", "The replica to ask, as https://HOST:PORT or HOST:PORT. Unset: the context's server.");

#[rustfmt::skip]
const OWN: &[Flag] = &[
    KUBECONFIG,
    CONTEXT,
    SERVER,
    Flag::new("output", ValueKind::String, "text", "The format of the report: text, json or html. Also -o."),
    Flag::new("stuck-after", ValueKind::Duration, "1m0s", "How long a deletion may outlast its grace period before it is a problem."),
    Flag::new("window", ValueKind::Duration, "1m0s", "How far back failed requests, webhook calls and logged errors count, from 1s to 5m."),
];

const CALL: Call = Call { timeout: Duration::from_secs(60), limit: 64 << 20 };

/// Ends the command with status 1, after a report that says why.
#[derive(Debug, thiserror::Error)]
#[error("the server has problems")]
pub(super) struct Unhealthy;

fn run(flags: &Parsed) -> Result<()> {
    if let Some((flag, _)) = flags.arguments().find(|(flag, _)| OWN.iter().all(|own| own.name != *flag)) {
        bail!("--{flag} does not apply to status, which finds the server by --kubeconfig");
    }
    let render = match flags.text("output").as_str() {
        "text" => ::status::to_text,
        "json" => ::status::to_json,
        "html" => ::status::to_html,
        other => bail!("--output: {other:?} is not text, json or html"),
    };
    let runtime = crate::run::runtime()?;
    let report = runtime.block_on(fetch(flags));
    assembly::instance::end_runtime(runtime);
    let report = report?;
    print(&render(&report))?;
    if report.is_healthy() { Ok(()) } else { Err(Unhealthy.into()) }
}

async fn fetch(flags: &Parsed) -> Result<Report> {
    let stuck_after = flags.duration("stuck-after").nanoseconds.div_euclid(1_000_000_000);
    let stuck_after = u32::try_from(stuck_after).ok().context("--stuck-after is negative or too long")?;
    let window = flags.duration("window").nanoseconds / 1_000_000_000;
    ensure!(u64::try_from(window).is_ok_and(|it| WINDOW_SECONDS.contains(&it)), "--window must be from 1s to 5m");
    let client = connect(flags)?.with_user_agent("kube-apiserver-status");
    let body = client.get(&format!("{PATH}?stuckAfterSeconds={stuck_after}&windowSeconds={window}"), CALL).await;
    let body = body.context("cannot get the server's status")?;
    let body = body.with_context(|| format!("the server has no {PATH}; it is the Go server or an older release"))?;
    serde_json::from_slice(&body).context("the server's response is not a status report")
}

/// Returns a client of the server that the flags name. Needs a runtime.
pub(super) fn connect(flags: &Parsed) -> Result<ClusterClient> {
    outbound::read_environment();
    let mut files = kubeconfig(flags).context("set --kubeconfig or $KUBECONFIG")?;
    if flags.is_given("server") {
        let server = flags.text("server");
        let address = server.strip_prefix("https://").unwrap_or(&server);
        ensure!(!address.is_empty() && !address.contains("://"), "--server must be https://HOST:PORT or HOST:PORT");
        files = files.with_server(&format!("https://{address}"));
    }
    Ok(ClusterClient::from_kubeconfigs(files)?)
}

pub(super) fn kubeconfig(flags: &Parsed) -> Option<KubeconfigFiles> {
    let default = env::home_dir().map(|home| home.join(".kube/config")).filter(|path| path.exists());
    let files = KubeconfigFiles::of_flag_or_environment(&flags.text("kubeconfig"));
    Some(files.or(default.as_deref().map(KubeconfigFiles::one))?.with_context(&flags.text("context")))
}
