//! What validating admission sees of a built-in object.

use integration_tests::Server;
use serde_json::json;

#[test]
fn job_gets_generated_labels_after_admission() {
    let server = Server::start();
    let template = json!({"spec": {"restartPolicy": "Never", "containers": [{"name": "c", "image": "i"}]}});
    let mut job = json!({"metadata": {"generateName": "j"}, "spec": {"template": template}});
    let jobs = "/apis/batch/v1/namespaces/default/jobs";
    let dry_run = format!("{jobs}?dryRun=All");
    for path in [jobs, dry_run.as_str()] {
        let metadata = server.made(path, job.clone())["metadata"].take();
        assert_eq!(metadata["labels"]["job-name"], metadata["name"]);
    }
    let rule = json!({"apiGroups": ["batch"], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["jobs"]});
    let validation = json!({"expression": "has(object.metadata.labels)"});
    for (plural, spec) in [
        ("policies", json!({"matchConstraints": {"resourceRules": [rule]}, "validations": [validation]})),
        ("policybindings", json!({"policyName": "labelled", "validationActions": ["Deny"]})),
    ] {
        let path = format!("/apis/admissionregistration.k8s.io/v1/validatingadmission{plural}");
        server.made(&path, json!({"metadata": {"name": "labelled"}, "spec": spec}));
    }
    server.in_the_end("the policy refuses it", || server.request("POST", &dry_run, Some(&job)).status == 422);
    job["spec"]["template"]["metadata"] = json!({"labels": {"app": "a"}});
    server.made(jobs, job);
}
