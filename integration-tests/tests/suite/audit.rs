//! The audit log of a real server. In blocking mode, the default, an event is written before the response is sent.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use integration_tests::{Server, TokenKey, Watch, complete_lines, raw, send};
use serde_json::{Value, json};

const POLICY: &str = "
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
rules:
- {level: None, users: [\"system:apiserver\"]}
- level: Metadata
  resources: [{group: \"\", resources: [secrets]}]
- {level: RequestResponse, omitManagedFields: true}
";

/// Returns a server with auditing enabled and `more` as additional arguments.
fn audited(more: &[&str]) -> Server {
    let mut server = Server::prepare();
    let (policy, log) = (server.dir().join("policy.yaml"), server.dir().join("audit.log"));
    std::fs::write(&policy, POLICY).expect("written");
    let own = [format!("--audit-policy-file={}", policy.display()), format!("--audit-log-path={}", log.display())];
    server.set_arguments(&own.iter().map(String::as_str).chain(more.iter().copied()).collect::<Vec<_>>());
    server.run();
    server
}

/// Returns the events for this path.
pub(crate) fn events(server: &Server, path: &str) -> Vec<Value> {
    let log = complete_lines(&server.dir().join("audit.log")).expect("a log");
    let events = log.lines().map(|line| serde_json::from_str::<Value>(line).expect("a line is a whole event"));
    events.filter(|event| event["requestURI"] == path).collect()
}

/// Returns the only event for this path.
fn event(server: &Server, path: &str) -> Value {
    let [event]: [Value; 1] = events(server, path).try_into().expect("one event");
    event
}

#[test]
fn who_did_what_and_what_came_of_it_is_recorded_as_the_policy_says() {
    let server = audited(&[]);
    let maps = "/api/v1/namespaces/default/configmaps";
    let map = json!({"metadata": {"name": "a"}, "data": {"k": "<line>\n"}});
    assert_eq!(server.request("POST", maps, Some(&map)).status, 201);
    let made = event(&server, maps);
    assert_eq!((&made["stage"], &made["verb"]), (&json!("ResponseComplete"), &json!("create")));
    assert_eq!(made["user"]["username"], "admin");
    assert_eq!(made["objectRef"]["name"], "a");
    assert_eq!(made["responseStatus"], json!({"metadata": {}, "code": 201}));
    let sent = json!({"kind": "ConfigMap", "apiVersion": "v1", "metadata": {"name": "a"}, "data": {"k": "<line>\n"}});
    assert_eq!(made["requestObject"], sent);
    assert_eq!(made["responseObject"]["metadata"]["managedFields"], Value::Null, "they are left out");
    assert_eq!(made["annotations"]["authorization.k8s.io/decision"], "allow");

    let secrets = "/api/v1/namespaces/default/secrets";
    let secret = json!({"metadata": {"name": "s"}, "stringData": {"password": "hidden"}});
    assert_eq!(server.request("POST", secrets, Some(&secret)).status, 201);
    assert!(!event(&server, secrets).to_string().contains("password"), "nothing of a secret is in the log");

    // A multi-line request body is logged on one line.
    let path = format!("{maps}/a?fieldManager=m");
    let patch = b"{\"data\":\n{\"l\":\n\"1\"}}\n".to_vec();
    let request = [
        format!(
            "PATCH {path} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer admintoken\r\nContent-Length: {}\r\n\
             Content-Type: application/merge-patch+json\r\nConnection: close\r\n\r\n",
            patch.len()
        )
        .into_bytes(),
        patch,
    ];
    assert_eq!(raw(server.port(), &request.concat()).expect("an answer").status, 200);
    assert_eq!(event(&server, &path)["requestObject"], json!({"data": {"l": "1"}}));
}

#[test]
fn patches_that_are_not_json_are_recorded() {
    let server = audited(&[]);
    let applied = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}});
    for (manager, media, body, code, recorded) in [
        ("block", "apply-patch+yaml", "apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: a\n", 201, applied),
        ("bad-yaml", "apply-patch+yaml", "a: [", 400, Value::Null),
        ("bad-json", "merge-patch+json", "{a", 400, Value::Null),
    ] {
        let path = format!("/api/v1/namespaces/default/configmaps/a?fieldManager={manager}");
        let reply = send(server.port(), "PATCH", &path, &format!("application/{media}"), body.as_bytes());
        assert_eq!(reply.expect("an answer").status, code, "{manager}");
        assert_eq!(event(&server, &path)["requestObject"], recorded, "{manager}");
    }
}

#[test]
fn failed_validations_are_recorded_together() {
    let server = audited(&[]);
    let policies = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolic";
    let rule = json!({"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["configmaps"]});
    let validations = vec![json!({"expression": "false"}); 30];
    let policy = json!({"matchConstraints": {"resourceRules": [rule]}, "validations": validations});
    server.made(&format!("{policies}ies"), json!({"metadata": {"name": "p"}, "spec": policy}));
    for name in ["a", "b"] {
        let binding = json!({"metadata": {"name": name}, "spec": {"policyName": "p", "validationActions": ["Audit"]}});
        server.made(&format!("{policies}ybindings"), binding);
    }
    let maps = "/api/v1/namespaces/default/configmaps";
    server.made(maps, json!({"metadata": {"name": "a"}}));
    let noted = &event(&server, maps)["annotations"]["validation.policy.admission.k8s.io/validation_failure"];
    let failures: Vec<Value> = serde_json::from_str(noted.as_str().expect("an annotation")).expect("a list");
    let indexes: Vec<_> = failures.iter().filter_map(|failure| failure["expressionIndex"].as_u64()).collect();
    assert_eq!(indexes, (0..30).chain(0..20).collect::<Vec<_>>());
    assert_ne!(failures[0]["binding"], failures[30]["binding"]);
}

#[test]
fn what_is_refused_and_what_lasts_is_recorded_too() {
    let server = audited(&["--emulated-version=1.36"]); // later releases answer an unknown path with a Status
    let get = |path: &str, token: &str| {
        let request = format!(
            "GET {path} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {token}\r\nAudit-ID: own\r\nConnection: close\r\n\r\n"
        );
        raw(server.port(), request.as_bytes()).expect("an answer")
    };
    let stranger = get("/api/v1/pods?stranger", "wrong");
    assert_eq!(stranger.status, 401);
    assert!(stranger.headers.contains(&("audit-id".into(), "own".into())));
    let refused = event(&server, "/api/v1/pods?stranger");
    assert_eq!((&refused["stage"], &refused["user"]), (&json!("ResponseStarted"), &json!({})));
    assert_eq!((&refused["responseStatus"]["code"], &refused["auditID"]), (&json!(401), &json!("own")));

    assert_eq!(get("/nothing/here", "admintoken").status, 404);
    assert_eq!(event(&server, "/nothing/here")["responseStatus"], json!({"metadata": {}, "code": 404}));
    assert_eq!(get("/api/v1/pods?timeout=odd", "admintoken").status, 400);
    assert_eq!(event(&server, "/api/v1/pods?timeout=odd")["stage"], "ResponseStarted");

    let path = "/api/v1/namespaces/default/configmaps?watch=true&timeoutSeconds=3600";
    let watch = Watch::open(server.port(), path).expect("a watch");
    let begun = event(&server, path);
    assert_eq!((&begun["stage"], &begun["verb"]), (&json!("ResponseStarted"), &json!("watch")));
    drop(watch);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_strict_log_that_cannot_be_written_refuses_requests_and_says_so() {
    let mut server = audited(&["--audit-log-mode=blocking-strict"]);
    let (log, policy) = (server.dir().join("audit.log"), server.dir().join("policy.yaml"));
    std::fs::write(&policy, POLICY.replace("omitStages: [RequestReceived]", "")).expect("written");
    server.kill();
    server.run();
    assert_eq!(server.request("GET", "/version", None).status, 200);
    server.kill();
    std::fs::remove_file(&log).expect("removed");
    std::os::unix::fs::symlink("/dev/full", &log).expect("linked");
    server.run();
    let reply = server.request("GET", "/version", None);
    let expect = "Internal Server Error: \"/version\": failed to store audit event\n";
    assert_eq!((reply.status, reply.text().as_str()), (500, expect));
}

#[test]
fn events_are_read_at_every_point_of_a_write() {
    let server = Server::prepare();
    let event = json!({"requestURI": "/é"});
    let line = format!("{event}\n");
    let log = line.repeat(2);
    for written in 0..=log.len() {
        std::fs::write(server.dir().join("audit.log"), &log.as_bytes()[..written]).expect("written");
        assert_eq!(events(&server, "/é"), vec![event.clone(); written / line.len()], "after {written} bytes");
    }
}

#[test]
fn a_policy_that_is_wrong_stops_the_start() {
    let mut server = Server::prepare();
    let policy = server.dir().join("policy.yaml");
    std::fs::write(&policy, POLICY.replace("Metadata", "Everything")).expect("written");
    server.set_arguments(&[&format!("--audit-policy-file={}", policy.display()), "--audit-log-path=-"]);
    let said = server.run_in_vain();
    let expect = format!(
        "--audit-policy-file: loading audit policy file: rules[1].level: Unsupported value: \"Everything\": supported values: \"None\", \
         \"Metadata\", \"Request\", \"RequestResponse\": from file {}",
        policy.display()
    );
    assert!(said.contains(&expect), "{said}");
}

const SECRETS: &str = "/api/v1/namespaces/default/secrets";

/// A server that accepts Secret-based tokens signed by a key, and the service account they belong to.
struct OldTokens {
    server: Server,
    key: TokenKey,
    account: Value,
}

impl OldTokens {
    fn start() -> Self {
        let key = TokenKey::new("");
        let dir = tempfile::tempdir().expect("a folder");
        let file = dir.path().join("sa.key");
        std::fs::write(&file, key.pem()).expect("written");
        let server = audited(&[
            &format!("--service-account-key-file={}", file.display()),
            &format!("--service-account-signing-key-file={}", file.display()),
            "--service-account-issuer=https://kubernetes.default.svc",
            "--runtime-config=resource.k8s.io/v1beta2=true",
        ]);
        let account = json!({"metadata": {"name": "robot"}, "secrets": [{"name": "auto"}]});
        let account = server.request("POST", "/api/v1/namespaces/default/serviceaccounts", Some(&account));
        assert_eq!(account.status, 201, "{}", account.text());
        OldTokens { account: account.json(), server, key }
    }

    /// Signs the token for a Secret.
    fn token(&self, secret: &str) -> String {
        let claim = |name: &str| format!("kubernetes.io/serviceaccount/{name}");
        self.key.sign_with(
            &json!({"alg": "ES256"}),
            &json!({
                "iss": "kubernetes/serviceaccount", "sub": "system:serviceaccount:default:robot",
                claim("namespace"): "default", claim("secret.name"): secret, claim("service-account.name"): "robot",
                claim("service-account.uid"): self.account["metadata"]["uid"],
            }),
        )
    }

    /// Stores a token in a Secret with the given name.
    fn keep(&self, secret: &str, labels: Value) -> String {
        let token = self.token(secret);
        let annotations = json!({"kubernetes.io/service-account.name": "robot"});
        let object = json!({
            "metadata": {"name": secret, "annotations": annotations, "labels": labels},
            "type": "kubernetes.io/service-account-token", "data": {"token": STANDARD.encode(&token)},
        });
        let made = self.server.request("POST", SECRETS, Some(&object));
        assert_eq!(made.status, 201, "{}", made.text());
        token
    }

    /// Returns the date a Secret's token was last used.
    fn last_used(&self, secret: &str) -> String {
        let stored = self.server.request("GET", &format!("{SECRETS}/{secret}"), None).json();
        stored["metadata"]["labels"]["kubernetes.io/legacy-token-last-used"].as_str().unwrap_or_default().to_owned()
    }
}

#[test]
fn the_use_of_old_tokens_and_versions_is_noted() {
    let old = OldTokens::start();
    let server = &old.server;
    for (secret, kind) in [("auto", "autogenerated"), ("manual", "manual")] {
        let token = old.keep(secret, json!({}));
        let path = format!("/version?{secret}");
        let reply = server.ask(&token, "GET", &path, None);
        assert_eq!(reply.status, 200, "{}", reply.text());
        let warned = reply.headers.iter().any(|(name, value)| name == "warning" && value.contains("auto-generated"));
        assert_eq!(warned, secret == "auto", "{:?}", reply.headers);
        let noted = &event(server, &path)["annotations"];
        assert_eq!(noted["authentication.k8s.io/legacy-token"], "system:serviceaccount:default:robot");
        assert_eq!(noted[format!("authentication.k8s.io/legacy-token-{kind}-secret")], secret);
        assert_eq!(old.last_used(secret).split('-').map(str::len).collect::<Vec<_>>(), [4, 2, 2]);
    }
    let counted = |name: &str| server.metric(&format!("serviceaccount_{name}_total"));
    let all = ["legacy_tokens", "legacy_auto_token_uses", "legacy_manual_token_uses"].map(counted);
    assert_eq!(all, [2.0, 1.0, 1.0]);
    let beta = "/apis/resource.k8s.io/v1beta2/deviceclasses";
    assert_eq!(server.request("GET", beta, None).status, 200);
    let noted = &event(server, beta)["annotations"];
    assert_eq!((&noted["k8s.io/deprecated"], &noted["k8s.io/removed-release"]), (&json!("true"), &json!("1.39")));
    let log = std::fs::read_to_string(server.dir().join("audit.log")).expect("a log");
    let token = old.token("auto");
    assert!(!log.contains(&token) && !server.log().contains(&token), "tokens are told nowhere");
}

#[test]
fn what_is_told_of_a_token_that_is_refused_is_noted_too() {
    let old = OldTokens::start();
    let server = &old.server;
    let why = |token: &str, mark: &str| {
        let path = format!("/version?{mark}");
        assert_eq!(server.ask(token, "GET", &path, None).status, 401, "{mark}");
        let reviews = format!("/apis/authentication.k8s.io/v1/tokenreviews?{mark}");
        let judged = server.request("POST", &reviews, Some(&json!({"spec": {"token": token}}))).json();
        let [failed, reviewed] = [path, reviews].map(|path| event(server, &path)["annotations"].clone());
        for noted in [&failed, &reviewed] {
            assert_eq!(noted["authentication.k8s.io/legacy-token"], "system:serviceaccount:default:robot", "{mark}");
            let invalidated = &noted["authentication.k8s.io/legacy-token-invalidated"];
            assert_eq!(*invalidated, if mark == "marked" { json!("marked/default") } else { Value::Null }, "{mark}");
        }
        judged["status"]["error"].as_str().unwrap_or_default().to_owned()
    };
    // A cleaner has marked the secret as long unused.
    let marked = old.keep("marked", json!({"kubernetes.io/legacy-token-invalid-since": "2024-01-01"}));
    let told = why(&marked, "marked");
    let expect =
        "the token in secret default/marked for service account default/robot has been marked invalid. Use tokens";
    assert!(told.contains(expect), "{told}");
    assert_eq!(old.last_used("marked").len(), 10, "cleaners see that it is used");
    assert_eq!(server.metric("serviceaccount_invalid_legacy_auto_token_uses_total"), 2.0);
    let gone = old.token("nosuch");
    assert_eq!(why(&gone, "nosuch"), "[invalid bearer token, Token has been invalidated]");
    // The service account has been replaced.
    let kept = old.keep("kept", json!({}));
    let account = "/api/v1/namespaces/default/serviceaccounts";
    assert_eq!(server.request("DELETE", &format!("{account}/robot"), None).status, 200);
    assert_eq!(why(&kept, "away"), "[invalid bearer token, serviceaccounts \"robot\" not found]");
    let again = server.request("POST", account, Some(&json!({"metadata": {"name": "robot"}}))).json();
    let uid = |account: &Value| account["metadata"]["uid"].as_str().unwrap_or_default().to_owned();
    let expect = format!(
        "[invalid bearer token, ServiceAccount UID ({}) does not match claim ({})]",
        uid(&again),
        uid(&old.account)
    );
    assert_eq!(why(&kept, "another"), expect);
}
