//! Runs the server as a process: with logging, signals, and messages for the operator and systemd.

use std::{io::Write as _, net::TcpListener};

use anyhow::{Context as _, Result};
use assembly::{
    chain::{Environment, stores::StoppedWaiting},
    instance::{self, Instance},
};
use configuration::{
    config::Config,
    flags::{AddedFlags, VARIABLE},
    record::shell_word,
};
use flags::Parsed;
use generic_server::{logging, transport::Lifecycle};

use crate::activation;

/// Runs the server until a signal or `--idle-exit` ends it. The flags include those `added` by the environment.
pub(crate) fn server(flags: &Parsed, added: Option<&AddedFlags>) -> Result<()> {
    platform::disable_huge_pages();
    let socket = activation::socket()?;
    let address = socket.as_ref().map(TcpListener::local_addr).transpose().context("LISTEN_FDS")?;
    let activated = address.map(|address| activation::with_address(flags, address)).transpose()?;
    let flags = activated.as_ref().unwrap_or(flags);
    let config = instance::read_config(flags, |config| logging::start(&config.logging));
    let config = config.inspect_err(|_| logging::finish())?;
    if let Some(added) = added {
        tracing::info!(flags = %added, "added the flags in {VARIABLE}");
    }
    platform::raise_descriptor_limit();
    #[cfg(feature = "jemalloc")]
    platform::memory::dedicate(generic_server::metrics::allocated_bytes);
    let environment = Environment { socket, ..Environment::default() };
    let ended = runtime()?.block_on(run(flags, config, &environment));
    logging::finish();
    ended
}

/// Builds the runtime of a process.
pub(crate) fn runtime() -> std::io::Result<tokio::runtime::Runtime> {
    instance::runtime_builder().build()
}

async fn run(flags: &Parsed, config: Config, environment: &Environment) -> Result<()> {
    let lifecycle = Lifecycle::new(config.serving.shutdown.clone());
    lifecycle.listen_for_signals().context("cannot listen for signals")?;
    let instance = match Instance::launch(flags, config, &lifecycle, environment).await {
        Err(stopped) if stopped.is::<StoppedWaiting>() => {
            tracing::info!("{stopped}");
            return Ok(());
        }
        launched => launched?,
    };
    if let Some(path) = &instance.kubeconfig {
        say(&format!("export KUBECONFIG={}", shell_word(path)));
    }
    tracing::info!(version = instance.config.version, port = instance.server.address().port(), "serving");
    if instance.server.ready().await.is_ok() {
        notify("READY=1");
        say("ready");
    }
    lifecycle.requested().cancelled().await;
    notify("STOPPING=1");
    instance.wait().await
}

/// Prints a line for the operator. A closed standard output is not fatal.
fn say(line: &str) {
    let _ = writeln!(std::io::stdout(), "{line}");
}

/// Reports a state to systemd, if the unit has `Type=notify`.
fn notify(state: &str) {
    if let Err(error) = platform::notify_service_manager(state) {
        tracing::warn!(state, %error, "cannot notify the service manager at $NOTIFY_SOCKET");
    }
}
