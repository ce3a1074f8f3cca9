//! Further users of a control plane, and the requests that it refuses them.

use std::process::Command;

use k8s_openapi::api::{authentication::v1::SelfSubjectReview, core::v1::Secret};
use kube::{Api, api::PostParams};
use kube_apiserver::ControlPlane;

use crate::client;

#[tokio::test]
async fn kubeconfigs_name_their_users() {
    let control_plane = ControlPlane::start().await.expect("started");
    let account = control_plane.service_account_kubeconfig("new", "default").await.expect("a token");
    for (kubeconfig, name, groups, namespace) in [
        (control_plane.user_kubeconfig("a: b", &["one", "two"]).expect("issued"), "a: b", ["one", "two"], "default"),
        (account, "system:serviceaccount:new:default", ["system:serviceaccounts", "system:serviceaccounts:new"], "new"),
    ] {
        let client = client(&kubeconfig).await;
        assert_eq!(client.default_namespace(), namespace);
        let review = Api::all(client).create(&PostParams::default(), &SelfSubjectReview::default()).await;
        let user = review.expect("reviewed").status.and_then(|status| status.user_info).expect("a user");
        assert_eq!(user.username.as_deref(), Some(name));
        assert_eq!(user.groups.expect("groups")[..2], groups);
    }
    assert!(control_plane.user_kubeconfig("", &[]).is_err());
    let error = control_plane.service_account_kubeconfig("default", "No?").await.expect_err("an invalid name");
    assert!(error.to_string().contains("metadata.name: Invalid value: \"No?\""), "{error}");
}

/// Starts a control plane, and has it refuse a request twice.
async fn refusing() -> ControlPlane {
    let control_plane = ControlPlane::start().await.expect("started");
    let client = client(&control_plane.user_kubeconfig("tester", &[]).expect("issued")).await;
    for _ in 0..2 {
        Api::<Secret>::default_namespaced(client.clone()).get("a").await.expect_err("refused");
    }
    control_plane
}

#[tokio::test]
async fn refusals_are_counted_and_taken() {
    let control_plane = refusing().await;
    let refusals = control_plane.refusals();
    let [refusal] = refusals.as_slice() else { panic!("{refusals:?}") };
    assert_eq!((&*refusal.user, &*refusal.verb, &*refusal.resource, refusal.count), ("tester", "get", "secrets", 2));
    assert_eq!(control_plane.take_refusals(), refusals);
    assert_eq!(control_plane.refusals(), []);
}

/// Runs itself in child processes, where it ends as the variable says.
#[tokio::test]
async fn failing_tests_print_refusals() -> Result<(), String> {
    const ENDING: &str = "OPERATOR_TEST_ENDING";
    if let Ok(ending) = std::env::var(ENDING) {
        let control_plane = refusing().await;
        assert!(ending != "panic" || control_plane.refusals().is_empty());
        return if ending == "error" { Err(ending) } else { Ok(()) };
    }
    for (ending, fails) in [("panic", true), ("error", true), ("success", false)] {
        let mut test = Command::new(std::env::current_exe().expect("a path"));
        let output = test.arg("failing_tests_print_refusals").env(ENDING, ending).env_remove("RUST_TEST_NOCAPTURE");
        let output = output.output().expect("the test runs");
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        let is_printed = text.contains("tester cannot get secrets named a in the namespace default (2 times)\n");
        assert_eq!((!output.status.success(), is_printed), (fails, fails), "{ending}: {text}");
    }
    Ok(())
}
