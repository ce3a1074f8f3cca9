//! The cost of each operation on this server, embedded and on etcd, on the Go server, and on the baseline.

use anyhow::Result;

use crate::{
    baseline::Floor,
    cluster::Cluster,
    operation::{Cost, Operation},
    options::Options,
    report::{Report, count, figure, median, table},
    server::Target,
};

/// One server's measurements, of all rounds.
#[derive(Default)]
struct Costs(Vec<(Operation, Cost)>);

impl Costs {
    fn median(&self, operation: Operation, of: impl Fn(&Cost) -> f64) -> Option<f64> {
        median(self.0.iter().filter(|(measured, _)| *measured == operation).map(|(_, cost)| of(cost)))
    }

    fn server(&self, operation: Operation) -> Option<f64> {
        self.median(operation, |cost| cost.cpu_micros)
    }

    fn etcd(&self, operation: Operation) -> Option<f64> {
        self.median(operation, |cost| cost.etcd_cpu_micros)
    }

    fn both(&self, operation: Operation) -> String {
        let (server, etcd) = (figure(self.server(operation)), figure(self.etcd(operation)));
        if operation.is_list() { server } else { format!("{server} + {etcd}") }
    }
}

pub(crate) async fn run(options: &Options, report: &Report) -> Result<()> {
    let targets = options.targets(&["embedded", "etcd", "go"])?;
    let (mut costs, mut sizes) = (<[Costs; 3]>::default(), String::new());
    let floor = report.check("recording for the baseline", Floor::record(options).await);
    let mut baseline = Costs::default();
    for number in 1..=options.rounds {
        if let Some(floor) = &floor {
            baseline_round(floor, number, &mut baseline, options, report).await;
        }
        for (target, costs) in targets.iter().zip(&mut costs) {
            let label = format!("round {number}, {}", target.title);
            sizes = report.check(&label, round(target, &label, costs, options, report).await).unwrap_or(sizes);
        }
    }
    let (nodes, pods, rounds) = (count(options.nodes), count(options.pods), options.rounds);
    println!("CPU µs per operation, with {nodes} nodes and {pods} pods: medians of {rounds} rounds. {sizes}\n");
    print_tables(&costs, &baseline);
    Ok(())
}

/// Measures every operation on a new server, and returns the sizes of its objects.
async fn round(target: &Target, label: &str, costs: &mut Costs, options: &Options, report: &Report) -> Result<String> {
    let mut cluster = Cluster::start(target, options.nodes, options.pods).await?;
    let sizes = cluster.sizes().await?;
    cluster.start_controller().await?;
    for operation in Operation::ALL.into_iter().filter(|operation| operation.works_on(target)) {
        let label = format!("{label}, {}", operation.name());
        match report.check(&label, operation.measure(&cluster, options.limit()).await) {
            Some(cost) => {
                eprintln!("{label:38} {cost}");
                costs.0.push((operation, cost));
            }
            None => cluster.start_controller().await?,
        }
    }
    Ok(sizes)
}

/// Measures every operation on the baseline.
async fn baseline_round(floor: &Floor, number: usize, costs: &mut Costs, options: &Options, report: &Report) {
    for operation in Operation::ALL {
        let label = format!("round {number}, baseline, {}", operation.name());
        if let Some(cost) = report.check(&label, floor.measure(operation, options.limit()).await) {
            eprintln!("{label:38} {cost}");
            costs.0.push((operation, cost));
        }
    }
}

fn print_tables([embedded, on_etcd, go]: &[Costs; 3], baseline: &Costs) {
    let ratio = |go: Option<f64>, ours: Option<f64>| figure(go.zip(ours).map(|(go, ours)| go / ours));
    let (lists, requests): (Vec<_>, Vec<_>) = Operation::ALL.into_iter().partition(|operation| operation.is_list());
    let cpu = requests.iter().chain(&lists).map(|&operation| {
        let (_, title) = operation.row();
        let total = go.server(operation).zip(go.etcd(operation)).map(|(server, etcd)| server + etcd);
        let ours = embedded.server(operation);
        let costs = [figure(ours), on_etcd.both(operation), go.both(operation)];
        [title.to_owned()].into_iter().chain(costs).chain([ratio(total, ours)]).collect()
    });
    table(&["Operation", "Ours, embedded", "Ours + etcd", "Go + etcd", "Go with etcd / embedded"], cpu);

    println!("Against the baseline, which only moves the same bytes over the same connections and to the disk:\n");
    let floors = requests.iter().chain(&lists).map(|&operation| {
        let (ours, floor) = (embedded.server(operation), baseline.server(operation));
        let [rate, floor_rate] =
            [embedded, baseline].map(|costs| figure(costs.median(operation, |cost| cost.per_second)));
        vec![operation.row().1.to_owned(), figure(ours), figure(floor), ratio(ours, floor), rate, floor_rate]
    });
    table(&["Operation", "Ours, embedded", "Baseline", "Ours / baseline", "Per second", "Baseline per second"], floors);

    println!("On etcd, the servers' own CPU, and their requests to etcd per operation:\n");
    let etcd = requests.iter().map(|&operation| {
        let requests = |costs: &Costs| {
            costs.median(operation, |cost| cost.etcd_requests).map_or(figure(None), |count| format!("{count:.2}"))
        };
        vec![
            operation.row().1.to_owned(),
            ratio(go.server(operation), on_etcd.server(operation)),
            requests(on_etcd),
            requests(go),
        ]
    });
    table(&["Operation", "Go / ours", "Our requests", "Go's requests"], etcd);
}
