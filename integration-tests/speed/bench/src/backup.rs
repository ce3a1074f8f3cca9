//! `bench cluster backup`: what continuous backup adds to each write.
//!
//! A machine's speed changes by more than that between two measurements. So a server with a backup and one without get
//! the same requests at the same time.

use std::time::Duration;

use anyhow::Result;
use tokio::{time::sleep, try_join};

use crate::{
    cluster::Cluster,
    load::Limit,
    operation::Operation,
    options::Options,
    report::{count, figure, median, table},
};

/// The public key of the tests' identity.
const RECIPIENT: &str = "age15lfc8wwj85ud4mjnt6ykrmd88awchfcalnd5jlqu4au6e6ckze4smcfg4s";
/// By then, a write has been uploaded.
const UPLOADED: Duration = Duration::from_secs(6);

pub(crate) async fn run(options: &Options) -> Result<()> {
    let requests = options.count.unwrap_or(5000);
    let writes = Operation::ALL.into_iter().filter(|it| !it.is_list() && *it != Operation::PodGet);
    let mut rows: Vec<_> = writes.map(|operation| (operation, Vec::new())).collect();
    for _ in 0..options.rounds {
        let (destination, mut target) = (tempfile::tempdir()?, options.named("embedded")?);
        let mut without = Cluster::start(&target, options.nodes, options.pods).await?;
        target.flags.push(format!("--backup-url=file://{}", destination.path().display()));
        target.flags.push(format!("--backup-recipient={RECIPIENT}"));
        let mut with = Cluster::start(&target, options.nodes, options.pods).await?;
        try_join!(without.start_controller(), with.start_controller())?;
        for (operation, rounds) in &mut rows {
            let costs = measure(*operation, [&without, &with], Limit::count(requests)).await?;
            eprintln!("backup, {}: {costs:.0?} µs", operation.name());
            rounds.push(costs);
        }
    }
    println!("CPU µs for each of {} writes, until all are uploaded:\n", count(requests));
    let rows = rows.into_iter().map(|(operation, rounds)| {
        let [without, with] = [0, 1].map(|server| figure(median(rounds.iter().map(|costs| costs[server]))));
        let ratio = median(rounds.iter().map(|[without, with]| with / without)).unwrap_or(f64::NAN);
        vec![operation.row().1.to_owned(), without, with, format!("{ratio:.2}")]
    });
    table(&["Operation", "Without a backup", "With it", "Ratio"], rows);
    Ok(())
}

/// Returns each server's CPU µs for one request.
async fn measure(operation: Operation, [one, other]: [&Cluster; 2], limit: Limit) -> Result<[f64; 2]> {
    let cpu = async || {
        sleep(UPLOADED).await;
        anyhow::Ok([one.server.process.cpu()?, other.server.process.cpu()?])
    };
    let loads = try_join!(operation.prepare(one, limit), operation.prepare(other, limit))?;
    let before = cpu().await?;
    try_join!(loads.0.run(limit), loads.1.run(limit))?;
    let after = cpu().await?;
    Ok([0, 1].map(|server| (after[server] - before[server]).as_secs_f64() * 1e6 / limit.count as f64))
}
