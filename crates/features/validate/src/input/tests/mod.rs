//! Tests of the reader, and of the places that it finds.

mod files;
mod kubectl;
mod limits;
mod positions;
mod secrets;

use super::*;
use crate::outcome::{Finding, Rule, Severity};

pub(crate) fn finding(rule: Rule, field: &str, message: &str) -> Finding {
    let (field, message) = (field.to_owned(), message.to_owned());
    Finding { severity: Severity::Error, rule, field, message, related: None, offset: None }
}

/// Stands in for the server: every document gets these findings, after the reader's own.
pub(crate) fn judged(Input { documents, mut refused }: Input, findings: &[Finding]) -> Vec<Outcome> {
    refused.extend(documents.into_iter().map(|document| {
        let findings = [&document.findings[..], findings].concat();
        let verdict = if findings.is_empty() { Verdict::Valid } else { Verdict::Invalid };
        Outcome { origin: document.origin, identity: identity(&document.value), verdict, findings, stored: None }
    }));
    refused.sort_by_key(|outcome| outcome.origin);
    refused
}

/// Returns a line for each finding, with its position, and one for each document without any.
fn read(text: impl AsRef<[u8]>, findings: &[Finding]) -> Vec<String> {
    let mut reader = Reader::default();
    let outcomes = judged(reader.read_bytes("a.yaml", text.as_ref()).unwrap(), findings);
    let (mut locator, mut lines) = (Locator::new(&reader, &outcomes), Vec::new());
    for outcome in &outcomes {
        let Identity { api_version, kind, .. } = &outcome.identity;
        lines.extend(outcome.findings.is_empty().then(|| format!("{api_version} {kind}")));
        for Located { position, field, message, .. } in locator.locate(outcome) {
            let Position { line, column } = position.unwrap();
            lines.push(format!("{line}:{column} {field}|{message}"));
        }
    }
    lines
}

