//! Guards the hot paths: counts the allocations that a whole server process makes for each operation of the benchmark.
//!
//! The ceilings are in `allocations.tsv`. `make allocations` sets them to what is measured, plus a margin.

use std::{env, fs, path::Path, time::Duration};

use anyhow::Result;
use bench::{Cluster, Limit, Operation, Prepared, Target};

use crate::counting_server::{self, SOCKET, allocations};

const CEILINGS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/allocations.tsv");
const PODS: usize = 60;
/// Requests that are counted one by one. Background work only adds, so the lowest count is taken.
const SAMPLES: usize = 15;
/// The same for lists that need all pods written first.
const FIRST_LIST_SAMPLES: usize = 3;

/// Returns the allocations for one request and its watch event, or for each pod of one list.
async fn sample(operation: &Prepared<'_>, socket: &Path) -> Result<f64> {
    // Waits for a pause in background work, so that one burst of it cannot span all samples.
    let mut before = allocations(socket)?;
    for _ in 0..500 {
        tokio::time::sleep(Duration::from_millis(5)).await;
        if std::mem::replace(&mut before, allocations(socket)?) == before {
            break;
        }
    }
    let units = operation.run(Limit::count(1)).await?;
    Ok((allocations(socket)? - before) as f64 / units as f64)
}

async fn measure(socket: &Path) -> Result<Vec<(String, f64)>> {
    let mut command = vec!["env".to_owned(), format!("{SOCKET}={}", socket.display())];
    command.extend(counting_server::command()?);
    let target = Target { title: "", command, etcd: None, flags: Vec::new(), watch_lists: true };
    let mut cluster = Cluster::start(&target, 2, PODS).await?;
    let mut counts = Vec::new();

    // Nobody watches yet, so no encoding of a changed pod is cached.
    let change = Operation::PodStatus.prepare(&cluster, Limit::count(1)).await?;
    for operation in [Operation::List, Operation::WatchList] {
        let (list, mut lowest) = (operation.prepare(&cluster, Limit::count(1)).await?, f64::MAX);
        for _ in 0..FIRST_LIST_SAMPLES {
            change.run(Limit::count(PODS)).await?;
            lowest = lowest.min(sample(&list, socket).await?);
        }
        counts.push((format!("first-{}", operation.name()), lowest));
    }
    drop(change);

    cluster.start_controller().await?;
    for operation in Operation::ALL {
        let (prepared, mut lowest) = (operation.prepare(&cluster, Limit::count(SAMPLES)).await?, f64::MAX);
        for _ in 0..SAMPLES {
            lowest = lowest.min(sample(&prepared, socket).await?);
        }
        counts.push((operation.name().to_owned(), lowest));
    }
    Ok(counts)
}

#[test]
fn hot_paths_stay_below_ceilings() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let counts = runtime.block_on(measure(&directory.path().join("socket")))?;

    if env::var_os("UPDATE_CEILINGS").is_some() {
        let rows = counts.iter().map(|(name, count)| format!("{name}\t{}\n", (count * 1.1 + 0.5).ceil()));
        fs::write(
            CEILINGS,
            format!("operation\tallocations per request, or per pod of a list\n{}", String::from_iter(rows)),
        )?;
    }
    let (table, mut exceeded) = (fs::read_to_string(CEILINGS)?, Vec::new());
    for (name, count) in counts {
        let ceiling = table.lines().find_map(|line| line.strip_prefix(&name)?.strip_prefix('\t')?.parse::<f64>().ok());
        println!("{name:18}{count:8.1} of {ceiling:?}");
        if ceiling.is_none_or(|ceiling| count > ceiling) {
            exceeded.push(name);
        }
    }
    assert!(exceeded.is_empty(), "{exceeded:?} allocate more than before. If that is intended, run `make allocations`");
    Ok(())
}
