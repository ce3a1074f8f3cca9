//! The command line.

use std::{path::PathBuf, time::Duration};

use anyhow::{Result, ensure};
use lexopt::{Arg, ValueExt as _};

use crate::{
    load::Limit,
    objects::pod::Variety,
    server::{Target, reports_progress, version_of},
};

const USAGE: &str = "\
bench run [OPERATION...]   Measures operations on one server. By default, all of them:
                             table openapi metadata many-groups selected exec-spdy exec-websocket proxied list
                             gzip-list watch-list lease node-status pod-status pod-get event apply pod-create binding
                             pod-validated (a create under three webhooks) pod-mutated (under three more)
bench cluster [PART...]    Compares this server, embedded and on etcd, with the Go server. By default, all parts:
                             operations baseline backup guards pods nodes crds owners
bench patches [TARGET...]  Starts on large pods, and patches them under ten watchers, at --pod-rate [100] and then at
                           full speed. By default, on all servers: embedded etcd protobuf go
bench versions             Reads --count custom resources [10000] in another version, with and without a webhook
bench proxy [TARGET...]    Proxies to an aggregated server. By default, through all: embedded go nginx
bench bounds [PART...]     Measures at half and ten times a bound, or at the size --count. By default, all parts:
                             tokens authorization patterns encodings history connections bodies
bench neighbors [PART...]  Measures bystanders beside a greedy or slow party. By default, all rows on all servers:
                             floods, or some of: gets cel lists gzip tables yaml watches
                             slow, or some of: paused-watches paused-logs webhook-stall slow-handshake silent-dns
                               queued-uploads
                             embedded etcd go
bench serial [PART...]     Measures the stores' threads and tasks. By default, all parts: writes etcd gets patches
bench scale [PART...]      Runs a full-size cluster on one server. The parts use three replicas on etcd instead:
                             replicas (that cluster with add-ons, drains, restarts and a lagging replica)
                             concurrency (each kind of request alone, and with --in-flight at once)
bench standalone [PART...] Measures starts, deletions and memory, each on a new server. By default, all parts:
                             start envtest idle namespace garbage fork large-fork objects history crds watches requests
                             sleep
bench simulation [PART...] Compares simulated nodes with the stock control plane. By default, all parts:
                             helm deployment growth
bench validate [PART...]   Measures `kube-apiserver validate` on --count documents [10000], and on a tenth of them.
                           By default, all parts: chart applications deployments namespaces crds policies errors
                           The part kubeconform compares with that tool on --count documents [100000]
bench in-process           Compares control planes in one process with server processes

  --server PATH        This project's kube-apiserver
  --go PATH            The Go kube-apiserver. Without it, `cluster`, `patches` and `simulation` leave Go out
  --kubeconform PATH   kubeconform. Without it, `validate` leaves that part out
  --etcd PATH          etcd [etcd]
  --target NAME        For `run` and `scale`: embedded, etcd, protobuf (etcd with that storage) or go [embedded; scale's
                       parts: etcd]
  --flag FLAG          One more flag for the servers. Can be repeated
  --nodes N            [100; serial: 256; scale: 5000]
  --pods N             [1000; patches: 10000; serial, scale: 150000]
  --pod-noise BYTES    For `run`, `scale` and `patches`: adds text to each pod that no other has. From 5000, or 50000
                       for `patches`, pods share too little to be compressed [0]
  --workloads N        For the same: the pods have this many owners and templates, at most one for a node [1; patches:
                       100, whatever the nodes]
  --seconds S          The length of a measurement [1.5; serial: 5; neighbors, patches: 20; scale: 900; standalone: 30]
  --count N            Requests in a measurement, instead of --seconds. For `standalone` and `in-process`, its objects,
                       starts or control planes
  --in-flight N        Concurrent requests [16; scale: 200; serial: 256; neighbors: 400]
  --out DIR            Where charts go [.]
