//! `make compare`: the scenarios against this server and the stock Go server, each on its own etcd. Whole responses are
//! compared, not only what the scenarios expect. `differences.tsv` explains the known differences.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, thread,
    time::Duration,
};

use integration_tests::{Etcd, Server, scenario::Exchange};
use serde_json::{Value, json};

use crate::{
    scenarios::{all, target},
    stored_objects::go::Go,
};

/// The reason that hides a difference between two values, but not between a value and none.
const VARIES: &str = "varies";

/// A place where two responses differ, with our value and the Go server's.
#[derive(Debug, PartialEq)]
struct Difference<'a>(String, Option<&'a Value>, Option<&'a Value>);

fn differences<'a>(at: &str, ours: Option<&'a Value>, go: Option<&'a Value>) -> Vec<Difference<'a>> {
    match (ours, go) {
        _ if ours == go => Vec::new(),
        (Some(Value::Object(ours)), Some(Value::Object(go))) => {
            let names: BTreeSet<&String> = ours.keys().chain(go.keys()).collect();
            names
                .into_iter()
                .flat_map(|name| differences(&format!("{at}.{name}"), ours.get(name), go.get(name)))
                .collect()
        }
        (Some(Value::Array(ours)), Some(Value::Array(go))) if ours.len() == go.len() => {
            let pairs = in_order(at, ours).into_iter().zip(in_order(at, go));
            pairs.flat_map(|(ours, go)| differences(&format!("{at}[]"), Some(ours), Some(go))).collect()
        }
        _ => vec![Difference(at.to_owned(), ours, go)],
    }
}

/// Returns a list's items. Servers sort managedFields by time, so those are sorted by their manager instead.
fn in_order<'a>(at: &str, items: &'a [Value]) -> Vec<&'a Value> {
    let mut items: Vec<&Value> = items.iter().collect();
    if at.ends_with(".managedFields") {
        items.sort_by_key(|entry| format!("{} {} {}", entry["manager"], entry["operation"], entry["subresource"]));
    }
    items
}

/// Returns the reason of the first row that covers a difference.
fn reason<'a>(table: &'a str, step: &str, Difference(at, ours, go): &Difference<'_>) -> Option<&'a str> {
    table.lines().filter(|row| !row.starts_with('#')).find_map(|row| {
        let [steps, place, reason] = row.split('\t').collect::<Vec<_>>()[..] else {
            panic!("not three columns: {row}")
        };
        let covers = (steps == "*" || step.contains(steps)) && (place == "*" || at.ends_with(place));
        (covers && (reason != VARIES || ours.is_some() && go.is_some())).then_some(reason)
    })
}

fn show(value: Option<&Value>) -> String {
    let text = value.map_or_else(|| "(absent)".to_owned(), Value::to_string);
    text.char_indices().nth(300).map_or_else(|| text.clone(), |(end, _)| format!("{}…", &text[..end]))
}

/// Waits for the Go server's informers, since it applies a write to its own behavior only after a delay.
fn settle(exchange: &Exchange) {
    if !exchange.request.starts_with("GET ") && exchange.status < 300 {
        let is_slow = ["admissionregistration", "apiextensions"].iter().any(|group| exchange.request.contains(group));
        thread::sleep(Duration::from_millis(if is_slow { 2000 } else { 100 }));
    }
}

#[test]
#[ignore = "takes a minute; `make compare` runs it"]
fn scenarios_against_go() {
    let table = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/differences.tsv")).expect("the table");
    let etcds = [Etcd::start(), Etcd::start()];
    let mut ours = Server::prepare();
    ours.set_arguments(&[
        &format!("--etcd-servers={}", etcds[0].url()),
        "--service-account-issuer=https://issuer.test",
    ]);
    ours.run();
    let go = Go::start(None, &etcds[1], &["--authorization-mode=RBAC", "--watch-cache=true"]);
    let (mut steps, mut unexplained, mut expected) = (0, 0, BTreeMap::<&str, Vec<String>>::new());
    for (file, scenario) in all() {
        let unique = format!("{file}-{}", scenario.line);
        let our_run = scenario.record(&target(ours.port()), &unique, |_| {}).expect("our server answers");
        let go_run = scenario.record(&target(go.port()), &unique, settle).expect("the Go server answers");
        for (ours, go) in our_run.iter().zip(&go_run) {
            steps += 1;
            let step = format!("{file}.http:{}: {}: {}", ours.line, scenario.title, ours.request);
            let [ours, go] = [ours, go].map(|it| json!({"code": it.status, "body": it.body, "failure": it.failure}));
            for difference in differences("", Some(&ours), Some(&go)) {
                let Difference(at, ours, go) = &difference;
                let text = format!("  {step}\n    {at}\n      ours: {}\n      Go:   {}", show(*ours), show(*go));
                match reason(&table, &step, &difference) {
                    Some(VARIES) => {}
                    Some(reason) => expected.entry(reason).or_default().push(text),
                    None => {
                        unexplained += 1;
                        println!("UNEXPLAINED\n{text}");
                    }
                }
            }
        }
    }
    expected.iter().for_each(|(reason, found)| println!("EXPECTED: {reason}\n{}", found.join("\n")));
    let expected: usize = expected.values().map(Vec::len).sum();
    println!("{steps} responses compared: {expected} expected differences, {unexplained} unexplained");
    assert_eq!(unexplained, 0, "fix them, or explain them in integration-tests/tests/differences.tsv");
}

#[test]
fn only_listed_differences_are_explained() {
    let table = "*\t.uid\tvaries\nGET /a\t.items[].x\tnewer";
    let check = |step: &str, ours: Value, go: Value, expect: &[Option<&str>]| {
        let found = differences("", Some(&ours), Some(&go));
        assert_eq!(found.iter().map(|found| reason(table, step, found)).collect::<Vec<_>>(), expect, "{ours} {go}");
    };
    check("GET /a", json!({"uid": 1, "a": 1}), json!({"uid": 2, "a": 1}), &[Some(VARIES)]);
    check("GET /a", json!({"uid": 1}), json!({}), &[None]);
    check("GET /a", json!({"items": [{"x": 1}]}), json!({"items": [{}]}), &[Some("newer")]);
    check("GET /b", json!({"items": [{"x": 1}]}), json!({"items": [{}]}), &[None]);
    let [a, b] = ["a", "b"].map(|name| json!({"manager": name}));
    check("GET /a", json!({"managedFields": [a, b]}), json!({"managedFields": [b, a]}), &[]);
    check("GET /a", json!({"items": [1]}), json!({"items": [1, 2]}), &[None]);
}
