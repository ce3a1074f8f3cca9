//! Catalogues of JSON schemas.

use std::{
    io::{BufRead as _, BufReader, Write as _},
    net::TcpListener,
    thread,
};

use super::{tree::Tree, widgets};

const SCHEMA: &str = r##"{"type": "object", "$defs": {"size": {"type": ["integer", "null"], "exclusiveMinimum": 0}},
  "properties": {"spec": {"type": "object", "additionalProperties": false, "properties": {
    "size": {"$ref": "#/$defs/size"}, "port": {"oneOf": [{"type": "string"}, {"type": "integer"}]},
    "free": {"type": "object"},
    "name": {"type": "string", "x-kubernetes-validations": [{"rule": "self != 'x'"}]}}}}}"##;

fn widget(spec: &str) -> Tree {
    Tree::new(&format!(
        "\n== a.yaml\n{{apiVersion: example.com/v1, kind: Widget, metadata: {{name: a}}, spec: {{{spec}}}}}\n== s/example.com/widget_v1.json\n{SCHEMA}"
    ))
}

#[test]
fn schema_stands_in_for_crd() {
    widget("size: 1, port: a, free: {a: 1}")
        .finds("a.yaml --schema-location=s/{{.Group}}/{{.ResourceKind}}_v1.json", &[]);
    let tree = widget("size: 0, name: x, sise: 1");
    let errors = ["a.yaml:1 error: greater than 0", "a.yaml:1 error: spec.sise", "a.yaml:1 error: failed rule"];
    assert!(tree.finds("a.yaml --schema-location=s", &errors)["notes"].to_string().contains("scope"));
    tree.write("s/example.com/widget_v1.json", &SCHEMA.replace("self != 'x'", "nothing()"));
    tree.finds(
        "a.yaml --schema-location=s",
        &[errors[0], errors[1], "a.yaml:1 unchecked: without its x-kubernetes-validations"],
    );
    tree.write("crd.yaml", &widgets("{size: {type: integer}, sise: {type: integer}, name: {type: string}}", ""));
    tree.finds("a.yaml --schema-location=s --with=crd.yaml", &[]);
}

#[test]
fn downloads_are_retried_and_cached() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let location = format!("a.yaml --schema-location=http://{}", listener.local_addr().expect("an address"));
    let server = thread::spawn(move || {
        for status in ["404 No", "429 Later", "302 There\r\nLocation: /moved", "200 OK", "403 No"] {
            let (mut stream, _) = listener.accept().expect("a request");
            BufReader::new(&stream).lines().find(|line| line.as_ref().expect("a line").is_empty());
            let answer =
                format!("HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{SCHEMA}", SCHEMA.len());
            stream.write_all(answer.as_bytes()).expect("sent");
        }
        listener
    });
    let tree = widget("size: 0");
    let cached = || tree.finds(&format!("{location} --cache=cache"), &["a.yaml:1 error: greater than 0"]);
    let fails = |seconds: u32, words: &str| {
        let (status, said) =
            tree.run(&format!("validate {location} --ignore-missing-schemas --schema-timeout-seconds={seconds}"));
        assert!(status == 2 && said.contains(words), "{said}");
    };
    cached();
    fails(60, "answered 403");
    let silent = server.join().expect("five requests");
    fails(1, "no answer within 1s");
    drop(silent);
    cached();
}

#[test]
fn new_section_may_be_of_another_release() {
    let tree = widget("backup: {a: 1}, frea: {a: 1}, color: red");
    tree.finds(
        "--render --schema-location=s",
        &["a.yaml:1 unchecked: spec.backup", "a.yaml:1 error: spec.frea", "a.yaml:1 error: spec.color"],
    );
}
