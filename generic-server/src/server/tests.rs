//! Tests servers from the builder, through their whole pipeline.

mod recommended;
mod versions;

mod backends;

use std::sync::Arc;

use apimachinery::Value as Object;
use async_trait::async_trait;
use auth::{Mode, User};
use authn::StaticTokens;
use http_body_util::BodyExt as _;
use registry::admission::{Admission, Attributes, Steps};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::*;
use crate::{
    options::Options,
    resource::{ApiGroup, FieldError, ObjectMeta, Resource, Status},
};

const POOLS: &str = "/apis/a.test/v1/namespaces/one/pools";

#[derive(Serialize, Deserialize, JsonSchema)]
struct Pool {
    metadata: ObjectMeta,
    spec: Size,
    status: Option<Size>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(extend("x-kubernetes-validations" = [{"rule": "self.replicas != 13", "message": "unlucky"}]))]
struct Size {
    replicas: i32,
}

/// [`Pool`] in an earlier release.
#[derive(Serialize, Deserialize, JsonSchema)]
struct OldPool {
    pairs: i32,
}

impl From<OldPool> for Pool {
    fn from(old: OldPool) -> Self {
        Pool { metadata: ObjectMeta::default(), spec: Size { replicas: 2 * old.pairs }, status: None }
    }
}

