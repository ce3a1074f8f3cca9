//! A process group that does not outlive its owner.

use std::{
    os::unix::process::CommandExt as _,
    process::{Child, Command, Stdio},
};

use rustix::process::{Pid, Signal, kill_process_group};

/// Its members are killed when it is dropped. Where there is a `/bin/sh`, they are also killed when this process ends,
/// even by SIGKILL.
pub(crate) struct ProcessGroup {
    id: Option<Pid>,
    /// A shell that leads the group, and waits for the end of its input.
    watcher: Option<Child>,
}

impl ProcessGroup {
    /// Prepares a group, which `command` will join.
    pub(crate) fn around(command: &mut Command) -> ProcessGroup {
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", "read line; kill -s KILL 0"]).env_clear().process_group(0);
        let watcher = shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().ok();
        let id = watcher.as_ref().map(Pid::from_child);
        command.process_group(Pid::as_raw(id));
        ProcessGroup { id, watcher }
    }

    /// Takes the ID of the command's process, which leads the group if there is no shell.
    #[must_use]
    pub(crate) fn joined_by(mut self, process: Option<u32>) -> ProcessGroup {
        self.id = self.id.or_else(|| Pid::from_raw(process?.try_into().ok()?));
        self
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            let _ = kill_process_group(id, Signal::KILL);
        }
        if let Some(watcher) = &mut self.watcher {
            let _ = watcher.wait();
        }
    }
}
