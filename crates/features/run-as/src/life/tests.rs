//! Each line of a script is `SECOND EVENT: ACTIONS STATE`. The program starts at 0, with a grace period of 30 seconds.

use apimachinery::codec::yaml;

use super::*;

/// The rule, the container and the script.
#[rustfmt::skip]
const TABLE: &[(&str, &str, &[&str])] = &[
    ("a crash ends the run", "{}", &["0 tick: Ready", "5 exit 2: Exited(2) Exited", "6 stop: Exited(2) Exited"]),
    ("so does a clean exit", "{}", &["5 exit 0: Exited(0) Exited"]),
    ("a stop is no crash", "{}", &["1 stop: Terminate Unready", "2 stop: Unready", "3 exit 143: Exited(143) Stopped"]),
    ("the grace period ends in one kill", "{}", &[
        "1 stop: Terminate Unready", "30 tick: Unready", "31 tick: Kill Unready", "32 tick: Unready",
    ]),
    ("the next pod starts afresh", "readinessProbe: {initialDelaySeconds: 2}", &[
        "2 pass Readiness: Ready", "3 delete 9: Terminate Unready", "4 pass Readiness: Unready", "5 exit 1: Starting",
        "6 start: Unready", "7 tick: Unready", "8 pass Readiness: Ready",
    ]),
    ("a deletion's own grace period counts once", "{}", &[
        "0 delete 60: Terminate Unready", "50 delete 60: Unready", "59 tick: Unready", "60 tick: Kill Unready",
    ]),
    ("a forced deletion leaves two seconds", "{}", &[
        "0 delete 60: Terminate Unready", "5 delete 0: Unready", "6 tick: Unready", "7 tick: Kill Unready",
    ]),
    ("a stop during a deletion ends the run", "{}", &[
        "0 delete 9: Terminate Unready", "1 stop: Unready", "2 exit 0: Exited(0) Stopped",
    ]),
    ("so does one between pods", "{}", &[
        "0 delete 9: Terminate Unready", "1 exit 0: Starting", "2 interrupt: Exited(0) Stopped",
    ]),
    ("Ctrl-C is no crash", "{}", &["1 interrupt: Ready", "2 exit 130: Exited(130) Interrupted"]),
    ("an old Ctrl-C excuses nothing", "{}", &["1 interrupt: Ready", "32 exit 2: Exited(2) Exited"]),
    ("a probe is not sent twice at once", "readinessProbe: {}", &["0 tick: Probe(Readiness) Unready", "20 tick: Unready"]),
    ("successes must be in a row", "readinessProbe: {successThreshold: 2}", &[
        "0 pass Readiness: Unready", "9 tick: Unready", "10 fail Readiness: Unready warned",
        "11 pass Readiness: Unready", "21 pass Readiness: Ready",
    ]),
    ("failures must be in a row", "readinessProbe: {failureThreshold: 2}", &[
        "0 pass Readiness: Ready", "10 fail Readiness: Ready warned", "20 pass Readiness: Ready",
        "30 fail Readiness: Ready warned", "39 tick: Ready warned", "40 fail Readiness: Unready warned",
        "41 pass Readiness: Ready",
    ]),
    ("the startup probe holds back the others", "{startupProbe: {}, readinessProbe: {}, livenessProbe: {}}", &[
        "15 fail Startup: Starting warned", "16 pass Startup: Unready", "40 tick: Probe(Readiness) Probe(Liveness) Unready",
    ]),
    ("retries do not shorten the time to start", "startupProbe: {failureThreshold: 2}", &[
        "0 fail Startup: Starting", "1 fail Startup: Starting", "10 fail Startup: Starting warned",
        "19 fail Startup: Starting warned", "20 fail Startup: Terminate Unready warned",
        "21 exit 0: Exited(0) Unhealthy(\"Startup probe failed: no\")",
    ]),
    ("a stop does not hide a liveness failure",
        "livenessProbe: {initialDelaySeconds: 15, failureThreshold: 2, terminationGracePeriodSeconds: 5}", &[
        "14 tick: Ready", "15 fail Liveness: Ready warned", "25 fail Liveness: Terminate Unready warned",
        "26 stop: Unready warned", "30 tick: Kill Unready warned",
        "31 exit 137: Exited(137) Unhealthy(\"Liveness probe failed: no\")",
    ]),
    ("a debugger is spared", "{debugger: true, startupProbe: {failureThreshold: 1}, livenessProbe: {}}", &[
        "50 fail Startup: Starting warned", "51 pass Startup: Ready", "99 tick: Ready",
    ]),
];

fn started(container: &str) -> Event {
    let container = yaml::decode(container.as_bytes()).unwrap();
    let mut probes = Probes::of(&container);
    if container.get("debugger").is_some() {
        probes.spare();
    }
    Event::Started(probes, Duration::from_secs(30))
}

/// Gives the machine a line's event, and describes the result.
fn play(life: &mut Life, container: &str, input: &str) -> String {
    let words: Vec<&str> = input.split(' ').collect();
    let seconds = |word: &str| Duration::from_secs(word.parse().unwrap());
    let now = seconds(words[0]);
    let event = match words[1..] {
        ["start"] => started(container),
        ["tick"] => Event::Tick,
        ["stop"] => Event::Stop,
        ["interrupt"] => Event::Interrupted,
        ["delete", grace] => Event::PodEnds(seconds(grace)),
        ["exit", code] => Event::Exited(code.parse().unwrap()),
        [result @ ("pass" | "fail"), name] => {
            let kind = ProbeKind::ALL.into_iter().find(|kind| format!("{kind:?}") == name).unwrap();
            if matches!(life, Life::Running { .. }) {
                assert_eq!(life.step(Event::Tick, now), [Action::Probe(kind)], "{container}: {input}");
            }
            Event::Probed(kind, if result == "pass" { Ok(()) } else { Err("no".to_owned()) })
        }
        _ => panic!("unknown event {input}"),
    };
    let mut seen: Vec<_> = life.step(event, now).iter().map(|action| format!("{action:?}")).collect();
    let (state, warning) = life.shown();
    seen.push(format!("{state:?}"));
    if let Life::Ended { outcome, .. } = life {
        seen.push(format!("{outcome:?}"));
    } else if !warning.is_empty() {
        seen.push("warned".to_owned());
    }
    seen.join(" ")
}

#[test]
fn pod_follows_program() {
    for (rule, container, script) in TABLE {
        let mut life = Life::default();
        life.step(started(container), Duration::ZERO);
        for line in *script {
            let (input, expected) = line.split_once(": ").unwrap();
            assert_eq!(play(&mut life, container, input), expected, "{rule}: {input}");
        }
    }
}
