//! What Kubernetes 1.38 changes in pods and the rest of the core group, and that 1.37 lacks it.

use integration_tests::{Server, scenario};

#[test]
fn core_rules_follow_the_release() {
    for (minor, other) in [(37, "[38] "), (38, "[37] ")] {
        let mut server = Server::prepare();
        server.set_arguments(&[
            &format!("--emulated-version=1.{minor}"),
            "--feature-gates=CSIVolumeHealth=true,InPlacePodVerticalScalingMemoryBackedVolumes=true",
        ]);
        server.run();

        // A line that begins with a minor version is only for that release.
        let lines: Vec<_> = include_str!("pods.http").lines().filter(|line| !line.starts_with(other)).collect();
        let scenarios = scenario::parse(&lines.join("\n").replace(&format!("[{minor}] "), "")).expect("scenarios");

        let target = scenario::Server { address: format!("127.0.0.1:{}", server.port()), token: "admintoken".into() };
        let played = scenarios.iter().map(|one| one.play(&target, &one.line.to_string()));
        assert_eq!(played.filter_map(Result::err).collect::<Vec<_>>(), [""; 0], "1.{minor}");
    }
}
