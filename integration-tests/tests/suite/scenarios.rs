//! The server's guarantees, as text that anyone can read and run: `scenarios/*.http`.

use std::{fs, path::Path};

use integration_tests::{
    Server,
    scenario::{self, Scenario, parse},
};

/// Returns every scenario, with the name of its file.
pub(crate) fn all() -> Vec<(String, Scenario)> {
    let folder = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/scenarios"));
    let mut all = Vec::new();
    for file in fs::read_dir(folder).expect("the scenarios").map(|entry| entry.expect("a file").path()) {
        let name = file.file_stem().expect("a name").to_string_lossy().into_owned();
        let text = fs::read_to_string(&file).expect("text");
        let scenarios = parse(&text).unwrap_or_else(|why| panic!("{}: {why}", file.display()));
        all.extend(scenarios.into_iter().map(|scenario| (name.clone(), scenario)));
    }
    assert!(!all.is_empty(), "{} has no scenarios", folder.display());
    all.sort_by(|a, b| a.0.cmp(&b.0));
    all
}

pub(crate) fn target(port: u16) -> scenario::Server {
    scenario::Server { address: format!("127.0.0.1:{port}"), token: "admintoken".to_owned() }
}

#[test]
fn every_scenario_goes_as_it_is_written() {
    let (mut chosen, only) = (all(), std::env::var("KUBE_ONLY_SCENARIOS").unwrap_or_default());
    chosen.retain(|(file, one)| format!("{file}.http: {}", one.title).contains(&only));
    assert!(!chosen.is_empty(), "no scenario has {only:?} in its file's name or its title");
    let server = Server::start_as("1.36"); // the release whose answers they have
    let play = |(file, one): (String, Scenario)| {
        let why = one.play(&target(server.port()), &format!("{file}-{}", one.line)).err()?;
        Some(format!("{file}.http: {}: {why}", one.title))
    };
    let failures: Vec<String> = chosen.into_iter().filter_map(play).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn rules_follow_their_feature_gates() {
    let mut server = Server::prepare();
    server.set_version("1.36"); // the release whose gates these are
    server.set_arguments(&[
        "--feature-gates=DRANodeAllocatableResources=true,DRAListTypeAttributes=true,DRAConsumableCapacity=false",
        "--feature-gates=ContainerRestartRules=false,RestartAllContainersOnContainerExits=false",
        "--feature-gates=TokenRequestServiceAccountUIDValidation=false",
    ]);
    server.run();
    for one in parse(include_str!("../gated.http")).expect("scenarios") {
        assert_eq!(one.play(&target(server.port()), &format!("gated-{}", one.line)), Ok(()));
    }
}

/// Plays `tests/releases/NAME.http` on a server with these arguments.
fn play_release(name: &str, arguments: &[&str]) {
    let text = fs::read_to_string(format!("{}/tests/releases/{name}.http", env!("CARGO_MANIFEST_DIR"))).expect("text");
    let mut server = Server::prepare();
    server.set_arguments(arguments);
    server.run();
    let play = |one: Scenario| one.play(&target(server.port()), &format!("line-{}", one.line)).err();
    let failures: Vec<String> = parse(&text).expect("scenarios").into_iter().filter_map(play).collect();
    assert!(failures.is_empty(), "{name}.http: {}", failures.join("\n"));
}

#[test]
fn kinds_keep_the_rules_of_1_36() {
    play_release("1.36", &["--emulated-version=1.36"]);
}

#[test]
fn kinds_follow_the_rules_of_1_37() {
    play_release("1.37", &["--emulated-version=1.37"]);
}

#[test]
fn kinds_follow_the_gates_of_1_37() {
    let gates = "--feature-gates=AllAlpha=true,AllBeta=true";
    play_release("1.37-gated", &["--emulated-version=1.37", gates, "--runtime-config=api/all=true"]);
}
