//! The variable `authorizer` in an admission policy's expressions. The verdicts are those of the Go server.

use integration_tests::Server;
use serde_json::json;

const ADMISSION: &str = "/apis/admissionregistration.k8s.io/v1";

/// Each expression, with the error that it must end in, or nothing if it is true.
const CASES: [(&str, &str); 8] = [
    ("authorizer.requestResource.check('get').allowed()", ""),
    (
        "authorizer.serviceAccount('kube-system', 'job-controller').group('').resource('pods').check('create').allowed()",
        "",
    ),
    ("!authorizer.serviceAccount('default', 'a').group('').resource('pods').check('create').allowed()", ""),
    (
        "!authorizer.serviceAccount('Default', 'a').path('/a').check('get').allowed()",
        "Invalid service account namespace",
    ),
    ("!authorizer.serviceAccount('a:b', 'c').path('/a').check('get').allowed()", "Invalid service account namespace"),
    ("!authorizer.serviceAccount('', '').path('/a').check('get').allowed()", "Invalid service account name"),
    ("authorizer.path(' ').check('get').allowed()", "path must not be empty"),
    ("authorizer.group('').resource(' ').check('get').allowed()", "resource must not be empty"),
];

#[test]
fn malformed_checks_are_errors() {
    let server = Server::start();
    let rule = json!({"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["secrets"]});
    let validations = CASES.map(|(expression, _)| json!({"expression": expression}));
    let spec = json!({"matchConstraints": {"resourceRules": [rule]}, "validations": validations});
    server.made(&format!("{ADMISSION}/validatingadmissionpolicies"), json!({"metadata": {"name": "p"}, "spec": spec}));
    let binding = json!({"metadata": {"name": "b"}, "spec": {"policyName": "p", "validationActions": ["Warn"]}});
    server.made(&format!("{ADMISSION}/validatingadmissionpolicybindings"), binding);

    let warnings = || {
        let secret = json!({"metadata": {"name": "s"}});
        let reply = server.request("POST", "/api/v1/namespaces/default/secrets?dryRun=All", Some(&secret));
        reply.headers.into_iter().filter(|(name, _)| name == "warning").map(|(_, text)| text).collect::<Vec<_>>()
    };
    server.in_the_end("the policy applies", || !warnings().is_empty());
    let failed = "Validation failed for ValidatingAdmissionPolicy 'p' with binding 'b'";
    let expected = CASES.iter().filter(|(_, error)| !error.is_empty());
    let expected =
        expected.map(|(it, error)| format!(r#"299 - "{failed}: expression '{it}' resulted in error: {error}""#));
    assert_eq!(warnings(), expected.collect::<Vec<_>>());
}
