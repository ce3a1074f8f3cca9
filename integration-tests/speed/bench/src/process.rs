//! A child process, and its use of CPU and memory as Linux's /proc reports it.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail};
use parking_lot::Mutex;
use rustix::process::{Pid, Signal, kill_process};

/// A process that is killed when this is dropped.
pub(crate) struct Process {
    child: Mutex<Child>,
    /// The CPU time of the processes that this one has replaced.
    earlier_cpu: Mutex<Duration>,
    log: Option<PathBuf>,
}

impl Process {
    /// Starts a command, with its output in `log` or else on the terminal.
    pub(crate) fn spawn(command: &mut Command, log: Option<&Path>) -> Result<Self> {
        Self::spawn_with_input(command.stdin(Stdio::null()), log)
    }

    /// Like [`Self::spawn`], for a command that has its standard input.
    pub(crate) fn spawn_with_input(command: &mut Command, log: Option<&Path>) -> Result<Self> {
        if let Some(log) = log {
            let file = File::create(log)?;
            command.stdout(file.try_clone()?).stderr(file);
        }
        let child = command.spawn();
        let child = child.with_context(|| format!("cannot start {}", command.get_program().display()))?;
        Ok(Process { child: Mutex::new(child), earlier_cpu: Mutex::default(), log: log.map(Path::to_owned) })
    }

    pub(crate) fn id(&self) -> u32 {
        self.child.lock().id()
    }

    /// Returns the user and system time of all threads so far, to a clock tick (10 ms).
    pub(crate) fn cpu(&self) -> Result<Duration> {
        let stat = fs::read_to_string(format!("/proc/{}/stat", self.id()))?;
        let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
        let ticks = fields.skip(11).take(2).map(str::parse::<u64>).sum::<Result<u64, _>>()?;
        Ok(*self.earlier_cpu.lock() + Duration::from_millis(ticks * 10))
    }

    /// Returns the CPU time of the threads that are alive, which is exact enough for an idle process.
    pub(crate) fn idle_cpu(&self) -> Result<Duration> {
        self.thread_cpu("")
    }

    /// Returns the CPU time of the live threads whose names start with `name`.
    pub(crate) fn thread_cpu(&self, name: &str) -> Result<Duration> {
        let read = |thread: &fs::DirEntry, file| fs::read_to_string(thread.path().join(file)).ok();
        let threads = fs::read_dir(format!("/proc/{}/task", self.id()))?.flatten();
        let named = threads.filter(|thread| read(thread, "comm").is_some_and(|own| own.starts_with(name)));
        let stats = named.filter_map(|thread| read(&thread, "schedstat"));
        Ok(Duration::from_nanos(stats.filter_map(|stat| stat.split(' ').next()?.parse::<u64>().ok()).sum()))
    }

    /// Returns the resident memory in MiB.
    pub(crate) fn rss(&self) -> Result<f64> {
        memory(self.id(), "VmRSS").with_context(|| format!("the process has exited:\n{}", self.log_tail()))
    }

    /// Counts the entries of a directory in /proc: `task` for threads, or `fd` for descriptors.
    pub(crate) fn count(&self, directory: &str) -> Result<usize> {
        Ok(fs::read_dir(format!("/proc/{}/{directory}", self.id()))?.count())
    }

    /// Fails, with the end of the log, if the process has exited.
    pub(crate) fn ensure_running(&self) -> Result<()> {
        match self.child.lock().try_wait()? {
            Some(status) => bail!("the process ended with {status}:\n{}", self.log_tail()),
            None => Ok(()),
        }
    }

    /// Returns whether the process has exited. Fails if it has failed.
    pub(crate) fn has_finished(&mut self) -> Result<bool> {
        match self.child.lock().try_wait()? {
            Some(status) if !status.success() => bail!("the process ended with {status}:\n{}", self.log_tail()),
            status => Ok(status.is_some()),
        }
    }

    pub(crate) fn log_tail(&self) -> String {
        let log = self.log.as_ref().and_then(|log| fs::read_to_string(log).ok()).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(10)..].join("\n")
    }

    /// Sends a signal and waits for the exit. After a minute, it kills the process.
    pub(crate) async fn stop(&self, signal: Signal) -> Result<()> {
        if self.child.lock().try_wait()?.is_none() {
            kill_process(Pid::from_child(&self.child.lock()), signal)?;
        }
        let deadline = Instant::now() + Duration::from_secs(60);
        while self.child.lock().try_wait()?.is_none() {
            if Instant::now() > deadline {
                self.child.lock().kill()?;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        Ok(())
    }

    /// Stops the process, and puts the one that `spawn` then starts in its place.
    pub(crate) async fn replace(&self, spawn: impl FnOnce() -> Result<Process>) -> Result<()> {
        let cpu = self.cpu()?;
        self.stop(Signal::TERM).await?;
        let next = spawn()?;
        std::mem::swap(&mut *self.child.lock(), &mut *next.child.lock());
        *self.earlier_cpu.lock() = cpu;
        Ok(())
    }
}

/// Returns the time for which the machine's CPUs have been busy.
pub(crate) fn machine_cpu() -> Result<Duration> {
    let stat = fs::read_to_string("/proc/stat")?;
    let ticks: Vec<u64> = stat.split_whitespace().skip(1).map_while(|field| field.parse().ok()).collect();
    let [user, nice, system, _idle, _iowait, irq, softirq, ..] = ticks[..] else { bail!("cannot read /proc/stat") };
    Ok(Duration::from_millis((user + nice + system + irq + softirq) * 10))
}

/// Returns a field of a process's `/proc/PID/status`, in MiB.
pub(crate) fn memory(pid: u32, field: &str) -> Result<f64> {
    mebibytes(&fs::read_to_string(format!("/proc/{pid}/status"))?, field)
}

/// Returns a process's resident memory in MiB, with each shared page divided among the processes that map it.
pub(crate) fn proportional_memory(pid: u32) -> Result<f64> {
    mebibytes(&fs::read_to_string(format!("/proc/{pid}/smaps_rollup"))?, "Pss")
}

fn mebibytes(status: &str, field: &str) -> Result<f64> {
    let line = status.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
    Ok(line.with_context(|| format!("no {field}"))?.trim_end_matches("kB").trim().parse::<f64>()? / 1024.0)
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.lock().kill();
        let _ = self.child.lock().wait();
    }
}