#[test]
fn documents_split_as_in_kubectl() {
    let (a, b) = (r#"{"apiVersion":"v1","kind":"A"}"#, r#"{"apiVersion":"v1","kind":"B"}"#);
    for text in [
        "apiVersion: v1\nkind: A\n---\napiVersion: v1\nkind: B".to_owned(),
        "---\n# a\n--- # b\n  apiVersion: v1\n  kind: A\n...\n---\nnull\n---\t\napiVersion: v1\nkind: B\n---"
            .to_owned(),
        "\u{feff}apiVersion: v1\r\nkind: A\r\n---\r\n\u{feff}apiVersion: v1\r\nkind: B\r".to_owned(),
        "{\n\tapiVersion: v1,\n\tkind: A,\n}\n---\n{apiVersion: v1, kind: B}".to_owned(),
        format!("{a}{b}"),
        format!(" {a}\n\n{b}"),
        format!("# a\n{a}\n---\n{b}\n"),
        format!("apiVersion: v1\nkind: List\nitems:\n- {a}\n- apiVersion: v1\n  kind: BList\n  items: [{{}}]"),
    ] {
        assert_eq!(read(&text, &[]), ["v1 A", "v1 B"], "{text}");
    }
    for text in ["", "# a\n---\n\n---", "apiVersion: v1\nkind: List\nitems: []"] {
        assert_eq!(read(text, &[]), [""; 0], "{text}");
    }
    assert_eq!(read("apiVersion: a/v1\nkind: AllowList\nspec: {}", &[]), ["a/v1 AllowList"]);
}

#[test]
fn mistakes_spare_other_documents() {
    for (text, expected) in [
        ("a: 1\n b: 2", "5:3 |invalid YAML: mapping values are not allowed in this context"),
        ("a:\n  b: 1\n c: 2", "6:2 |invalid YAML: did not find expected key"),
        ("a:\n\tb: 1", "5:2 |invalid YAML: found character that cannot start any token (indent with spaces, not tabs)"),
        ("// a\n{\"a\": 1,\n\"b\": 2}", "4:1 |invalid JSON: invalid character '/' looking for beginning of value"),
        ("a: 1\nb: \"x\nc: 2", "5:4 |invalid YAML: found unexpected end of stream"),
        (" a: 1\nb: 2", "4:2 |invalid YAML: this line is indented further than line 5, which ends the document"),
        (
            "a: |\n    \n  b",
            "6:3 |invalid YAML: did not find expected key (the block's text is indented less than an empty line before \
             it, or than its header says)",
        ),
        (
            "a:\u{a0}1\nb: 2",
            "5:2 |invalid YAML: mapping values are not allowed in this context (the document has a no-break space, \
             which is not a space to YAML)",
        ),
        ("a: 1\nb: *c", "5:1 |invalid YAML: unknown anchor"),
        ("a: 1\nb: .inf", "5:1 |invalid YAML: unsupported value: +Inf"),
        ("a: 1\nb: \x07", "5:4 |invalid YAML: control characters are not allowed"),
        (
            "a: 1\nb: {{ .c }}",
            "5:1 |invalid YAML: invalid map key (if this is a template, validate its output instead)",
        ),
        ("{\"a\": 1\n \"b\": 2}", "5:2 |invalid JSON: invalid character '\"' after object key:value pair"),
        ("--- a: 1", "4:1 |invalid document separator: only a comment may follow ---"),
        ("# a\napiVersion: v1", "5:1 kind|Required value: kind is not set"),
        ("apiVersion: v1\nkind: 1", "5:7 kind|Invalid value: must be a string"),
        ("a: 1", "4:1 |apiVersion and kind are not set"),
        ("apiVersion: v1\nkind: List\nitems:\n- a: 1", "7:3 |apiVersion and kind are not set"),
        ("apiVersion: v1\nkind: List\nitems: {}", "6:1 items|Invalid value: must be a list"),
        ("apiVersion: v1\nkind: A\n...\nb: 1", "7:1 |only the first YAML document is read, and the rest is ignored"),
    ] {
        let found = read(format!("apiVersion: v1\nkind: A\n---\n{text}\n---\napiVersion: v1\nkind: B"), &[]);
        assert_eq!(found, ["v1 A", expected, "v1 B"], "{text}");
    }
    let stream = read("{\"a\" 1}\n{\"apiVersion\":\"v1\",\"kind\":\"B\"}", &[]);
    assert_eq!(stream, ["1:6 |invalid JSON: invalid character after object key", "v1 B"]);
    assert!(read(b"a\0:\0 \0b\0", &[])[0].contains("UTF-16 without a byte order mark"));
    let latin = read(b"apiVersion: v1\nkind: A # caf\xe9", &[]);
    assert_eq!(latin, ["2:14 |text that is not valid UTF-8 is replaced with U+FFFD"]);
}

#[test]
fn overriding_a_merged_key_is_no_duplicate() {
    assert_eq!(read("apiVersion: v1\nkind: A\na: &a {b: 1}\nc:\n  <<: *a\n  b: 2", &[]), ["v1 A"]);
    let twice = read("apiVersion: v1\nkind: A\na: &a {b: 1}\nc:\n  <<: *a\n  on: 2\n  yes: 3", &[]);
    assert_eq!(twice[0], r#"6:3 |the unquoted key on is read as "true""#);
    assert_eq!(twice[2..], ["7:3 c.true|duplicate field: only its last value is used"]);
}

#[test]
fn server_paths_find_their_places() {
    let text = r#"apiVersion: v1
kind: A
base: &base
  image: x
stringData:
  .a/b: c
spec:
  empty:
  ports:
  - port: 80
  - {port: 81, protocol: UDP}
  - port: 80
  set: [a, "b]"]
  one:
    <<: *base
  template:
    metadata:
      labels:
        a: "b c"
        d e: f
        g: "b c"
"#;
    for (field, message, expected) in [
        ("", "", "1:1"),
        ("<nil>", "", "1:1"),
        ("data[.a/b]", "", "6:9"),
        ("data[.a/b]", r#"Invalid value: ".a/b": bad key"#, "6:3"),
        (".stringData..a/b", "", "6:9"),
        ("spec.empty", "", "8:3"),
        ("spec.ports[7].name", "", "9:3"),
        (r#".spec.ports[port=80,protocol="TCP"].name"#, "", "10:5"),
        (r#".spec.ports[port=81,protocol="UDP"].protocol"#, "", "11:26"),
        (".spec.ports", r#"duplicate entries for key [port=80,protocol="TCP"]"#, "12:5"),
        (r#".spec.set[="b]"]"#, "", "13:12"),
        ("spec.one.image", "", "4:10"),
        ("spec.template.labels", r#"Invalid value: "b c": bad value"#, "19:12"),
        ("spec.template.labels", r#"Invalid value: "d e": bad name"#, "20:9"),
    ] {
        let found = read(text, &[finding(Rule::Validation, field, message)]);
        assert_eq!(found[0].split(' ').next(), Some(expected), "{field}");
    }
}

#[test]
fn helms_comment_names_the_template() {
    let text = "---\n# Source: a/crds/b.yaml\n---\nb: 1\n---\nb: 2\n---\n# Source: a/templates/c.yaml\n# c\nc: 1\n\
                # Source: late\n---\nd: 1\n";
    let mut reader = Reader::default();
    let refused = reader.read_bytes("a", text.as_bytes()).unwrap().refused;
    let templates: Vec<_> = refused.iter().map(|outcome| reader.template(outcome.origin)).collect();
    assert_eq!(templates, [Some("a/crds/b.yaml"), Some("a/crds/b.yaml"), Some("a/templates/c.yaml"), None]);
}

#[test]
fn hostile_documents_are_refused() {
    let bomb: String = (1..30).map(|i| format!("a{i}: &a{i} [*a{0}, *a{0}, *a{0}]\n", i - 1)).collect();
    assert!(read(format!("a0: &a0 x\n{bomb}"), &[])[0].contains("excessive aliasing"));
    assert!(read(format!("a: {}", "[".repeat(20_000)), &[])[0].contains("max depth"));
    let lists = (0..20).fold("{}".to_owned(), |inner, _| format!("{{apiVersion: v1, kind: List, items: [{inner}]}}"));
    assert!(read(lists, &[])[0].contains("nested more than 16 deep"));
    let fits = |text: &str| split::pieces(&SourceFile::new(String::new(), text.as_bytes()), 2).is_some();
    assert!(fits("a\n---\nb\n") && !fits("a\n---\n{}{}\n"));

    // A small file is over the limit with what its aliases repeat.
    let mut reader = Reader { bytes: MAX_BYTES - 5000, ..Reader::default() };
    let repeated = format!("a: &a {}\nb: [{}]", "x".repeat(1000), "*a,".repeat(9));
    assert!(matches!(reader.read_bytes("a", repeated.as_bytes()), Err(InputError::TooLarge(_))));
    assert!(matches!(reader.count(&["/dev/zero".into()]), Err(InputError::TooLarge(_))));
}
