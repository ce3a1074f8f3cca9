//! Compares the reader with kubectl, on real manifests with generated edits.

use std::{fs, process::Command};

use apimachinery::json;
use proptest::{
    prelude::any,
    sample::Index,
    strategy::{Strategy as _, ValueTree as _},
    test_runner::TestRunner,
};
use serde::de::IgnoredAny;

use super::*;

const MANIFESTS: [&str; 5] = [
    include_str!("../../../../../../deploy/examples/widgets-crd.yaml"),
    include_str!("../../../../../../deploy/examples/apiservice.yaml"),
    include_str!("../../../../../../deploy/kustomize/service.yaml"),
    include_str!("../../../../../../deploy/kustomize/statefulset.yaml"),
    include_str!("../../../../../../deploy/monitoring/rbac.yaml"),
];

/// Styles that those lack.
const STYLES: &str = "apiVersion: v1\nkind: ConfigMap\nmetadata: &meta\n  name: 'it''s'\ndata:\n  run: |\n    all:\n    \
    \tserve\n  folded: >2-\n     one\n\n    two\n  plain: one\n    two\n  quoted: \"one\n    two\"\n  list: [\n    a,\n    \
    {b: c}\n  ]\n  nested:\n  - - a\n  - ? b\n    : c\n  - |\n    d\n  copy: *meta\n";
const JSON: &str = "{\"apiVersion\": \"v1\", \"kind\": \"ConfigMap\",\n\t\"data\": {\"a\": \"b/c\"}}\n";

#[rustfmt::skip]
const INSERTIONS: [&str; 30] = [
    "\t", "\t", "\t", " ", " ", "\n", "\t\n", "  \t\n", "      \t\n", "\t# c\n", " # c", "#", "\u{feff}", "\\/", "\\ud83d\\ude80",
    "?", ":", "&a.b ", "&a ", "!!str ", "---\n", "---#\n", "...\n", "%YAML 1.1\n---\n", "# c\n", "\"", "-", ",", "é", "|\n",
];

const CASES: usize = 1500;

/// Returns a manifest or two, with a few insertions and any line ends.
fn edited(below: &mut impl FnMut(usize) -> usize) -> String {
    let sources = [&MANIFESTS[..], &[STYLES, STYLES, STYLES, JSON, JSON]].concat();
    let mut text = sources[below(sources.len())].to_owned();
    if below(3) == 0 {
        text = text + ["---\n", "---\n", ""][below(3)] + sources[below(sources.len())];
    }
    for _ in 0..=below(2) {
        // Most mistakes are at the edges of lines and of tokens.
        let marks = ["\n", "\n", " ", ":", "[", "\"", "-", "e"][below(8)];
        let places: Vec<usize> = text.match_indices(marks).map(|(at, _)| at).collect();
        let at = if places.is_empty() || below(12) == 0 { 0 } else { places[below(places.len())] + below(2) };
        text.insert_str(at, INSERTIONS[below(INSERTIONS.len())]);
    }
    text.replace('\n', ["\r\n", "\r\r\n", "\r"].get(below(24)).unwrap_or(&"\n"))
}

/// Returns the objects that kubectl reads from each text, or `None` if it fails.
fn read_by_kubectl(texts: &[String]) -> Vec<Option<Vec<Value>>> {
    let directory = tempfile::tempdir().unwrap();
    for (index, text) in texts.iter().enumerate() {
        fs::write(directory.path().join(format!("{index:06}-case.yaml")), text).unwrap();
        fs::write(directory.path().join(format!("{index:06}-end.yaml")), "apiVersion: v1\nkind: End").unwrap();
    }
    let output = Command::new("kubectl")
        .args(["patch", "--local", "--type=merge", "--patch={}", "--output=json", "--filename=."])
        .env("HOME", directory.path())
        .env_remove("KUBECONFIG")
        .current_dir(&directory)
        .output()
        .expect("kubectl is installed");
    let errors = String::from_utf8_lossy(&output.stderr);
    let printed = String::from_utf8(output.stdout).unwrap();
    let objects: Vec<_> = printed.split_inclusive("\n}\n").map(|text| json::decode(text.as_bytes()).unwrap()).collect();
    let files = objects.split(|object| object.str_at(&["kind"]) == Some("End"));
    assert_eq!(files.clone().count(), texts.len() + 1, "{errors:.2000}");
    let has_failed = |index: usize| errors.contains(&format!("{index:06}-case.yaml"));
    files.enumerate().map(|(index, objects)| (!has_failed(index)).then(|| objects.to_vec())).collect()
}

