//! Secrets in every spelling, and with every single character mistyped.

use super::*;

/// Every secret text has `QZ` in it, and no other has.
const SECRETS: &[&str] = &[
    "apiVersion: v1\nkind: Secret\ndata:\n  a: QZQZQZQZ # QZQZ\n  b: |\n    QZQZ\n  c: !QZQZ\n",
    "{apiVersion: v1, kind: Secret, stringData: {a: 'QZQZ', b:QZQZ, c: {QZQZ: 1}}, Data: [QZQZ]}",
    r#"{"data":{"a":"QZQZQZQZ"},"kind":"Secret","apiVersion":"v1","metadata":{"annotations":{"b":"{\"QZQZ\"}"}}}"#,
    "apiVersion: v1\nkind: List\nitems: [{apiVersion: v1, kind: A, a: &a QZQZ}, {apiVersion: v1, kind: Secret, data: {a: *a, b: *a}}]",
    "apiVersion: v1\nkind: SecretList\nitems:\n- data: {a: QZQZ}\n",
    "apiVersion: v1\nkind: Secret\nstringData:\n  a: |\n-----BEGIN QZQZ\nQZQZ\n",
    "apiVersion: v1\nkind: Secret\ndata:\n  a: *QZQZ\n",
];

/// Returns all that a report could show of a text, with a finding at each of these fields.
fn shown(text: &str, fields: &[&str], message: &str) -> String {
    let findings: Vec<Finding> = fields.iter().map(|field| finding(Rule::Validation, field, message)).collect();
    let mut reader = Reader::default();
    let outcomes = judged(reader.read_bytes("a", text.as_bytes()).unwrap(), &findings);
    let mut locator = Locator::new(&reader, &outcomes);
    let line = |Located { field, message, excerpt, .. }: Located<'_>| {
        let source = excerpt.map(|excerpt| excerpt.before + &excerpt.marked + &excerpt.after);
        format!("{field}|{message}|{}\n", source.unwrap_or_default())
    };
    outcomes.iter().flat_map(|outcome| locator.locate(outcome)).map(line).collect()
}

#[test]
fn no_typo_reveals_a_value() {
    let mut leaks = Vec::new();
    for secret in SECRETS {
        for at in 0..secret.len() {
            // Inside a value, some of these would end it and begin a key.
            let is_inside = secret[at..].starts_with(['Q', 'Z']);
            let inserted = if is_inside { &[""][..] } else { &["", "\"", "\t", "{"][..] };
            for with in inserted {
                let text = format!("{}{with}{}", &secret[..at], &secret[at + usize::from(with.is_empty())..]);
                let shown = shown(&text, &["", "a", "data[a]", "data[b]", "data[c]"], "");
                leaks.extend(shown.contains("QZ").then(|| format!("{text}\n=> {shown}")));
            }
        }
    }
    assert!(leaks.is_empty(), "{}", leaks.join("\n"));
}

#[test]
fn the_rest_of_a_line_is_shown() {
    assert_eq!(shown(SECRETS[0], &["data[a]"], "m"), "data[a]|m|  a: *** ***\n");
    let line = r#"{"data":{"a":***},"kind":"Secret","apiVersion":"v1","metadata":{"annotations":{"b":***}}}"#;
    assert_eq!(shown(SECRETS[2], &["data"], "m"), format!("data|m|{line}\n"));
    let unseparated = "apiVersion: v1\nkind: Secret\ndata: {a: QZQZ}\napiVersion: v1\nkind: ConfigMap";
    assert!(shown(unseparated, &["data"], "m").starts_with("data|m|data: {a: ***}\n"));
    let reference = "apiVersion: v1\nkind: A\nref: {kind: Secret, name: b} # c";
    assert_eq!(shown(reference, &["ref"], "m"), "ref|m|ref: {kind: Secret, name: b} # c\n");
    assert!(shown("kind: Pod\nsecretName: a\n b: c", &[], "").ends_with("| b: c\n"));
}

#[test]
fn messages_are_masked() {
    let secret = "apiVersion: v1\nkind: Secret\ndata: {a: aHVudGVyMg==}\nstringData: {b: 0x1F, c: \"x\\ty\", d: at}\n";
    let message = r#"aHVudGVyMg== hunter2 31 "x\ty" eAl5 "at" that"#;
    assert!(shown(secret, &[""], message).starts_with(r#"|*** *** *** "***" *** "***" that|"#));

    let both = format!("apiVersion: v1\nkind: Pod\n---\n{secret}");
    let denied = "ValidatingAdmissionPolicy 'p' denied request: not hunter2";
    assert!(shown(&both, &[""], denied).starts_with("|ValidatingAdmissionPolicy 'p' denied request: not ***|"));
}
