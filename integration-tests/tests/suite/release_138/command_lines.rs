//! What becomes of a command line of 1.36 under later versions, and what `check` foresees of that.

use integration_tests::Server;

use crate::check::check;

fn prepare(arguments: &[&str]) -> Server {
    let mut server = Server::prepare();
    server.set_arguments(arguments);
    server
}

#[test]
fn outdated_flags_get_warnings() {
    for version in ["--emulated-version=1.37", "--emulated-version=1.38"] {
        let gates = "--feature-gates=SidecarContainers=true,HostnameOverride=true";
        let mut server = prepare(&[version, gates, "--advertise-address=127.0.0.1"]);
        server.run();

        let log = server.log();
        for warning in
            ["SidecarContainers no longer exists", "HostnameOverride is locked", "not publishing an endpoint"]
        {
            assert_eq!(log.matches(warning).count(), 1, "{warning}:\n{log}");
        }
    }
}

#[test]
fn refusal_names_the_accepting_version() {
    let flag = "--disable-admission-plugins=JobValidation";
    let mut server = prepare(&[flag, "--emulated-version=1.38"]);
    let log = server.run_in_vain();
    assert!(log.contains(r#""JobValidation" is unknown; --emulated-version=1.36 accepts this"#), "{log}");

    server.set_arguments(&[flag, "--emulated-version=1.36"]);
    server.run();
}

#[test]
fn check_lists_the_next_versions_refusals() {
    const BOTH_GATES: &str = "--feature-gates=HostnameOverride=false,WatchList=false";
    let dir = tempfile::tempdir().expect("a directory");
    let cases: [(&str, &str, &[&str]); 6] = [
        ("1.36", BOTH_GATES, &["1.37, would refuse this: cannot set feature gate HostnameOverride to false"]),
        // What the served version refuses already is an error, and is not listed again.
        ("1.37", BOTH_GATES, &["1.38, would refuse this: cannot set feature gate WatchList to false"]),
        ("1.38", BOTH_GATES, &[]),
        ("1.36", "--feature-gates=SidecarContainers=true", &["1.37, would accept these flags."]),
        ("1.36", "--runtime-config=scheduling.k8s.io/v1alpha2", &["1.37, would refuse this: group version scheduling"]),
        (
            "1.34",
            "--feature-gates=JobManagedBy=false",
            &["1.35, would refuse this: cannot set feature gate JobManagedBy"],
        ),
    ];
    for (version, flag, expected) in cases {
        let output = check(dir.path(), &[&format!("--emulated-version={version}"), flag]);
        let found: Vec<&str> = output.lines().filter_map(|line| Some(line.split_once(" next version, ")?.1)).collect();
        assert_eq!(found.len(), expected.len(), "{output}");
        assert!(found.iter().zip(expected).all(|(line, start)| line.starts_with(start)), "{output}");
    }
}