/// kubectl also refuses or changes an object whose names have the wrong form, which is for the server to report.
fn has_usable_names(object: &Value) -> bool {
    let is_text = |field: &str| object.at(&["metadata", field]).is_none_or(|value| value.as_str().is_some());
    object.get("metadata").is_none_or(|metadata| metadata.as_object().is_some())
        && is_text("name")
        && is_text("namespace")
        && object.str_at(&["apiVersion"]).is_some_and(|version| version.matches('/').count() < 2)
}

#[test]
#[ignore = "needs kubectl"]
fn differences_from_kubectl_are_reported() {
    let mut runner = TestRunner::deterministic();
    let mut below = |end: usize| any::<Index>().new_tree(&mut runner).unwrap().current().index(end);
    let mut texts: Vec<String> = (0..CASES).map(|_| edited(&mut below)).collect();
    // Before 1.33, kubectl reads no YAML in a file that begins like JSON.
    let is_json = |text: &str| serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>().all(|it| it.is_ok());
    texts.retain(|text| !text.trim_start_matches('\u{feff}').trim_start().starts_with('{') || is_json(text));
    let (mut wrong, mut agreed, mut warned) = (Vec::new(), 0, 0);
    for (text, theirs) in texts.iter().zip(read_by_kubectl(&texts)) {
        let Input { documents, refused } = Reader::default().read_bytes("a", text.as_bytes()).unwrap();
        let findings: Vec<_> = documents.iter().flat_map(|document| &document.findings).collect();
        if !refused.is_empty() || findings.iter().any(|finding| finding.severity != Severity::Warning) {
            continue;
        }
        if !documents.iter().all(|document| has_usable_names(&document.value)) {
            continue;
        }
        let is_reported = findings.iter().any(|finding| finding.message.contains("kubectl"));
        let agrees = theirs.is_some_and(|theirs| theirs.iter().eq(documents.iter().map(|document| &document.value)));
        // Both take a byte order mark within a document for a part of a key, which nobody means.
        let has_mark = documents.iter().any(|document| json::encode_text(&document.value).contains('\u{feff}'));
        if agrees == is_reported && !(agrees && has_mark) {
            wrong.push(format!("kubectl agrees: {agrees}, {findings:?}, in {text:?}"));
        }
        agreed += usize::from(agrees);
        warned += usize::from(is_reported);
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(agreed > CASES / 5 && warned > CASES / 20, "{agreed} files were read alike, and {warned} were reported");
}

#[test]
fn obstacles_are_named_at_their_places() {
    const HEAD: &str = "apiVersion: v1\nkind: A\n";
    for (before, after, expected) in [
        ("\t\n", "", "1:1 |kubectl cannot read a tab here"),
        ("", "a:\n-\tb", "4:2 |kubectl cannot read a tab here"),
        ("", "---\n\t# a", "4:1 |kubectl cannot read a tab here"),
        ("", "a: |\n  \tb", "4:3 |kubectl cannot read a tab at the start of a block"),
        ("", r#"a: "\/""#, "3:5 |kubectl cannot read the escape"),
        ("", "a: [b?c]", "3:6 |kubectl cannot read an unquoted ?"),
        ("", "a: [:80]", "3:5 |kubectl cannot read a leading :"),
        ("", "a: &b.c d", "3:4 |kubectl cannot read this anchor's name"),
        ("%YAML 1.2\n---\n", "", "1:1 |kubectl cannot read a directive"),
        ("# a\n\u{feff}", "", "2:1 |kubectl cannot read a byte order mark"),
        ("", "a:\tb\t\n  \t\nc: |2\n  \td", "v1 A"),
    ] {
        let found = read(format!("{before}{HEAD}{after}"), &[]);
        assert!(found.len() == 1 && found[0].starts_with(expected), "{before:?} {after:?}: {found:?}");
    }
}

#[test]
fn doubled_returns_end_one_line() {
    let text = "\u{feff}apiVersion: v1\r\r\nkind: A\r\r\nrun: |\r\r\n  a\r\r\n\r\r\n  b\r\r\n";
    let little: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let big: Vec<u8> = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
    for bytes in [text.as_bytes(), &little, &big] {
        let input = Reader::default().read_bytes("a", bytes).unwrap();
        assert_eq!(input.documents[0].value.str_at(&["run"]), Some("a\n\nb\n"));
    }
}
