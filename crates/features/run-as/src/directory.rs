//! The directory with a program's token and Secrets. Neither it nor the program outlives this process.
//!
//! A watchdog cleans up at the end of its input, which the kernel brings about even after SIGKILL. If the watchdog is
//! killed too, the next run finds the directory's lock free, and starts another.

use std::{
    fs::{self, File},
    io::{self, Write as _},
    os::unix::{
        fs::{MetadataExt as _, PermissionsExt as _},
        process::CommandExt as _,
    },
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

const PREFIX: &str = "run-as-";
const LOCK: &str = "run-as.lock";
/// The variable with the directory's name. On Linux it identifies the program's descendants, even those that have left
/// its group, and unlike a process ID it is never reused.
pub(crate) const MARK: &str = "KUBE_RUN_AS";
/// Its arguments are the directory and the mark. The last line of its input is the process or group to kill.
const WATCHDOG: &str = r#"
trap '' HUP INT QUIT TERM
target=
while read -r line; do target=$line; done
[ -z "$target" ] || kill -s KILL -- "$target"
for attempt in 1 2 3 4 5; do
    marked=$(grep -lsxzF -- "$2" /proc/[0-9]*/environ | cut -d/ -f3)
    [ -n "$marked" ] || break
    kill -s KILL $marked
done
rm -rf -- "$1" || { find "$1" -type d -exec chmod u+rwx {} \; ; rm -rf -- "$1"; }"#;

pub(crate) struct Directory {
    path: PathBuf,
    watchdog: Child,
    _lock: File,
}

impl Directory {
    pub(crate) fn new() -> io::Result<Self> {
        let private = fs::Permissions::from_mode(0o700);
        let mut made = tempfile::Builder::new().prefix(PREFIX).rand_bytes(12).permissions(private).tempdir()?;
        // It gets its name once it is locked, so that another run never finds it free.
        let lock = tempfile::NamedTempFile::new_in(made.path())?;
        lock.as_file().lock()?;
        let directory = Self::watched(made.path().to_owned(), lock.persist(made.path().join(LOCK))?)?;
        made.disable_cleanup(true);
        Ok(directory)
    }

    fn watched(path: PathBuf, lock: File) -> io::Result<Self> {
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", WATCHDOG, "watchdog"]).arg(&path).arg(format!("{MARK}={}", name_of(&path)));
        shell.env("PATH", format!("/usr/bin:/bin:{}", std::env::var("PATH").unwrap_or_default())).env_remove(MARK);
        let watchdog =
            shell.process_group(0).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        Ok(Directory { path, watchdog, _lock: lock })
    }

    /// Ends the programs and removes the directories that this user's killed runs have left.
    pub(crate) fn remove_abandoned() {
        let user = rustix::process::geteuid().as_raw();
        for entry in std::env::temp_dir().read_dir().into_iter().flatten().flatten() {
            let path = entry.path();
            if name_of(&path).strip_prefix(PREFIX).is_some_and(|rest| rest.chars().all(char::is_alphanumeric))
                && entry.metadata().is_ok_and(|found| found.is_dir() && found.uid() == user)
                && let Ok(lock) = File::open(path.join(LOCK))
                && lock.try_lock().is_ok()
            {
                drop(Self::watched(path, lock));
            }
        }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns its name, which is random.
    pub(crate) fn name(&self) -> &str {
        name_of(&self.path)
    }

    /// Tells the watchdog which process to kill. A negative number is a group.
    pub(crate) fn guard(&mut self, target: Option<i32>) {
        if let Some(input) = &mut self.watchdog.stdin {
            let line = target.map(|target| target.to_string()).unwrap_or_default() + "\n";
            let _ = input.write_all(line.as_bytes());
        }
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        // Waiting closes its input. It may have been killed.
        let _ = self.watchdog.wait();
        let _ = fs::remove_dir_all(&self.path);
    }
}

fn name_of(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}