impl From<Pool> for OldPool {
    fn from(pool: Pool) -> Self {
        OldPool { pairs: pool.spec.replicas / 2 }
    }
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Quote {
    price: i32,
}

fn pools() -> Resource<Pool> {
    Resource::<Pool>::stored("v1", "Pool", "pools").validation(|pool, _| {
        Vec::from_iter((pool.spec.replicas > 100).then(|| FieldError::forbidden("spec.replicas", "too many")))
    })
}

fn group<T: crate::resource::Object>(resource: Resource<T>) -> ApiGroup {
    ApiGroup::new("a.test").resource(resource)
}

/// Returns a builder for a server without a cluster, whose files are in `directory`.
fn standalone(directory: &TempDir) -> Builder {
    standalone_with(directory, &[])
}

fn standalone_with(directory: &TempDir, more: &[&str]) -> Builder {
    let flags = ["--bind-address=127.0.0.1", "--secure-port=0", "--disable-admission-plugins=NamespaceLifecycle"];
    let mut options = Options::parse(flags.iter().chain(more)).expect("valid flags");
    options.serving.cert_dir = directory.path().join("certificates");
    options.storage.data_dir = directory.path().to_owned();
    let tokens = StaticTokens::parse("tokens", "t,tester,1", Arc::new([])).expect("a token");
    ApiServer::builder("test").options(options).authenticator(Arc::new(tokens)).authorizer(Arc::new(Mode::AlwaysAllow))
}

#[test]
fn builder_sets_a_tls_provider() {
    drop(ApiServer::builder("test"));
    assert!(rustls::crypto::CryptoProvider::get_default().is_some());
}

async fn started(builder: Builder) -> ApiServer {
    let server = builder.start().await.expect("it starts");
    server.ready().await.expect("it becomes ready");
    server
}

async fn send(server: &ApiServer, method: &str, path: &str, body: Value) -> (u16, Value) {
    let (code, text) = send_text(server, method, path, body).await;
    (code, serde_json::from_str(&text).unwrap_or_else(|_| text.into()))
}

async fn send_text(server: &ApiServer, method: &str, path: &str, body: Value) -> (u16, String) {
    let media = if method == "PATCH" { "application/merge-patch+json" } else { "application/json" };
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let request = http::Request::builder().method(method).uri(path).header("content-type", media);
    let request = request.body(body.into()).expect("a request");
    let (head, body) = server.pipeline().clone().handle_as(Arc::new(User::loopback()), request).await.into_parts();
    let body = body.collect().await.expect("a body").to_bytes();
    (head.status.as_u16(), String::from_utf8_lossy(&body).into_owned())
}

async fn get(server: &ApiServer, path: &str) -> Value {
    let (code, body) = send(server, "GET", path, Value::Null).await;
    assert_eq!(code, 200, "{path}: {body}");
    body
}

fn pool(name: &str, replicas: i32) -> Value {
    json!({"apiVersion": "a.test/v1", "kind": "Pool", "metadata": {"name": name}, "spec": {"replicas": replicas}})
}

#[track_caller]
fn assert_status((code, body): (u16, Value), expected: u16, message: &str) {
    assert!(code == expected && body["message"].as_str().unwrap_or_default().contains(message), "{code} {body}");
}

#[tokio::test]
async fn writes_pass_the_schema_its_rules_and_the_functions() {
    let directory = TempDir::new().expect("a directory");
    let labelled = pools().defaulting(|pool| drop(pool.metadata.labels.insert("seen".into(), "yes".into())));
    let resource = labelled.status().scale("spec.replicas", "status.replicas", None).version::<Pool>("v2");
    let server = started(standalone(&directory).storage(Storage::Memory).group(group(resource))).await;
    assert_status(send(&server, "POST", POOLS, pool("a", 13)).await, 422, "unlucky");
    assert_status(send(&server, "POST", POOLS, pool("a", 101)).await, 422, "too many");
    let mut sent = pool("a", 1);
    sent["status"] = json!({"replicas": 9});
    sent["metadata"]["finalizers"] = json!(["a.test/keep"]);
    let (_, created) = send(&server, "POST", POOLS, sent).await;
    assert_eq!(created["metadata"]["labels"], json!({"seen": "yes"}), "{created}");
    assert_eq!((&created["metadata"]["finalizers"], &created["status"]), (&json!(["a.test/keep"]), &Value::Null));

    let scale = format!("{POOLS}/a/scale");
    assert_status(send(&server, "PATCH", &scale, json!({"spec": {"replicas": 101}})).await, 422, "too many");
    assert_eq!(send(&server, "PATCH", &scale, json!({"spec": {"replicas": 5}})).await.0, 200);
    let other_version = "/apis/a.test/v2/namespaces/one/pools/a";
    assert_status(send(&server, "PATCH", other_version, json!({"spec": {"replicas": 101}})).await, 422, "too many");
    let change = json!({"spec": {"replicas": 6}, "status": {"replicas": 4}});
    let (_, changed) = send(&server, "PATCH", &format!("{other_version}/status"), change).await;
    let found = [&changed["spec"]["replicas"], &changed["status"]["replicas"], &changed["metadata"]["generation"]];
    assert_eq!(found, [5, 4, 2], "{changed}");
    assert!(!directory.path().join("store").exists());
}

#[tokio::test]
async fn a_later_release_converts_what_an_earlier_one_stored() {
    let directory = TempDir::new().expect("a directory");
    let earlier =
        started(standalone(&directory).group(group(Resource::<OldPool>::stored("v0", "Pool", "pools")))).await;
    let old = json!({"apiVersion": "a.test/v0", "kind": "Pool", "metadata": {"name": "a"}, "pairs": 60});
    assert_eq!(send(&earlier, "POST", "/apis/a.test/v0/namespaces/one/pools", old).await.0, 201);
    let second = standalone(&directory).group(group(pools())).start().await;
    assert!(matches!(second, Err(ServerError::OpenStore { source: ::storage::Error::Locked(_), .. })));
    earlier.stop().await.expect("it stops");

    let later = started(standalone(&directory).group(group(pools().version::<OldPool>("v0")))).await;
    assert_eq!(get(&later, POOLS).await["items"][0]["spec"], json!({"replicas": 120}));
    // The new limit does not freeze the object, but holds for changes of that field.
    let path = format!("{POOLS}/a");
    assert_eq!(send(&later, "PATCH", &path, json!({"metadata": {"labels": {"a": "b"}}})).await.0, 200);
    assert_status(send(&later, "PATCH", &path, json!({"spec": {"replicas": 121}})).await, 422, "too many");
}

#[tokio::test]
async fn subresource_writes_nothing_in_dry_run() {
    let directory = TempDir::new().expect("a directory");
    let resource = pools();
    let handle = resource.handle();
    let resource = resource.post_subresource("copy", move |_, pool, quote: Quote| {
        let handle = handle.clone();
        let copy = Pool { metadata: ObjectMeta::default(), ..pool };
        let task = tokio::spawn(async move { handle.create("one", "copy", copy).await });
        async move { task.await.expect("it ends").map(|_| quote) }
    });
    let server = started(standalone(&directory).storage(Storage::Memory).group(group(resource))).await;
    send(&server, "POST", POOLS, pool("a", 1)).await;
    for (query, expected) in [("?dryRun=All", [400, 404]), ("", [201, 200])] {
        let quote = json!({"apiVersion": "a.test/v1", "kind": "Quote", "price": 1});
        let (posted, _) = send(&server, "POST", &format!("{POOLS}/a/copy{query}"), quote).await;
        let (read, _) = send(&server, "GET", &format!("{POOLS}/copy"), Value::Null).await;
        assert_eq!([posted, read], expected, "{query}");
    }
}

#[test]
fn delegating_server_must_choose_about_policies() {
    let computed = || Resource::<Pool>::computed("v1", "Pool", "pools", |_| async { Ok(Vec::new()) });
    let acting = || computed().post_subresource("haggle", |_, _, quote: Quote| async move { Ok(quote) });
    let delegating = || ApiServer::builder("test");
    let tokens = || Arc::new(StaticTokens::parse("tokens", "", Arc::new([])).expect("no tokens"));
    let cases = [
        (delegating().group(group(pools())), true),
        (delegating().group(group(acting())), true),
        (delegating().delegate(ApiServer::builder("delegate").group(group(pools())).build()), true),
        (delegating().group(group(pools())).authenticator(tokens()), true),
        (delegating().group(group(pools())).authorizer(Arc::new(Mode::AlwaysAllow)), true),
        (delegating().group(group(pools())).authenticator(tokens()).authorizer(Arc::new(Mode::AlwaysAllow)), false),
        (delegating().group(group(pools())).admission_plugins(NoClusterPolicies), false),
        (delegating().group(group(computed())), false),
    ];
    for (i, (mut builder, is_refused)) in cases.into_iter().enumerate() {
        match builder.take_contents() {
            Ok(_) => assert!(!is_refused, "case {i}"),
            Err(error) => assert!(is_refused && matches!(error, ServerError::PoliciesNotChosen { .. }), "{i}: {error}"),
        }
    }
}

#[tokio::test]
async fn subresources_get_the_object_and_a_checked_body() {
    let directory = TempDir::new().expect("a directory");
    let resource = pools()
        .get_subresource("quote", |_, pool| async move { Ok(Quote { price: 10 * pool.spec.replicas }) })
        .post_subresource("haggle", |_, _, quote: Quote| async move { Ok(Quote { price: quote.price + 1 }) })
        .update_subresource("grow", |_, pool, by: &Size| {
            pool.spec.replicas += by.replicas;
            Ok(())
        });
    let ponds = Resource::<Pool>::stored("v1", "Pond", "ponds");
    let ponds = ponds.get_subresource("quote", |_, _| async { Ok(Quote { price: 0 }) });
    let server = started(standalone(&directory).storage(Storage::Memory).group(group(resource).resource(ponds))).await;
    send(&server, "POST", POOLS, pool("a", 1)).await;
    let post = async |path: &str, kind: &str, mut body: Value| {
        (body["apiVersion"], body["kind"]) = ("a.test/v1".into(), kind.into());
        send(&server, "POST", &format!("{POOLS}/{path}"), body).await
    };
    assert_eq!(post("a/haggle", "Quote", json!({"price": 5})).await.1["price"], 6);
    assert_status(post("a/haggle", "Quote", json!({"price": "low"})).await, 422, "price");
    assert_status(post("b/haggle", "Quote", json!({"price": 5})).await, 404, "\"b\" not found");
    assert_status(post("b/grow", "Size", json!({"replicas": 1})).await, 404, "\"b\" not found");
    assert_status(post("a/quote", "Quote", json!({"price": 5})).await, 405, "create");
    assert_status(post("a/grow", "Size", json!({"replicas": 100})).await, 422, "too many");
    assert_eq!(post("a/grow?dryRun=All", "Size", json!({"replicas": 50})).await.0, 201);
    assert_eq!(post("a/grow", "Size", json!({"replicas": 2})).await.0, 201);
    let quote = get(&server, &format!("{POOLS}/a/quote")).await;
    assert_eq!(quote, json!({"apiVersion": "a.test/v1", "kind": "Quote", "price": 30}));

    for (path, definitions) in [("/openapi/v3/apis/a.test/v1", "/components/schemas"), ("/openapi/v2", "/definitions")]
    {
        let document = get(&server, path).await;
        let text = document.to_string();
        let start = format!("\"#{definitions}/");
        let references = text.split(&start).skip(1).filter_map(|rest| rest.split('"').next());
        let known = document.pointer(definitions).expect("definitions");
        assert!(references.into_iter().all(|name| known.get(name).is_some()), "{path}");
        assert_eq!(known["test.a.v1.Quote"]["properties"]["price"]["type"], "integer", "{path}");
        assert_eq!(send_text(&server, "GET", path, Value::Null).await.1.matches("\"test.a.v1.Quote\":").count(), 1);
    }
}

#[tokio::test]
async fn computed_objects_are_limited_to_what_was_authorized() {
    let directory = TempDir::new().expect("a directory");
    let resource = Resource::computed("v1", "Pool", "pools", |request| async move {
        let pool = |(namespace, name): (&str, &str)| {
            let labels = [("name".to_owned(), name.to_owned())].into();
            let metadata = ObjectMeta { namespace: namespace.into(), name: name.into(), labels, ..Default::default() };
            Pool { metadata, spec: Size { replicas: 4 }, status: None }
        };
        match request.namespace.as_deref() {
            Some("down") => Err(Status::service_unavailable("no data yet")),
            Some("nameless") => Ok(vec![pool(("nameless", ""))]),
            Some("panic") => panic!("a bug in the user's code"),
            _ => Ok([("two", "c"), ("one", "b"), ("one", "a")].map(pool).into()),
        }
    });
    let server = started(standalone(&directory).group(group(resource.version::<Pool>("v2")))).await;
    let names = async |path: &str| {
        let items = get(&server, path).await["items"].as_array().cloned().expect("items");
        items.iter().filter_map(|item| item["metadata"]["name"].as_str()).collect::<String>()
    };
    assert_eq!([names(POOLS).await, names("/apis/a.test/v2/pools").await], ["ab", "abc"]);
    assert_eq!(names(&format!("{POOLS}?labelSelector=name!%3Da")).await, "b");
    assert_eq!(get(&server, &format!("{POOLS}/b")).await["kind"], "Pool");
    for (method, path, code) in [
        ("GET", "one/pools/c", 404),
        ("GET", "down/pools", 503),
        ("GET", "nameless/pools", 500),
        ("GET", "panic/pools", 500),
        ("GET", "one/pools?watch=true", 405),
        ("DELETE", "one/pools/a", 405),
    ] {
        assert_status(
            send(&server, method, &format!("/apis/a.test/v1/namespaces/{path}"), Value::Null).await,
            code,
            "",
        );
    }
    assert_eq!(get(&server, "/apis/a.test/v1").await["resources"][0]["verbs"], json!(["get", "list"]));
    assert!(!directory.path().join("store").exists());
}

struct BanName(&'static str);

#[async_trait]
impl Admission for BanName {
    fn steps(&self) -> Steps {
        Steps::Validate
    }

    async fn validate(&self, a: &Attributes<'_>, object: &Object, _: &mut Vec<String>) -> Result<(), Status> {
        if a.name == self.0 { Err(a.forbidden(object, "banned")) } else { Ok(()) }
    }
}

#[tokio::test]
async fn a_delegates_groups_and_tasks_start_with_the_front() {
    let directory = TempDir::new().expect("a directory");
    let task = crate::tasks::Task::new("warm-up", |_| async { Ok(()) });
    let delegate = ApiServer::builder("delegate").group(group(pools())).tasks([task]).build();
    let own = ApiGroup::new("b.test").resource(pools());
    let front = standalone(&directory).storage(Storage::Memory).admission("BanName", Arc::new(BanName("x")));
    let server = started(front.group(own).delegate(delegate)).await;
    assert_eq!(send(&server, "POST", POOLS, pool("a", 1)).await.0, 201);
    assert_status(send(&server, "POST", POOLS, pool("x", 1)).await, 403, "banned");
    assert_eq!(get(&server, "/apis").await["groups"].as_array().map(Vec::len), Some(2));
    assert!(get(&server, "/readyz?verbose").await.to_string().contains("poststarthook/warm-up ok"));
}

#[tokio::test]
async fn a_mistake_is_found_before_anything_is_written() {
    let directory = TempDir::new().expect("a directory");
    let error = async |builder: Builder| builder.start().await.err().expect("a mistake");
    let twice =
        standalone(&directory).group(group(pools())).delegate(ApiServer::builder("d").group(group(pools())).build());
    assert!(matches!(error(twice).await, ServerError::Definition(_)));
    let configured = standalone(&directory).delegate(ApiServer::builder("d").storage(Storage::Memory).build());
    assert!(matches!(error(configured).await, ServerError::NotFront { server: "d", setting: "storage" }));
    assert_eq!(std::fs::read_dir(&directory).expect("it exists").count(), 0);
}