run:
  --wrap COMMAND       Runs the server under a command, such as valgrind. Its working directory is temporary
  --before COMMAND     A shell command to run before each measurement. It has $PID and $OPERATION
  --attach COMMAND     One that runs during it, and then gets SIGINT, such as 'perf record -g -p $PID'
  --after COMMAND      One to run after it
patches:
  --replicas N         The replicas on etcd. All but the first only follow its writes [1]
  --previous PATH      Another build of this project's server, to measure beside it
cluster (and --rounds for `serial`, `simulation` and `validate`):
  --rounds N           [3]
  --curve-seconds S    A curve ends before the size that would take one server past this time [45]
neighbors (--count sets a flood's ConfigMaps [1000], the Secrets of paused-watches [100], or the paused logs [4]):
  --recovery-seconds S The longest wait for a server to return to normal [60]
scale (and --node-watches for the `nodes` curve):
  --services N         [10000]
  --lease-rate N       Lease renewals per second [500]
  --pod-rate N         Pod writes per second [200]
  --turnovers N        Instead of --seconds: replaces every pod this often, waits for the history to expire, and
                       compares the memory with that of a restarted server
  --relist-seconds S   [60]
  --churn-seconds S    A new client comes this often, with a CRD and watches, and the last one goes [never]
  --renewals N         Lease renewals before the load, as fast as possible, to give a short run a history [0]
  --node-watches N     How many of a kubelet's watches each node holds: its pods, its node, services, a ConfigMap,
                       CSI drivers, runtime classes [6]
  --members N          For its parts: etcd's members [3]
  --etcd-delay-ms N    For its parts: the delay of a round trip to etcd [replicas: 2; concurrency: 20]
";

/// The title of the Go server.
const GO: &str = "Go + etcd";

/// The parsed command line. `USAGE` describes the fields.
#[derive(Default)]
pub(crate) struct Options {
    pub(crate) command: String,
    pub(crate) operands: Vec<String>,
    server: Option<String>,
    previous: Option<String>,
    pub(crate) go: Option<String>,
    pub(crate) kubeconform: Option<String>,
    etcd: String,
    target: Option<String>,
    flags: Vec<String>,
    pub(crate) nodes: usize,
    pub(crate) pods: usize,
    pub(crate) variety: Variety,
    pub(crate) time: Duration,
    pub(crate) count: Option<usize>,
    pub(crate) in_flight: usize,
    pub(crate) out: PathBuf,
    pub(crate) wrap: Vec<String>,
    pub(crate) before: Option<String>,
    pub(crate) attach: Option<String>,
    pub(crate) after: Option<String>,
    pub(crate) rounds: usize,
    pub(crate) curve_time: Duration,
    pub(crate) recovery: Duration,
    pub(crate) services: usize,
    pub(crate) lease_rate: u32,
    pub(crate) pod_rate: u32,
    pub(crate) turnovers: Option<u32>,
    pub(crate) relist: Duration,
    pub(crate) churn: Option<u32>,
    pub(crate) renewals: usize,
    pub(crate) node_watches: usize,
    pub(crate) replicas: usize,
    pub(crate) members: usize,
    pub(crate) etcd_delay: Option<Duration>,
}

impl Options {
    fn defaults(command: String) -> Self {
        let (nodes, pods, millis) = match command.as_str() {
            "scale" => (5000, 150_000, 900_000),
            "serial" => (256, 150_000, 5000),
            "patches" => (1, 10_000, 20_000),
            "neighbors" => (1, 1, 20_000),
            "standalone" => (100, 1000, 30_000),
            _ => (100, 1000, 1500),
        };
        Options {
            pod_rate: if command == "patches" { 100 } else { 200 },
            in_flight: match command.as_str() {
                "scale" => 200,
                "serial" => 256,
                "neighbors" => 400,
                _ => 16,
            },
            variety: Variety { workloads: if command == "patches" { 100 } else { 1 }, noise: 0 },
            command,
            replicas: 1,
            etcd: "etcd".into(),
            members: 3,
            nodes,
            pods,
            time: Duration::from_millis(millis),
            out: ".".into(),
            rounds: 3,
            curve_time: Duration::from_secs(45),
            recovery: Duration::from_secs(60),
            services: 10_000,
            lease_rate: 500,
            relist: Duration::from_secs(60),
            node_watches: 6,
            ..Options::default()
        }
    }

    pub(crate) fn parse() -> Result<Self> {
        let mut parser = lexopt::Parser::from_env();
        let (mut options, mut has_seconds) = (Options::default(), false);
        while let Some(argument) = parser.next()? {
            match argument {
                Arg::Value(command) if options.command.is_empty() => options = Options::defaults(command.string()?),
                Arg::Value(operand) => options.operands.push(operand.string()?),
                Arg::Long("help") | Arg::Short('h') => {
                    print!("{USAGE}");
                    std::process::exit(0);
                }
                Arg::Long(name) if !options.command.is_empty() => {
                    let name = name.to_owned();
                    has_seconds |= name == "seconds";
                    options
                        .set(&name, parser.value()?.string()?)
                        .map_err(|error| error.context(format!("--{name}")))?;
                }
                other => return Err(other.unexpected().into()),
            }
        }
        ensure!(!options.command.is_empty(), "missing command\n\n{USAGE}");
        ensure!(options.nodes > 0 && options.pods >= options.nodes, "there must be a node, and a pod for each node");
        let has_nodes = options.command == "patches" || options.variety.workloads <= options.nodes;
        ensure!(has_nodes, "there must be a node for each workload");
        ensure!(!has_seconds || options.turnovers.is_none(), "give either --seconds or --turnovers");
        Ok(options)
    }

    fn set(&mut self, name: &str, value: String) -> Result<()> {
        let seconds = || anyhow::Ok(Duration::try_from_secs_f64(value.parse()?)?);
        let positive = || anyhow::Ok(value.parse::<std::num::NonZeroU32>()?.get());
        match name {
            "server" => self.server = Some(value),
            "previous" => self.previous = Some(value),
            "replicas" => self.replicas = positive()? as usize,
            "go" => self.go = Some(value),
            "kubeconform" => self.kubeconform = Some(value),
            "etcd" => self.etcd = value,
            "target" => self.target = Some(value),
            "members" => self.members = positive()? as usize,
            "etcd-delay-ms" => self.etcd_delay = Some(Duration::from_millis(value.parse()?)),
            "flag" => self.flags.push(value),
            "nodes" => self.nodes = value.parse()?,
            "pods" => self.pods = value.parse()?,
            "pod-noise" => self.variety.noise = value.parse()?,
            "workloads" => self.variety.workloads = positive()? as usize,
            "turnovers" => self.turnovers = Some(positive()?),
            "seconds" => self.time = seconds()?,
            "count" => self.count = Some(positive()? as usize),
            "in-flight" => self.in_flight = positive()? as usize,
            "out" => self.out = value.into(),
            "wrap" => self.wrap = value.split_whitespace().map(str::to_owned).collect(),
            "before" => self.before = Some(value),
            "attach" => self.attach = Some(value),
            "after" => self.after = Some(value),
            "rounds" => self.rounds = positive()? as usize,
            "curve-seconds" => self.curve_time = seconds()?,
            "recovery-seconds" => self.recovery = seconds()?,
            "services" => self.services = value.parse()?,
            "lease-rate" => self.lease_rate = positive()?,
            "pod-rate" => self.pod_rate = positive()?,
            "relist-seconds" => self.relist = seconds()?,
            "churn-seconds" => self.churn = Some(positive()?),
            "renewals" => self.renewals = value.parse()?,
            "node-watches" => self.node_watches = value.parse()?,
            _ => anyhow::bail!("unknown flag; see --help"),
        }
        Ok(())
    }

    /// Fails if an operand is none of these parts.
    pub(crate) fn check_parts(&self, parts: &[&str]) -> Result<()> {
        for part in &self.operands {
            ensure!(parts.contains(&part.as_str()), "unknown part {part:?}; the parts are {}", parts.join(", "));
        }
        Ok(())
    }

    /// Whether the operands name this part or operation, or name none.
    pub(crate) fn selects(&self, name: &str) -> bool {
        self.operands.is_empty() || self.operands.iter().any(|operand| operand == name)
    }

    pub(crate) fn limit(&self) -> Limit {
        let limit = self.count.map_or(Limit::time(self.time), Limit::count);
        limit.in_flight(self.in_flight)
    }

    /// Returns the server that `--target` names.
    pub(crate) fn target(&self) -> Result<Target> {
        self.named(self.target.as_deref().unwrap_or("embedded"))
    }

    /// Like [`Options::target`], for replicas.
    pub(crate) fn target_on_etcd(&self) -> Result<Target> {
        let target = self.named(self.target.as_deref().unwrap_or("etcd"))?;
        ensure!(target.etcd.is_some(), "replicas need --target etcd or go");
        Ok(target)
    }

    /// Returns the server `embedded`, `etcd`, `protobuf` or `go`.
    pub(crate) fn named(&self, name: &str) -> Result<Target> {
        let (title, flag, binary) = match name {
            "embedded" => ("Ours, embedded", "--server", &self.server),
            "etcd" => ("Ours + etcd", "--server", &self.server),
            "protobuf" => ("Ours + etcd, protobuf", "--server", &self.server),
            "go" => (GO, "--go", &self.go),
            _ => anyhow::bail!("unknown target {name:?}"),
        };
        let binary = binary.clone().ok_or_else(|| anyhow::anyhow!("missing {flag}"))?;
        let binary = std::path::absolute(binary)?.to_string_lossy().into_owned();
        let command = self.wrap.iter().cloned().chain([binary]).collect();
        let etcd = (name != "embedded").then(|| self.etcd.clone());
        let watch_lists = name != "go" || reports_progress(&self.etcd)?;
        let mut flags = self.flags.clone();
        if name == "protobuf" {
            flags.push("--storage-media-type=application/vnd.kubernetes.protobuf".into());
        }
        Ok(Target { title, command, etcd, flags, watch_lists })
    }

    /// Returns a server with its title, and then the same as `--previous` has it, unless it is the Go server.
    pub(crate) fn with_previous(&self, target: Target) -> Result<Vec<(String, Target)>> {
        let mut all = vec![(target.title.to_owned(), target.clone())];
        if let Some(previous) = self.previous.as_ref().filter(|_| target.title != GO) {
            let binary = std::path::absolute(previous)?.to_string_lossy().into_owned();
            let command = self.wrap.iter().cloned().chain([binary]).collect();
            all.push((format!("{}, previous build", target.title), Target { command, ..target }));
        }
        Ok(all)
    }

    /// Prints the versions of the Go server and of etcd, if the Go server takes part.
    pub(crate) fn print_versions(&self) -> Result<()> {
        let Some(go) = &self.go else { return Ok(()) };
        println!("Go: {}, on {}.\n", version_of(go)?, version_of(&self.etcd)?.replace(" Version:", ""));
        if self.command == "cluster" && !reports_progress(&self.etcd)? {
            println!("Go's watch-lists are left out: they need etcd 3.4.31, 3.5.13 or later (see --etcd).\n");
        }
        Ok(())
    }

    /// Returns these servers, without Go if its binary is not given.
    pub(crate) fn targets(&self, names: &[&str]) -> Result<Vec<Target>> {
        names.iter().filter(|name| **name != "go" || self.go.is_some()).map(|name| self.named(name)).collect()
    }
}
