//! The peak memory of a server that gets the largest requests.

use std::collections::BTreeSet;

use anyhow::Result;
use http::Method;
use serde_json::json;

use super::{CONFIG_MAPS, server::Standalone};
use crate::{
    client::{Refused, Request},
    objects::custom::{DEFINITIONS, definition_with},
    process::memory,
    server::Target,
};

const FREE: &str = "/apis/example.com/v1/namespaces/default/frees";

pub(super) async fn run(target: &Target) -> Result<()> {
    // NAME differs for each copy of a request.
    let items = |item: &str| vec![item; 3_000_000 / (item.len() + 1)].join(",");
    let large = json!({"metadata": {"name": "NAME"}, "data": {"key": "x".repeat(1_000_000)}}).to_string();
    let pod = format!(r#"{{"metadata":{{"name":"NAME"}},"spec":{{"containers":[{}]}}}}"#, items("{}"));
    let maps = |depth: usize| format!("{}{{}}{}", r#"{"":"#.repeat(depth), "}".repeat(depth));
    let custom = |spec: String| {
        format!(r#"{{"apiVersion":"example.com/v1","kind":"Free","metadata":{{"name":"NAME"}},"spec":{spec}}}"#)
    };
    let nested = custom(format!("[{}]", items(&maps(50))));
    // Outside a list, each map also gets an entry in managedFields.
    let members: Vec<String> = (0..3100).map(|key| format!(r#""{key}":{}"#, maps(200))).collect();
    let tracked = custom(format!("{{{}}}", members.join(",")));
    let yaml = "apiVersion: example.com/v1\nkind: Free\nmetadata: {name: NAME}\nspec:\n".to_owned();
    let yaml = yaml + &"- a:\n".repeat(600_000);
    let apply = format!("{FREE}/NAME?fieldManager=bench");
    let cases: [(_, &[usize], _, &str, _, _); 6] = [
        ("ConfigMap", &[1, 64], Method::POST, CONFIG_MAPS, "application/json", &large),
        (
            "pod of empty containers",
            &[1, 48],
            Method::POST,
            "/api/v1/namespaces/default/pods",
            "application/json",
            &pod,
        ),
        ("custom resource in YAML", &[1, 16], Method::POST, FREE, "application/yaml", &yaml),
        ("custom resource of nested maps", &[1], Method::POST, FREE, "application/json", &nested),
        ("apply of nested maps", &[1, 16], Method::PATCH, &apply, "application/apply-patch+yaml", &nested),
        ("apply of tracked maps", &[1, 16], Method::PATCH, &apply, "application/apply-patch+yaml", &tracked),
    ];
    for (what, numbers, method, path, media_type, body) in cases {
        for &at_once in numbers {
            let named = |text: &str, copy: usize| text.replace("NAME", &format!("n{copy}"));
            let request = |copy| Request::write(method.clone(), named(path, copy), media_type, named(body, copy));
            let (statuses, peak) = peak(target, (0..at_once).map(request)).await?;
            println!("{at_once} x {what} ({:.1} MB): {statuses:?}, peak RSS {peak:.0} MiB", body.len() as f64 / 1e6);
        }
    }
    Ok(())
}

/// Sends requests to a new server, all at once. Returns their statuses, and the server's peak RSS in MiB.
async fn peak(target: &Target, requests: impl Iterator<Item = Request>) -> Result<(BTreeSet<u16>, f64)> {
    let server = Standalone::start(target, &[]).await?;
    let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    server.fill(DEFINITIONS, 1, |_| definition_with("example.com", "Free", &schema)).await?;
    server.admin.eventually(&Request::get(FREE)).await?;
    let status = async |request: Request| match server.client().call(&request.expect(http::StatusCode::CREATED)).await {
        Ok(_) => Ok(201),
        Err(error) => error.downcast::<Refused>().map(|refused| refused.status.as_u16()),
    };
    let statuses = futures_util::future::try_join_all(requests.map(status)).await?;
    Ok((statuses.into_iter().collect(), memory(server.process.id(), "VmHWM")?))
}
