//! Runs git, kustomize, kubectl and helm, within limits of time and output.

use std::{
    env, io,
    process::{Command, Stdio},
    time::Duration,
};

use tokio::io::{AsyncRead, AsyncReadExt as _};

const MAX_TIME: Duration = Duration::from_secs(300);
const MAX_OUTPUT: u64 = 128 << 20;

/// Returns whether `PATH` has a program.
pub(crate) fn exists(name: &str) -> bool {
    env::split_paths(&env::var_os("PATH").unwrap_or_default()).any(|directory| directory.join(name).is_file())
}

/// Returns what a program prints, or why it has failed.
pub(crate) fn output(mut command: Command) -> Result<Vec<u8>, String> {
    let name = command.get_program().display().to_string();
    // Whoever calls git, it fetches nothing.
    command.env("GIT_ALLOW_PROTOCOL", "none").env("GIT_LFS_SKIP_SMUDGE", "1");
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let run = async {
        let mut child = tokio::process::Command::from(command).kill_on_drop(true).spawn()?;
        let (out, errors) = (child.stdout.take(), child.stderr.take());
        let all = futures_util::future::try_join3(read(out), read(errors), child.wait());
        tokio::time::timeout(MAX_TIME, all).await?
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    match runtime.and_then(|runtime| runtime.block_on(run)) {
        Ok((out, _, status)) if status.success() => Ok(out),
        Ok((_, errors, status)) if errors.is_empty() => Err(format!("{name} ended with {status}")),
        Ok((_, errors, _)) => Err(String::from_utf8_lossy(&errors).trim().to_owned()),
        Err(error) => Err(format!("cannot run {name}: {error}")),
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
