//! `bench simulation`: workloads on simulated nodes, and on the stock control plane with fake kubelets.

mod helm;
mod stock;
mod workloads;

use std::{path::PathBuf, sync::Arc, time::Duration};

use anyhow::Result;

use self::stock::Stock;
use crate::{
    client::Client,
    options::Options,
    process::{Process, memory},
    report::{Report, figure, median, table},
    server::Target,
    standalone::server::Standalone,
};

const PARTS: [&str; 3] = ["helm", "deployment", "growth"];

/// Runs the selected parts. One that fails does not stop the others.
pub(crate) async fn run(options: &Options, report: &Report) -> Result<()> {
    options.check_parts(&PARTS)?;
    options.print_versions()?;
    for part in PARTS.into_iter().filter(|part| options.selects(part)) {
        let result = match part {
            "helm" => helm::compare(options).await,
            "deployment" => workloads::compare(options).await,
            _ => workloads::growth(options).await,
        };
        report.check(part, result);
    }
    Ok(())
}

/// A cluster in which pods become ready.
enum TestCluster {
    Simulated(Box<Standalone>),
    Stock(Box<Stock>),
}

impl TestCluster {
    /// Starts a cluster from nothing, and returns as soon as it accepts requests.
    async fn start(target: &Target, nodes: usize) -> Result<Self> {
        if target.etcd.is_some() {
            return Ok(TestCluster::Stock(Box::new(Stock::start(target, nodes).await?)));
        }
        let flags = [&format!("--simulate-nodes={nodes}"), "--authorization-mode=Node,RBAC"];
        Ok(TestCluster::Simulated(Box::new(Standalone::start(target, &flags).await?)))
    }

    fn admin(&self) -> &Arc<Client> {
        match self {
            TestCluster::Simulated(server) => &server.admin,
            TestCluster::Stock(stock) => &stock.admin,
        }
    }

    fn kubeconfig(&self) -> PathBuf {
        match self {
            TestCluster::Simulated(server) => server.kubeconfig(),
            TestCluster::Stock(stock) => stock.kubeconfig.clone(),
        }
    }

    fn processes(&self) -> Vec<&Process> {
        match self {
            TestCluster::Simulated(server) => vec![&server.process],
            TestCluster::Stock(stock) => stock.processes(),
        }
    }

    /// Returns the CPU time of all processes so far.
    fn cpu(&self) -> Result<Duration> {
        // Ticks are too coarse for a short run, and the exact count lacks the threads that have ended.
        self.processes().iter().map(|process| Ok(process.cpu()?.max(process.idle_cpu()?))).sum()
    }

    /// Returns the sum of the processes' peak resident memory, in MiB.
    fn peak_memory(&self) -> Result<f64> {
        self.processes().iter().map(|process| memory(process.id(), "VmHWM")).sum()
    }
}

/// Measures each subject once a round, in turn, and returns the medians of each one's figures.
async fn medians<T, const N: usize>(
    subjects: &[T],
    rounds: usize,
    measure: impl AsyncFn(&T) -> Result<[f64; N]>,
) -> Result<Vec<[f64; N]>> {
    let mut samples = vec![Vec::new(); subjects.len()];
    for round in 1..=rounds {
        for (subject, samples) in subjects.iter().zip(&mut samples) {
            let figures = measure(subject).await?;
            eprintln!("round {round}: {figures:.3?}");
            samples.push(figures);
        }
    }
    let of = |samples: &[[f64; N]], column: usize| median(samples.iter().map(|row| row[column])).unwrap_or(f64::NAN);
    Ok(samples.iter().map(|samples| std::array::from_fn(|column| of(samples, column))).collect())
}

/// Prints our figures beside the stock cluster's, if it took part.
fn print_comparison<const N: usize>(title: &str, names: [&str; N], figures: &[[f64; N]]) {
    let row = |(column, name): (usize, &str)| {
        let [ours, stock] = [0, 1].map(|cluster| figures.get(cluster).map(|row| row[column]));
        let ratio = stock.zip(ours).map(|(stock, ours)| stock / ours);
        vec![name.to_owned(), figure(ours), figure(stock), figure(ratio)]
    };
    table(&[title, "Ours", "Stock", "Stock / ours"], names.into_iter().enumerate().map(row));
}
