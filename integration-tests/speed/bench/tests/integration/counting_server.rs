//! Runs this executable as a server that counts its allocations.

use std::{
    alloc::System,
    env,
    io::{self, Write as _},
    os::unix::net::{UnixListener, UnixStream},
    path::Path,
};

use anyhow::{Context as _, Result};
use stats_alloc::{INSTRUMENTED_SYSTEM, StatsAlloc};

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

/// The variable with the path of a socket. Whoever connects gets the number of allocations so far, and their bytes.
pub(crate) const SOCKET: &str = "ALLOCATIONS_SOCKET";

/// Returns the command that starts the server. Its flags follow.
pub(crate) fn command() -> Result<Vec<String>> {
    let this = env::current_exe()?.display().to_string();
    Ok([&this, "--ignored", "--exact", "counting_server::serve", "--nocapture", "--"].map(String::from).to_vec())
}

/// Returns the number of allocations that a server has made.
pub(crate) fn allocations(socket: &Path) -> Result<usize> {
    let counts = io::read_to_string(UnixStream::connect(socket)?)?;
    Ok(counts.split_once(' ').context("two counts")?.0.parse()?)
}

#[test]
#[ignore = "not a test: the server that other tests start"]
fn serve() -> Result<()> {
    let listener = UnixListener::bind(env::var_os(SOCKET).context(SOCKET)?)?;
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let stats = ALLOCATOR.stats();
            let _ = write!(stream, "{} {}", stats.allocations + stats.reallocations, stats.bytes_allocated);
        }
    });
    let code = kube_apiserver::main(env::args_os().skip_while(|argument| argument != "--").skip(1));
    anyhow::bail!("the server ended with {code:?}")
}
