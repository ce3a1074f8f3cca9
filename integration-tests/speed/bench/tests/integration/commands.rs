//! Runs the benchmark's commands at a tiny size, so that they keep working.

use std::path::Path;

/// Runs `bench` against the debug server, and returns its Markdown.
fn bench(arguments: &str, charts: &Path) -> String {
    let mut command = integration_tests::isolated(env!("CARGO_BIN_EXE_bench"));
    command.args(arguments.split(' ')).arg("--server").arg(integration_tests::binary()).arg("--out").arg(charts);
    let output = command.output().expect("bench runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("UTF-8")
}

#[test]
#[ignore = "needs etcd"]
fn cluster_prints_tables() {
    let charts = tempfile::tempdir().unwrap();
    let markdown = bench("cluster operations baseline --nodes=2 --pods=4 --count=4 --rounds=1", charts.path());
    let etcd_row = markdown.lines().rfind(|line| line.starts_with("| Lease renewal |")).unwrap();
    let etcd_requests: f64 = etcd_row.split('|').nth(3).unwrap().trim().parse().unwrap();
    assert!(etcd_requests >= 1.0, "{markdown}");
    let floors = markdown.lines().skip_while(|line| !line.contains("| Ours / baseline |")).skip(2);
    let rates: Vec<&str> = floors.map_while(|row| row.split('|').nth(6)).collect();
    assert!(rates.len() == 11 && !rates.contains(&" – "), "{markdown}");
    assert!(markdown.contains("| List 4 pods"), "{markdown}");
}

#[test]
#[ignore = "needs etcd"]
fn guards_admit_pods() {
    let markdown = bench("cluster guards --count=2 --rounds=1", tempfile::tempdir().unwrap().path());
    assert!(markdown.contains("| Three mutating webhooks | "), "{markdown}");
}

#[test]
fn run_creates_pods_under_webhooks() {
    let printed = bench("run pod-mutated --nodes=1 --pods=1 --count=2", tempfile::tempdir().unwrap().path());
    assert!(printed.contains("pod-mutated ") && !printed.contains("pod-validated"), "{printed}");
}

#[test]
fn run_measures_the_requests_of_tools() {
    let names = "table openapi metadata many-groups selected exec-spdy exec-websocket proxied";
    let printed = bench(&format!("run {names} --nodes=1 --pods=1 --count=2"), tempfile::tempdir().unwrap().path());
    for name in names.split(' ') {
        assert!(printed.contains(&format!("\n{name} ")), "{name}: {printed}");
    }
}

#[test]
fn patches_reach_all_watchers() {
    let charts = tempfile::tempdir().unwrap();
    let markdown = bench("patches embedded --pods=3 --seconds=0.05 --count=4", charts.path());
    assert!(markdown.contains("| Ours, embedded | ") && !markdown.contains('–'), "{markdown}");
}

#[test]
#[ignore = "needs etcd"]
fn patches_reach_all_replicas() {
    let arguments = "patches protobuf --replicas=2 --pods=3 --workloads=2 --seconds=0.05 --count=4";
    let markdown = bench(arguments, tempfile::tempdir().unwrap().path());
    let row = markdown.lines().find(|line| line.starts_with("| Ours + etcd, protobuf | ")).unwrap();
    assert_eq!(row.matches(" + ").count(), 5, "{markdown}");
}

#[test]
#[ignore = "slow"]
fn flood_spares_bystanders() {
    let arguments = "neighbors gzip embedded --count=100 --in-flight=8 --seconds=1";
    let markdown = bench(arguments, tempfile::tempdir().unwrap().path());
    assert!(markdown.contains("| gzip | Ours, embedded | ") && markdown.contains(", 0 errors |"), "{markdown}");
}

#[test]
fn standalone_prints_times() {
    let charts = tempfile::tempdir().unwrap();
    let printed = bench("standalone start garbage --count=1", charts.path());
    for line in ["First start: median ", "Restart: median ", "1 dependents, Foreground: "] {
        assert!(printed.contains(line), "{line}: {printed}");
    }
}

#[test]
fn scale_runs_without_errors() {
    let charts = tempfile::tempdir().unwrap();
    let arguments = "scale --nodes=3 --pods=12 --services=3 --seconds=1 --lease-rate=10 --pod-rate=20";
    let markdown = bench(arguments, charts.path());
    for row in ["| Errors | 0 |", "| Pod delete | 8 |", "| 18 watches in", "| Backup |", "| Restart to ready |"] {
        assert!(markdown.contains(row), "{row}: {markdown}");
    }
    assert!(std::fs::read_to_string(charts.path().join("scale-memory.svg")).unwrap().contains("<polyline"));
}

#[test]
#[ignore = "needs Helm"]
fn simulation_prints_tables() {
    let charts = tempfile::tempdir().unwrap();
    let markdown = bench("simulation helm deployment --nodes=1 --pods=2 --rounds=1", charts.path());
    for row in ["| Seconds that the cluster adds | ", "| A Deployment of 2 replicas on 1 nodes | "] {
        assert!(markdown.contains(row), "{row}: {markdown}");
    }
}

#[test]
fn validate_prints_tables() {
    let charts = tempfile::tempdir().unwrap();
    let markdown = bench("validate applications namespaces policies errors --count=10 --rounds=1", charts.path());
    for row in ["| applications | ", "| namespaces | ", "| policies | ", "| errors | "] {
        assert!(markdown.contains(row), "{row}: {markdown}");
    }
}

#[test]
fn bounds_are_all_measured() {
    let markdown = bench("bounds --count=2", tempfile::tempdir().unwrap().path());
    assert!(markdown.matches(" | 2 | ").count() == 7 && !markdown.contains('–'), "{markdown}");
}

#[test]
#[ignore = "needs cc"]
fn serial_prints_tables() {
    // The etcd part samples a CPU profile, in which a short run can miss a task.
    let arguments = "serial writes gets --nodes=2 --pods=3 --count=4 --rounds=1";
    let markdown = bench(arguments, tempfile::tempdir().unwrap().path());
    assert!(markdown.contains("| Pod create | ") && markdown.contains("\n| 3 | "), "{markdown}");
}

#[test]
#[ignore = "needs etcd and idle cores"]
fn replicas_keep_their_watchers_right() {
    // A denial is a 503 unless a replica confirms it in three seconds, and on an old etcd that takes 24 round trips.
    // Each token request and eviction holds a pod, and on a slow machine they may all be in flight at once.
    let arguments = "scale replicas concurrency --nodes=3 --pods=90 --services=3 --seconds=2 --lease-rate=10 \
        --members=1 --pod-rate=10 --in-flight=2 --etcd-delay-ms=1 --flag=--shutdown-watch-termination-grace-period=0s";
    let markdown = bench(arguments, tempfile::tempdir().unwrap().path());
    for row in [
        "| Watchers with a wrong state | 0 of 18 |",
        "| Restart to ready |",
        "MiB with the lag |",
        "| Service create |",
    ] {
        assert!(markdown.contains(row), "{row}: {markdown}");
    }
}
