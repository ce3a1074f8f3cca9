//! Runs git, kustomize, kubectl and helm, within limits of time and output.

use std::{
    env, io,
    path::PathBuf,
    process::{Command, Stdio},
    time::Duration,
};

use tokio::{
    io::{AsyncRead, AsyncReadExt as _},
    runtime::Handle,
};

use crate::sandbox::{ProcessGroup, Sandbox};

const MAX_TIME: Duration = Duration::from_secs(300);
const MAX_OUTPUT: u64 = 128 << 20;

/// Why a program has given no output.
#[derive(Debug, thiserror::Error)]
#[error("{said}")]
pub(crate) struct Failure {
    pub(crate) said: String,
    /// Whether it has ended with status 1, and so has neither crashed nor passed a limit.
    pub(crate) is_refusal: bool,
}

/// Finds a program on `PATH`.
pub(crate) fn find(name: &str) -> Option<PathBuf> {
    env::split_paths(&env::var_os("PATH").unwrap_or_default())
        .map(|directory| directory.join(name))
        .find(|path| path.is_file())
}

/// Returns what a program prints, or why it has failed. It may use the terminal, as kubectl does for a login.
pub(crate) fn output(command: Command) -> Result<Vec<u8>, String> {
    run(command, None, None).map_err(|failure| failure.said)
}

/// Like [`output`], and ends the program's children with it.
pub(crate) fn output_in_group(mut command: Command, sandbox: Option<&Sandbox>) -> Result<Vec<u8>, Failure> {
    let group = ProcessGroup::around(&mut command);
    run(command, Some(group), sandbox)
}

fn run(mut command: Command, group: Option<ProcessGroup>, sandbox: Option<&Sandbox>) -> Result<Vec<u8>, Failure> {
    let name = command.get_program().display().to_string();
    // Whoever calls git, it fetches nothing.
    command.env("GIT_ALLOW_PROTOCOL", "none").env("GIT_LFS_SKIP_SMUDGE", "1");
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let run = async {
        let runtime = Handle::current();
        let spawn = move || {
            let _context = runtime.enter();
            tokio::process::Command::from(command).kill_on_drop(true).spawn()
        };
        let mut child = match sandbox {
            Some(sandbox) => sandbox.enter(spawn)?,
            None => spawn()?,
        };
        let group = group.map(|group| group.joined_by(child.id()));
        if let Some((sandbox, process)) = sandbox.zip(child.id()) {
            sandbox.limit(process)?;
        }
        let (out, errors) = (child.stdout.take(), child.stderr.take());
        let wait = async {
            let status = child.wait().await;
            // Its children would keep the pipes open.
            drop(group);
            status
        };
        let all = futures_util::future::try_join3(read(out), read(errors), wait);
        tokio::time::timeout(MAX_TIME, all).await?
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    match runtime.and_then(|runtime| runtime.block_on(run)) {
        Ok((out, _, status)) if status.success() => Ok(out),
        Ok((_, errors, status)) => {
            let errors = String::from_utf8_lossy(&errors);
            // A Go program that crashes lists its stacks after the cause.
            let said = errors.split("\n\nruntime stack:").next().unwrap_or_default().trim();
            let said = if said.is_empty() { format!("{name} ended with {status}") } else { said.to_owned() };
            Err(Failure { said, is_refusal: status.code() == Some(1) })
        }
        Err(error) => Err(Failure { said: format!("cannot run {name}: {error}"), is_refusal: false }),
    }
}

async fn read(pipe: Option<impl AsyncRead + Unpin>) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if let Some(pipe) = pipe
        && pipe.take(MAX_OUTPUT + 1).read_to_end(&mut bytes).await? as u64 > MAX_OUTPUT
    {
        return Err(io::Error::other(format!("it prints more than {} MiB", MAX_OUTPUT >> 20)));
    }
    Ok(bytes)
}
