#![doc = include_str!("../README.md")]

mod backup;
mod balancer;
mod baseline;
mod bounds;
mod chart;
mod churn;
mod client;
mod cluster;
mod comparison;
mod delay;
mod etcd;
mod exec;
mod growth;
mod guards;
mod load;
mod neighbors;
mod objects;
mod operation;
mod options;
mod patches;
mod pprof;
mod process;
mod profile;
mod proxy;
mod report;
mod scale;
mod serial;
mod server;
mod simulation;
mod standalone;
mod validation;
mod versions;
mod watch;

use anyhow::{Context as _, Result, bail, ensure};
pub use cluster::Cluster;
pub use load::Limit;
pub use operation::{Operation, Prepared};
use options::Options;
use report::Report;
pub use server::Target;
use tokio::runtime::Builder;

/// Runs the command that the process's arguments name.
pub fn main() -> Result<()> {
    main_with(None::<fn() -> std::future::Ready<Result<()>>>)
}

/// Like [`main`], in a program that can start a control plane in its own process.
pub fn main_with<T>(start_control_plane: Option<impl AsyncFn() -> Result<T>>) -> Result<()> {
    let options = Options::parse()?;
    platform::raise_descriptor_limit();
    let report = Report::new(&options.out);
    // One thread spends no CPU on waking others.
    let mut runtime =
        if options.command == "serve-baseline" { Builder::new_multi_thread() } else { Builder::new_current_thread() };
    runtime.enable_all().build()?.block_on(async {
        match options.command.as_str() {
            "run" => profile::run(&options).await,
            "cluster" => cluster_parts(&options, &report).await,
            "patches" => patches::run(&options, &report).await,
            "versions" => versions::run(&options, &report).await,
            "proxy" => proxy::run(&options, &report).await,
            "neighbors" => neighbors::run(&options, &report).await,
            "bounds" => bounds::run(&options, &report).await,
            "serial" => serial::run(&options).await,
            "scale" => scale::run(&options, &report).await,
            "standalone" => standalone::run(&options, &report).await,
            "simulation" => simulation::run(&options, &report).await,
            "validate" => validation::run(&options, &report).await,
            "in-process" => {
                let start = start_control_plane.context("this program lacks the server; use the example in_process")?;
                standalone::start::in_process(&options.named("embedded")?, options.count.unwrap_or(49), start).await
            }
            "serve-baseline" => baseline::serve(&options.operands).await,
            other => bail!("unknown command {other:?}; see --help"),
        }
    })?;
    ensure!(report.failures() == 0, "{} measurements failed; see above", report.failures());
    Ok(())
}

/// Runs the selected parts of `bench cluster`. A part that fails does not stop the others.
async fn cluster_parts(options: &Options, report: &Report) -> Result<()> {
    const PARTS: [&str; 8] = ["operations", "baseline", "backup", "guards", "pods", "nodes", "crds", "owners"];
    options.check_parts(&PARTS)?;
    options.print_versions()?;
    for part in PARTS.into_iter().filter(|part| options.selects(part)) {
        let result = match part {
            "operations" => comparison::run(options, report).await,
            "baseline" => baseline::compare(options).await,
            "backup" => backup::run(options).await,
            "guards" => guards::run(options, report).await,
            curve => growth::run(curve, options, report).await,
        };
        report.check(part, result);
    }
    Ok(())
}
