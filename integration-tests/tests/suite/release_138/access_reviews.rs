//! The conditional decision in an access review's status, which is a recursive type.

use integration_tests::{Reply, Server, send};

use crate::protobuf::{envelope, field};

const REVIEWS: &str = "/apis/authorization.k8s.io/v1/subjectaccessreviews";

fn start(version: &str) -> Server {
    let mut server = Server::prepare();
    server.set_arguments(&[&format!("--emulated-version={version}")]);
    server.run();
    server
}

/// Sends a review whose decision is inside this many unions.
fn review_in_json(server: &Server, query: &str, unions: usize) -> Reply {
    let opening = r#"{"type":"Union","union":[{"authorizerName":"a","decision":"#.repeat(unions);
    let closing = "}]}".repeat(unions);
    let spec = r#"{"user":"u","nonResourceAttributes":{"path":"/x","verb":"get"}}"#;
    let body = format!(r#"{{"spec":{spec},"status":{{"conditionalDecision":{opening}{{"type":"Allow"}}{closing}}}}}"#);
    send(server.port(), "POST", &format!("{REVIEWS}{query}"), "application/json", body.as_bytes()).expect("a reply")
}

fn review_in_protobuf(server: &Server, unions: usize) -> Reply {
    let mut decision = field(1, "Allow");
    for _ in 0..unions {
        decision = [field(1, "Union"), field(6, [field(1, "a"), field(2, decision)].concat())].concat();
    }
    let spec = [field(2, [field(1, "/x"), field(2, "get")].concat()), field(3, "u")].concat();
    let review = [field(2, spec), field(3, field(5, decision))].concat();
    let body = envelope("authorization.k8s.io/v1", "SubjectAccessReview", &review);
    send(server.port(), "POST", REVIEWS, "application/vnd.kubernetes.protobuf", &body).expect("a reply")
}

#[test]
fn nested_decisions_are_cleared_or_refused() {
    let server = start("1.38");
    // The deeper ones exceed the limit for typed objects, and then that of each parser.
    for (unions, status, text) in [
        (250, 201, r#""status":{"allowed":false}"#),
        (260, 400, "exceeded max depth"),
        (4000, 400, "exceeded max depth"),
    ] {
        for reply in [review_in_json(&server, "", unions), review_in_protobuf(&server, unions)] {
            assert!(reply.status == status && reply.text().contains(text), "{unions}: {}", reply.text());
        }
    }
}

#[test]
fn earlier_releases_know_no_conditional_decision() {
    for version in ["1.36", "1.37"] {
        let server = start(version);
        let strict = review_in_json(&server, "?fieldValidation=Strict", 1);
        assert!(strict.text().contains(r#"unknown field \"status.conditionalDecision\""#), "{}", strict.text());

        for reply in [review_in_json(&server, "", 260), review_in_protobuf(&server, 260)] {
            assert!(reply.status == 201 && !reply.text().contains("conditionalDecision"), "{}", reply.text());
        }
    }
}
