//! Tests of the formats.

use std::{
    io::Write as _,
    process::{Command, Stdio},
};

use serde_json::{Value, json};

use super::*;
use crate::{
    input::tests::{finding, judged},
    outcome::Rule,
};

const CHART: &str = "---\n# Source: shop/templates/web.yaml\napiVersion: apps/v1\nkind: Deployment\n\
                     metadata: {name: web, namespace: shop}\nspec:\n  replicas: -1 # none\n";

/// What a terminal, XML, Markdown or a CI runner would act on.
const HOSTILE: &str = "\x1b[2J\u{9b}\x7f\u{202e}\r\n::error::a %0A ##[error]]]><&\"\u{ffff}[a](b)";

fn written(name: &str, text: &str, field: &str, message: &str, format: Format) -> String {
    let mut reader = Reader::default();
    let outcomes =
        judged(reader.read_bytes(name, text.as_bytes()).unwrap(), &[finding(Rule::Validation, field, message)]);
    let mut out = Vec::new();
    Report { reader: &reader, outcomes: &outcomes, format, verbose: false, colored: false }.write(&mut out).unwrap();
    String::from_utf8(out).unwrap()
}

fn of_chart(format: Format) -> String {
    written("./a b.yaml", CHART, "spec.replicas", "Invalid value: -1", format)
}

fn of_hostile(format: Format) -> String {
    let text = json!({"apiVersion": "v1", "kind": HOSTILE, "metadata": {"name": HOSTILE}}).to_string();
    written(HOSTILE, &format!("{text}\n---\n# Source: \x1b[2J\nkind: A\u{202e}\x1b"), HOSTILE, HOSTILE, format)
}

#[test]
fn text_has_a_compilers_form() {
    let expected = "\
error[validation]: spec.replicas: Invalid value: -1
 --> ./a b.yaml:7:13
  |
7 |   replicas: -1 # none
  |             ^^
  |
  = note: in Deployment shop/web
  = note: from the template shop/templates/web.yaml

1 document in 1 file: 0 valid, 1 invalid; 1 error
";
    assert_eq!(of_chart(Format::Text), expected);
}

#[test]
fn a_long_line_is_cut() {
    let text =
        json!({"apiVersion": "v1", "kind": "A", "l": "é".repeat(5000), "m": 1, "n": "x".repeat(5000)}).to_string();
    let report = written("a", &text, "m", "bad", Format::Text);
    assert!(report.contains("--> a:1:5042\n") && report.len() < 700, "{report}");
    let column = |part: &str| report.lines().find_map(|line| Some(line.split_once(part)?.0.chars().count()));
    assert_eq!(column("^"), column("1,\"n\""));
}

#[test]
fn programs_get_the_place() {
    let report: Value = serde_json::from_str(&of_chart(Format::Json)).unwrap();
    let expected = json!({
        "severity": "error", "rule": "validation", "file": "./a b.yaml", "template": "shop/templates/web.yaml",
        "apiVersion": "apps/v1", "kind": "Deployment", "namespace": "shop", "name": "web", "line": 7, "column": 13,
        "field": "spec.replicas", "message": "Invalid value: -1", "source": "  replicas: -1 # none",
    });
    assert_eq!((&report["findings"][0], &report["summary"]["invalid"]), (&expected, &json!(1)));

    let log: Value = serde_json::from_str(&of_chart(Format::Sarif)).unwrap();
    let place = json!({"artifactLocation": {"uri": "a%20b.yaml"}, "region": {"startLine": 7, "startColumn": 13}});
    assert_eq!(log["runs"][0]["results"][0]["locations"][0]["physicalLocation"], place);

    assert!(
        of_chart(Format::Github).starts_with("::error file=a b.yaml,line=7,col=13,title=validation::./a b.yaml:7:13: ")
    );
}

#[test]
fn users_text_stays_text() {
    for name in Format::NAMES {
        let report = of_hostile(name.parse().unwrap());
        assert!(!report.contains(|c: char| c.is_control() && c != '\n' || c == '\u{202e}'), "{report:?}");
        assert!(!report.contains("##["), "{report}");
        let commands = report.lines().filter(|line| line.trim_start().starts_with("::")).count();
        assert_eq!(commands, if name == "github" { 2 } else { 0 }, "{report}");
    }
    let report: Value = serde_json::from_str(&of_hostile(Format::Json)).unwrap();
    for field in ["file", "name", "field", "message"] {
        assert_eq!(report["findings"][0][field], HOSTILE);
    }
    assert!(of_hostile(Format::Github).contains("%0A%3A%3Aerror%3A%3Aa %250A"));
}

#[test]
fn an_xml_parser_reads_junit() {
    let script = "import sys, xml.etree.ElementTree as E; r = E.parse(sys.stdin.buffer).getroot(); \
                  print(r.get('failures'), len(r.findall('testsuite/testcase/failure')), \
                  ']]><&\"' in r.find('.//failure').text)";
    let mut python = Command::new("python3");
    let mut python = python.args(["-c", script]).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    python.stdin.take().unwrap().write_all(of_hostile(Format::Junit).as_bytes()).unwrap();
    assert_eq!(String::from_utf8_lossy(&python.wait_with_output().unwrap().stdout), "2 2 True\n");
}

#[test]
fn a_closed_pipe_is_no_error() {
    let (gone, mut pipe) = io::pipe().unwrap();
    drop(gone);
    let reader = Reader::default();
    for name in Format::NAMES {
        let report =
            Report { reader: &reader, outcomes: &[], format: name.parse().unwrap(), verbose: true, colored: false };
        report.write(&mut pipe).unwrap();
        assert!(report.write(&mut &mut [0_u8; 4][..]).is_err());
    }
}
