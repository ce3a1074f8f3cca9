//! The program while it stands in for one pod, and its files.

use std::{
    fs,
    io::{self, Write as _},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use apimachinery::Value;
use rustix::process::{Pid, Signal, getpgid, kill_process, kill_process_group};
use tempfile::TempDir;
use tokio::{
    process::{Child, Command},
    time::Instant,
};

use crate::{
    api::Api,
    descendants::with_descendants,
    environment::{self, Variables},
    mounts::View,
    options::RunAs,
    probe::Prober,
    volumes::{Mount, confined},
    workload::Container,
};

/// With these, a client looks for its token at the real path.
const IN_CLUSTER: [&str; 2] = ["KUBERNETES_SERVICE_HOST", "KUBERNETES_SERVICE_PORT"];
/// How often a program that was asked to end is looked at.
const POLL: Duration = Duration::from_millis(100);

/// Dropping it kills the program, and removes the files.
pub(crate) struct Process {
    pub(crate) container: Container,
    pub(crate) prober: Prober,
    pub(crate) child: Child,
    /// Its own process group, which takes in what `go run` or a shell starts.
    group: Option<Pid>,
    /// It and its descendants, once it has been asked to end.
    ending: Vec<Pid>,
    mounts: Vec<Mount>,
    pub(crate) root: PathBuf,
    _directory: TempDir,
}

impl Process {
    pub(crate) async fn start(api: &Api, container: Container, options: &RunAs) -> Result<Self> {
        let directory =
            tempfile::Builder::new().prefix("run-as-").permissions(fs::Permissions::from_mode(0o700)).tempdir()?;
        let [root, kubeconfig, skeleton] = ["root", "kubeconfig", "skeleton"].map(|name| directory.path().join(name));
        fs::create_dir_all(root.join("tmp"))?;
        api.write_kubeconfig(&kubeconfig, &container.token(api, None).await?)?;
        let mut variables = environment::variables(api, &container).await?;
        let mut mounts = Mount::all_of(&container, &variables);
        for mount in &mut mounts {
            mount.sync(api, &container, &root).await?;
        }
        for name in &options.host_volumes {
            ensure!(
                mounts.iter().any(|mount| mount.name() == name),
                "--host-volume: the container has no volume {name:?}"
            );
        }
        // `seen` is the program's path to the directory.
        let (seen, mut words) = if options.mount {
            let mut view = View::new(&mounts, &root, options).context("--mount")?;
            (view.keep(directory.path(), "/.run-as/pod"), view.wrapper(&skeleton).context("--mount")?)
        } else {
            for mount in mounts.iter().filter(|mount| !options.host_volumes.contains(mount.name())) {
                lead_away(mount, &root, &mut variables);
            }
            (directory.path().to_owned(), Vec::new())
        };
        let pod_root = seen.join("root");
        for word in &options.command {
            words.push(
                word.to_str()
                    .map_or(word.clone(), |word| word.replace("$(POD_ROOT)", &pod_root.to_string_lossy()).into()),
            );
        }
        let mut command = Command::new(&words[0]);
        command.args(&words[1..]).envs(variables).env("KUBECONFIG", seen.join("kubeconfig")).env("POD_ROOT", &pod_root);
        // controller-runtime looks for its webhooks' certificate below the temporary directory.
        command.env("TMPDIR", pod_root.join("tmp")).env_remove(IN_CLUSTER[0]).env_remove(IN_CLUSTER[1]);
        if options.mount {
            command.env(IN_CLUSTER[0], api.server.host().unwrap_or_default().trim_matches(['[', ']']));
            command.env(IN_CLUSTER[1], api.server.port_u16().unwrap_or(443).to_string());
        }
        if !options.interactive {
            command.stdin(Stdio::null()).process_group(0);
        }
        let prober = Prober::new()?;
        let child = command.spawn().with_context(|| format!("cannot run {}", words[0].display()))?;
        let group = pid(&child).filter(|_| !options.interactive);
        Ok(Process { container, prober, child, group, ending: Vec::new(), mounts, root, _directory: directory })
    }

    pub(crate) async fn sync_volumes(&mut self, api: &Api) -> Result<()> {
        for mount in &mut self.mounts {
            mount.sync(api, &self.container, &self.root).await?;
        }
        Ok(())
    }

    /// Asks the program and its descendants to end, and kills them after the pod's grace period.
    pub(crate) async fn stop(mut self) {
        let grace = self.container.pod.at(&["spec", "terminationGracePeriodSeconds"]).and_then(Value::as_i64);
        let (grace, begun) = (Duration::from_secs(grace.unwrap_or(0).max(1).unsigned_abs()), Instant::now());
        self.signal(Signal::TERM);
        while begun.elapsed() < grace && (matches!(self.child.try_wait(), Ok(None)) || !self.ending.is_empty()) {
            tokio::time::sleep(POLL).await;
            let known = self.ending.clone();
            self.ending = tokio::task::spawn_blocking(move || with_descendants(&known)).await.unwrap_or_default();
        }
        self.signal(Signal::KILL);
        let _ = tokio::time::timeout(grace, self.child.wait()).await;
    }

    /// Signals each process once, since a second SIGTERM makes controller-runtime exit at once. Any may have ended.
    fn signal(&mut self, signal: Signal) {
        let own = pid(&self.child);
        self.ending.extend(own);
        self.ending = with_descendants(&self.ending);
        if let Some(group) = self.group {
            let _ = kill_process_group(group, signal);
        }
        for process in own.into_iter().chain(self.ending.iter().copied().filter(|other| Some(*other) != own)) {
            if self.group.is_none() || getpgid(Some(process)).ok() != self.group {
                let _ = kill_process(process, signal);
            }
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
    }
}

/// Without `--mount`, a volume's real path is the machine's. If something is there, no variable may lead to it.
fn lead_away(mount: &Mount, root: &Path, variables: &mut Variables) {
    let (name, path) = (mount.name(), mount.real_path());
    if !path.exists() {
        return;
    }
    for value in variables.values_mut().filter(|value| value.starts_with('/') && !Path::new(value).starts_with(root)) {
        let inside = confined(value);
        if inside.starts_with(&mount.path) {
            let slash = if value.ends_with('/') { "/" } else { "" };
            *value = format!("{}{slash}", root.join(inside).display());
        }
    }
    let warning =
        format!("Warning: without --mount, {path:?} has this machine's own files, and not the volume {name}\n");
    let _ = io::stderr().write_all(warning.as_bytes());
}

fn pid(child: &Child) -> Option<Pid> {
    Pid::from_raw(child.id()?.try_into().ok()?)
}
