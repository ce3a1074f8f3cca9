//! The `run-as` subcommand.

use std::{
    ffi::OsString,
    io::{self, IsTerminal as _, Write as _},
    num::NonZeroU16,
    process::ExitStatus,
};

use ::flags::{
    Flag, Parsed,
    ValueKind::{Bool, String as Text, Strings},
};
use ::run_as::{Progress, RunAs};
use anyhow::{Context as _, Result, bail};
use configuration::flags;
use futures_util::future::select_all;
use generic_server::logging::escaped;
use outbound::KubeconfigFiles;
use tokio::{
    signal::unix::{SignalKind, signal},
    sync::watch,
};
use tokio_util::sync::CancellationToken;

use super::Command;

pub(super) const COMMAND: Command = Command {
    name: "run-as",
    summary: "Run a local program in the place of a simulated workload",
    description: "Runs PROGRAM as a container of a workload, in a cluster with --simulate-nodes. It gets the \
        container's environment, and a kubeconfig for the pod's service account in $KUBECONFIG. The Secret, ConfigMap \
        and projected volumes are files below $POD_ROOT, and are kept current. Webhooks, aggregated APIs, the proxy \
        and port-forward reach it on 127.0.0.1. The pods' status follows its probes and its exit, and their log is its \
        output.\n\n  \
        kube-apiserver run-as deployment/operator -n system -- go run ./cmd\n\n\
        Put -- before PROGRAM. In its arguments, $(POD_ROOT) is replaced, and so is $(NAME) if the container defines \
        that variable. It is restarted when its pod is replaced, and when it exits, so does this command, with the same status.",
    operands: &["KIND/NAME", "PROGRAM..."],
    flags: OWN,
    run,
};

#[rustfmt::skip]
const OWN: &[Flag] = &[
    Flag::new("kubeconfig", Text, "", "The kubeconfig of an administrator. Unset: the files in $KUBECONFIG, merged."),
    Flag::new("context", Text, "", "The context of the kubeconfig. Unset: its current context."),
    Flag::new("namespace", Text, "", "The workload's namespace. Unset: that of the kubeconfig's context. Also -n."),
    Flag::new("container", Text, "", "The container. Unset: the pod's default container, or its first. Also -c."),
    Flag::new("local-port", Strings, "", "PORT=LOCAL_PORT, if the program listens on another port than the container would."),
    Flag::new("mount", Bool, "", "Show the program the volumes at their real paths, in a user namespace. Only on Linux."),
    Flag::new("host-volume", Strings, "", "A volume at whose path the program may read and change this machine's own files."),
    Flag::new("debugger", Bool, "", "Do not stop the program when a probe fails, and send its output only to the terminal, not to the pod's log."),
];

/// Ends the command with the program's status.
#[derive(Debug, thiserror::Error)]
#[error("the program exited with status {0}")]
pub(super) struct Exited(pub(super) u8);

pub(super) fn parse(mut arguments: impl Iterator<Item = OsString>) -> Parsed {
    let spelled_out = |argument: OsString| match argument.to_str().and_then(|text| text.split_at_checked(2)) {
        Some(("-n", rest)) if rest.is_empty() || rest.starts_with('=') => format!("--namespace{rest}").into(),
        Some(("-c", rest)) if rest.is_empty() || rest.starts_with('=') => format!("--container{rest}").into(),
        _ => argument,
    };
    let own: Vec<_> = arguments.by_ref().take_while(|argument| argument != "--").map(spelled_out).collect();
    let mut parsed = flags::parse_all(own, OWN, usize::MAX);
    parsed.operands.extend(arguments);
    parsed
}

fn run(flags: &Parsed) -> Result<()> {
    if let Some((flag, _)) = flags.arguments().find(|(flag, _)| OWN.iter().all(|own| own.name != *flag)) {
        bail!("--{flag} does not apply to run-as; put -- before the program and its flags");
    }
    let mut options = RunAs::new(&flags.operands[0].to_string_lossy(), &flags.text("namespace"), &flags.operands[1..]);
    options.container = flags.is_given("container").then(|| flags.text("container"));
    (options.mount, options.interactive) = (flags.bool("mount"), io::stdin().is_terminal());
    options.debugger = flags.bool("debugger");
    options.host_volumes.extend(flags.list("host-volume"));
    for pair in flags.list("local-port") {
        let port = |text: &str| text.parse().ok().map(NonZeroU16::get);
        let ports = pair.split_once('=').and_then(|(from, to)| port(from).zip(port(to)));
        options.ports.extend([ports.with_context(|| format!("--local-port: {pair:?} is not PORT=LOCAL_PORT"))?]);
    }
    let kubeconfig = KubeconfigFiles::of_flag_or_environment(&flags.text("kubeconfig"));
    let kubeconfig = kubeconfig.context("set --kubeconfig or $KUBECONFIG")?.with_context(&flags.text("context"));
    let status = crate::run::runtime()?.block_on(attend(kubeconfig, &options))?;
    match status.map(::run_as::exit_code) {
        None | Some(0) => Ok(()),
        Some(code) => Err(Exited(code).into()),
    }
}

/// Prints the run's progress, and stops it at a signal.
async fn attend(kubeconfig: KubeconfigFiles, options: &RunAs) -> Result<Option<ExitStatus>> {
    let ((sender, mut progress), stop) = (watch::channel(Progress::default()), CancellationToken::new());
    // After any other signal, the program's watchdog cleans up.
    let mut kinds = vec![
        SignalKind::terminate(),
        SignalKind::hangup(),
        SignalKind::quit(),
        SignalKind::alarm(),
        SignalKind::user_defined1(),
        SignalKind::user_defined2(),
    ];
    // A terminal sends SIGINT to the program too, and a debugger only pauses at it.
    if !options.interactive {
        kinds.push(SignalKind::interrupt());
    }
    let mut signals = kinds.into_iter().map(signal).collect::<io::Result<Vec<_>>>()?;
    let mut running = ::run_as::run_in_context(kubeconfig, options, &sender, &stop);
    loop {
        tokio::select! {
            biased;
            _ = progress.changed() => {
                let line = format!("run-as: {}\n", escaped(&progress.borrow_and_update().to_string()));
                let _ = io::stderr().write_all(line.as_bytes());
            }
            _ = select_all(signals.iter_mut().map(|signal| Box::pin(signal.recv()))) => stop.cancel(),
            ended = &mut running => return ended,
        }
    }
}
