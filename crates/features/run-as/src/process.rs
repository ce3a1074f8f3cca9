//! The program while it stands in for one pod, and its files.

use std::{
    fs, io,
    path::{Path, PathBuf},
    process::{ExitStatus, Stdio},
};

use anyhow::{Context as _, Result, ensure};
use outbound::HttpsClient;
use rustix::process::{Pid, Signal, getpgid, kill_process, kill_process_group};
use tokio::{
    process::{Child, Command},
    task::JoinSet,
};

use crate::{
    api::Api,
    descendants::with_descendants,
    directory::{Directory, MARK},
    environment::{self, Variables, expand_argument},
    life::ProbeKind,
    mounts::View,
    options::RunAs,
    output::{Output, note},
    probe,
    terminal::Terminal,
    volumes::{Mount, confined},
    workload::Container,
};

/// With these, a client looks for its token at the real path.
const IN_CLUSTER: [&str; 2] = ["KUBERNETES_SERVICE_HOST", "KUBERNETES_SERVICE_PORT"];

type Probed = (ProbeKind, Result<(), String>);

/// Dropping it kills the program, and removes the files.
pub(crate) struct Process {
    pub(crate) container: Container,
    client: HttpsClient,
    /// The probes that are under way.
    probes: JoinSet<Probed>,
    child: Child,
    /// Its own process group, which takes in what `go run` or a shell starts.
    group: Option<Pid>,
    /// It and its descendants, once it has been asked to end.
    ending: Vec<Pid>,
    mounts: Vec<Mount>,
    pub(crate) root: PathBuf,
    directory: Directory,
    _terminal: Option<Terminal>,
}

impl Process {
    pub(crate) async fn start(api: &Api, container: Container, options: &RunAs, output: &mut Output) -> Result<Self> {
        let mut directory = Directory::new().context("cannot make a temporary directory")?;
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
        variables.insert("POD_ROOT".to_owned(), pod_root.to_string_lossy().into_owned());
        for word in &options.command {
            words.push(word.to_str().map_or(word.clone(), |word| expand_argument(word, &variables).into()));
        }
        let variables = environment::for_program(variables, &container);
        let mut command = Command::new(&words[0]);
        command.args(&words[1..]).envs(variables).env("KUBECONFIG", seen.join("kubeconfig")).env("POD_ROOT", &pod_root);
        // controller-runtime looks for its webhooks' certificate below the temporary directory.
        command.env("TMPDIR", pod_root.join("tmp")).env_remove(IN_CLUSTER[0]).env_remove(IN_CLUSTER[1]);
        if options.mount {
            let (host, port) = api.address();
            command.env(IN_CLUSTER[0], host).env(IN_CLUSTER[1], port.to_string());
        }
        if !options.interactive {
            command.stdin(Stdio::null()).process_group(0);
        }
        if !options.debugger {
            command.stdout(output.pipe(io::stdout())?).stderr(output.pipe(io::stderr())?);
        }
        warn_of_probes(&container);
        let (client, _terminal) = (outbound::plain_client(None)?, options.interactive.then(Terminal::save).flatten());
        let child = command
            .env(MARK, directory.name())
            .spawn()
            .with_context(|| format!("cannot run {}", words[0].display()))?;
        let group = pid(&child).filter(|_| !options.interactive);
        let id = pid(&child).map(|pid| pid.as_raw_nonzero().get());
        directory.guard(id.map(|id| if group.is_some() { -id } else { id }));
        let (probes, ending) = (JoinSet::new(), Vec::new());
        Ok(Process { container, client, probes, child, group, ending, mounts, root, directory, _terminal })
    }

    pub(crate) async fn sync_volumes(&mut self, api: &Api) -> Result<()> {
        for mount in &mut self.mounts {
            mount.sync(api, &self.container, &self.root).await?;
        }
        Ok(())
    }

    /// Sends a probe, whose result comes from [`Self::probed`].
    pub(crate) fn probe(&mut self, kind: ProbeKind, options: &RunAs) {
        let (client, spec) = (self.client.clone(), self.container.spec.get(kind.member()).cloned().unwrap_or_default());
        let port =
            probe::port_of(&spec).and_then(|port| self.container.port(port)).map(|port| options.local_port(port));
        self.probes
            .spawn(async move { (kind, probe::send(&client, &spec, port).await.map_err(|why| format!("{why:#}"))) });
    }

    pub(crate) fn probed(&mut self) -> Option<Probed> {
        self.probes.try_join_next()?.ok()
    }

    /// Returns its status once it has exited. If it was asked to, its descendants must have exited too.
    pub(crate) async fn exit_status(&mut self) -> Result<Option<ExitStatus>> {
        if !self.ending.is_empty() {
            let known = self.ending.clone();
            self.ending = tokio::task::spawn_blocking(move || with_descendants(&known)).await?;
        }
        if self.ending.is_empty() { Ok(self.child.try_wait()?) } else { Ok(None) }
    }

    /// Signals each process once, since a second SIGTERM makes controller-runtime exit at once. Any may have ended.
    pub(crate) fn signal(&mut self, signal: Signal) {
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
        self.directory.guard(None);
    }
}

fn warn_of_probes(container: &Container) {
    for member in ProbeKind::ALL.map(ProbeKind::member) {
        if let Some(shortfall) = container.spec.get(member).and_then(probe::shortfall) {
            note(&format!("Warning: the {member} {shortfall}"));
        }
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
    note(&format!("Warning: without --mount, {path:?} has this machine's own files, and not the volume {name}"));
}

fn pid(child: &Child) -> Option<Pid> {
    Pid::from_raw(child.id()?.try_into().ok()?)
}
