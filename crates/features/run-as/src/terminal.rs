//! Restores the terminal, which a debugger that is killed leaves without echo.

use std::process::{Command, Stdio};

/// The settings of the terminal on standard input. Dropping it puts them back.
pub(crate) struct Terminal(String);

impl Terminal {
    pub(crate) fn save() -> Option<Self> {
        settings().map(Terminal)
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        if settings().is_some_and(|now| now != self.0) {
            // A debugger may have given the foreground to its own child.
            let _ = Command::new("/bin/sh").args(["-c", r#"trap '' TTOU; stty "$0""#, &self.0]).status();
        }
    }
}

fn settings() -> Option<String> {
    let output = Command::new("stty").arg("-g").stdin(Stdio::inherit()).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
