//! Tests resources that have a backend of their own. A stored resource is the oracle for what they have in common.

mod routes;
mod selection;

use std::collections::BTreeMap;

use futures_util::{StreamExt as _, stream};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::*;
use crate::{
    body::Body,
    resource::{Backend, Event, ListQuery, Metadata, Page, RequestContext},
};

const JARS: &str = "/apis/a.test/v1/namespaces/one/jars";

#[derive(Clone, Serialize, Deserialize, JsonSchema)]
struct Jar {
    metadata: Metadata,
    spec: Filling,
    status: Option<Filling>,
}

#[derive(Clone, Serialize, Deserialize, JsonSchema)]
struct Filling {
    #[schemars(range(max = 7))]
    level: i32,
}

fn jar(name: &str, level: i32) -> Value {
    json!({"apiVersion": "a.test/v1", "kind": "Jar", "metadata": {"name": name}, "spec": {"level": level}})
}

/// Jars in memory. Its list and watch return everything, whatever is asked for.
#[derive(Default)]
struct Shelf {
    jars: Mutex<BTreeMap<(String, String), Jar>>,
    log: watch::Sender<Vec<Event<Jar>>>,
}

impl Shelf {
    fn write(&self, request: &RequestContext, mut new: Option<Jar>, expected: u64) -> Result<Option<Jar>, Status> {
        let (mut jars, (namespace, name)) = (self.jars.lock(), request.key());
        let (key, version) = ((namespace.to_owned(), name.to_owned()), self.log.borrow().len() as u64 + 1);
        let old = jars.get(&key).cloned();
        if old.as_ref().map_or("0", |old| &old.metadata.resource_version) != expected.to_string() {
            return Err(request.conflict());
        }
        new.iter_mut().for_each(|new| new.metadata.resource_version = version.to_string());
        jars.remove(&key);
        jars.extend(new.clone().map(|new| (key, new)));
        let event = match (old, new.clone()) {
            (Some(old), Some(new)) => Event::Modified { old, new },
            (Some(old), None) => Event::Deleted { old, version },
            (None, Some(new)) => Event::Added(new),
            (None, None) => return Err(request.not_found()),
        };
        self.log.send_modify(|log| log.push(event));
        Ok(new)
    }

    async fn put(self: Arc<Self>, request: RequestContext, jar: Jar, expected: u64) -> Result<Jar, Status> {
        tokio::task::yield_now().await; // lets another write come first
        Ok(self.write(&request, Some(jar), expected)?.expect("written"))
    }

    fn backend(self: &Arc<Self>, verbs: &[&str]) -> Backend<Shelf, Jar> {
        verbs.iter().fold(Backend::shared(self.clone()), |backend, verb| match *verb {
            "get" => backend.get(|shelf, request| async move {
                let (namespace, name) = request.key();
                Ok(shelf.jars.lock().get(&(namespace.to_owned(), name.to_owned())).cloned())
            }),
            "list" => backend.list(|shelf, _, _| async move {
                let jars = shelf.jars.lock();
                Ok(Page::new(jars.values().cloned().collect()).version(shelf.log.borrow().len() as u64))
            }),
            "watch" => backend.watch(|shelf, _, after| async move {
                Ok(stream::unfold((shelf.log.subscribe(), after as usize), |(mut log, at)| async move {
                    let event = log.wait_for(|log| log.len() > at).await.ok()?[at].clone();
                    Some((Ok(event), (log, at + 1)))
                }))
            }),
            "create" => backend.create(|shelf, request, jar| shelf.put(request, jar, 0)),
            "update" => backend.update(Shelf::put),
            _ => {
                backend.delete(|shelf, request, version| async move { shelf.write(&request, None, version).map(drop) })
            }
        })
    }
}

const VERBS: [&str; 6] = ["create", "delete", "get", "list", "update", "watch"];

fn jars(backend: Backend<impl Send + Sync + 'static, Jar>) -> Resource<Jar> {
    Resource::backed("v1", "Jar", "jars", backend)
}

async fn serving(group: ApiGroup) -> (ApiServer, TempDir) {
    let directory = TempDir::new().expect("a directory");
    (started(standalone(&directory).storage(Storage::Memory).group(group)).await, directory)
}

async fn request(server: &ApiServer, method: &str, path: &str, media: &str, body: &Value) -> http::Response<Body> {
    let request = http::Request::builder().method(method).uri(path).header("content-type", media);
    let body = if body.is_null() { String::new() } else { body.to_string() };
    server.pipeline().clone().handle_as(Arc::new(User::loopback()), request.body(body.into()).expect("a request")).await
}

/// The events of a watch, as they arrive.
struct Watch(Body, Vec<u8>);

impl Watch {
    async fn open(server: &ApiServer, path: &str) -> Self {
        let response = request(server, "GET", path, "", &Value::Null).await;
        assert_eq!(response.status(), 200, "{path}");
        Watch(response.into_body(), Vec::new())
    }

    async fn next(&mut self) -> Option<Value> {
        while !self.1.contains(&b'\n') {
            self.1.extend(self.0.frame().await?.expect("a frame").into_data().expect("data"));
        }
        let end = self.1.iter().position(|byte| *byte == b'\n')?;
        serde_json::from_slice(self.1.drain(..=end).as_slice()).ok()
    }
}

/// Removes what differs between two servers that have done the same.
fn comparable(mut value: Value) -> Value {
    match &mut value {
        Value::Object(members) => {
            for (name, member) in members {
                let varies =
                    ["uid", "time", "resourceVersion", "continue"].contains(&&**name) || name.ends_with("Timestamp");
                *member = if varies { Value::Null } else { comparable(member.take()) };
                // Their order depends on their times.
                if let (true, Some(entries)) = (name == "managedFields", member.as_array_mut()) {
                    entries.sort_by_key(Value::to_string);
                }
            }
        }
        Value::Array(items) => items.iter_mut().for_each(|item| *item = comparable(item.take())),
        _ => {}
    }
    value
}

/// Sends one of many kinds of request, which the numbers choose.
async fn act(server: &ApiServer, [action, name, level, variant, version]: [usize; 5]) -> (u16, Value) {
    const MERGE: &str = "application/merge-patch+json";
    let (name, version) = (["a", "b"][name % 2], ["v1", "v1", "v2"][version % 3]);
    let all =
        format!("/apis/a.test/{version}/namespaces/{}/jars", if variant.is_multiple_of(7) { "two" } else { "one" });
    let (one, level) = (format!("{all}/{name}"), level as i32 % 9);
    let mut sent = jar(name, level);
    sent["apiVersion"] = format!("a.test/{version}").into();
    let finalizers = [json!(["a.test/keep"]), Value::Null, Value::Null][variant % 3].clone();
    let policy = ["Background", "Background", "Orphan", "Foreground"][variant % 4];
    let (method, path, media, body) = match action % 14 {
        0 | 1 => ("POST", format!("{all}?"), "application/json", sent),
        2 => {
            let mut read = send(server, "GET", &one, Value::Null).await.1;
            read["spec"] = sent["spec"].clone();
            (
                "PUT",
                format!("{one}?"),
                "application/json",
                if read["kind"] == "Jar" && !variant.is_multiple_of(3) { read } else { sent },
            )
        }
        3 => ("PATCH", format!("{one}?"), MERGE, json!({"metadata": {"labels": {"on": (level % 2).to_string()}}})),
        4 | 5 => ("PATCH", format!("{one}?"), MERGE, json!({"metadata": {"finalizers": finalizers}})),
        6 => (
            "PATCH",
            format!("{one}?"),
            "application/json-patch+json",
            json!([{"op": "add", "path": "/spec/level", "value": level}]),
        ),
        7 => ("PATCH", format!("{one}?"), "application/strategic-merge-patch+json", json!({"spec": {"level": level}})),
        8 => (
            "PATCH",
            format!("{one}?fieldManager=m{}&force={}&", variant % 2, variant.is_multiple_of(3)),
            "application/apply-patch+yaml",
            sent,
        ),
        9 => ("PATCH", format!("{one}/status?"), MERGE, json!({"spec": {"level": 0}, "status": {"level": level}})),
        10 => ("PATCH", format!("{one}/scale?"), MERGE, json!({"spec": {"replicas": level}})),
        11 => ("DELETE", format!("{one}?"), "application/json", json!({"propagationPolicy": policy})),
        12 => ("DELETE", format!("{one}?"), "application/json", json!({"preconditions": {"resourceVersion": "99999"}})),
        _ => (
            "GET",
            format!("{all}?{}&", ["labelSelector=on=1", "fieldSelector=spec.level!=1"][variant % 2]),
            "",
            Value::Null,
        ),
    };
    let path = if variant.is_multiple_of(5) { format!("{path}dryRun=All") } else { path };
    let (head, body) = request(server, method, &path, media, &body).await.into_parts();
    let mut body: Value = serde_json::from_slice(&body.collect().await.expect("a body").to_bytes()).expect("JSON");
    if let Some((text, _)) = body["message"].as_str().and_then(|text| text.split_once(" in record (")) {
        body["message"] = text.into();
    }
    (head.status.as_u16(), comparable(body))
}

#[tokio::test]
async fn backend_answers_like_the_store() {
    let complete = |resource: Resource<Jar>| {
        let resource = resource.version::<Jar>("v2").status().scale("spec.level", "status.level", None);
        let resource = resource.defaulting(|jar| drop(jar.metadata.annotations.insert("lid".into(), "on".into())));
        group(resource.selectable_field("spec.level").validation(|jar, _| {
            Vec::from_iter((jar.spec.level == 6).then(|| FieldError::forbidden("spec.level", "not six")))
        }))
    };
    let (stored, _files) = serving(complete(Resource::stored("v1", "Jar", "jars"))).await;
    let (backed, _files) = serving(complete(jars(Arc::<Shelf>::default().backend(&VERBS)))).await;
    let mut watches = Vec::new();
    for path in ["v1/jars?", "v2/namespaces/one/jars?labelSelector=on=1&", "v1/jars?fieldSelector=spec.level=1&"] {
        let path = format!("/apis/a.test/{path}watch=true");
        watches.push([Watch::open(&stored, &path).await, Watch::open(&backed, &path).await]);
    }
    let (mut seed, mut codes) = (1_u64, std::collections::BTreeSet::new());
    for step in 0..250 {
        let choice = [(); 5].map(|()| {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (seed >> 33) as usize
        });
        let expected = act(&stored, choice).await;
        assert_eq!(act(&backed, choice).await, expected, "step {step}, action {}", choice[0] % 14);
        codes.insert(expected.0);
    }
    assert!(codes.is_superset(&[200, 201, 404, 409, 422].into()), "{codes:?}");
    let mut last = jar("last", 1);
    last["metadata"]["labels"] = json!({"on": "1"});
    for server in [&stored, &backed] {
        assert_eq!(send(server, "POST", JARS, last.clone()).await.0, 201);
    }
    for [stored, backed] in &mut watches {
        let mut kinds = std::collections::BTreeSet::new();
        loop {
            let expected = comparable(stored.next().await.expect("an event"));
            assert_eq!(backed.next().await.map(comparable).as_ref(), Some(&expected));
            kinds.insert(expected["type"].to_string());
            if expected["object"]["metadata"]["name"] == "last" {
                break;
            }
        }
        assert!(kinds.contains("\"DELETED\""), "{kinds:?}");
    }
}

#[tokio::test]
async fn every_subset_of_verbs_is_served_exactly() {
    let subset = |bits: usize| -> Vec<&str> { (0..6).filter(|at| (bits >> at) & 1 == 1).map(|at| VERBS[at]).collect() };
    let resources = (0..64).map(|bits| {
        Resource::backed(
            "v1",
            &format!("Jar{bits}"),
            &format!("jars{bits}"),
            Arc::<Shelf>::default().backend(&subset(bits)),
        )
    });
    let (server, _files) = serving(resources.fold(ApiGroup::new("a.test"), ApiGroup::resource)).await;
    let (discovery, openapi) =
        (get(&server, "/apis/a.test/v1").await, get(&server, "/openapi/v3/apis/a.test/v1").await);
    for bits in 0..64 {
        let mut verbs = subset(bits);
        verbs.extend((verbs.contains(&"get") && verbs.contains(&"update")).then_some("patch"));
        verbs.extend((verbs.contains(&"list") && verbs.contains(&"delete")).then_some("deletecollection"));
        let mut resources = discovery["resources"].as_array().expect("resources").iter();
        let shown = &resources.find(|resource| resource["name"] == format!("jars{bits}")).expect("listed")["verbs"];
        assert_eq!(shown.as_array().map(Vec::len), Some(verbs.len()), "{verbs:?} {shown}");
        let mut sent = jar("a", 1);
        sent["kind"] = format!("Jar{bits}").into();
        for (verb, method, name, query) in [
            ("create", "POST", "", ""),
            ("update", "PUT", "/a", ""),
            ("patch", "PATCH", "/a", ""),
            ("get", "GET", "/a", ""),
            ("list", "GET", "", ""),
            ("watch", "GET", "", "?watch=true"),
            ("deletecollection", "DELETE", "", "?labelSelector=none"),
            ("delete", "DELETE", "/a", ""),
        ] {
            let is_served = verbs.contains(&verb);
            assert_eq!(shown.as_array().expect("verbs").contains(&verb.into()), is_served, "{verb} of {verbs:?}");
            let path = format!("/apis/a.test/v1/namespaces/{{namespace}}/jars{bits}{}", name.replace('a', "{name}"));
            let is_described = !openapi["paths"][&path][method.to_lowercase()].is_null();
            assert!(verb == "watch" || is_described == is_served, "{verb} of {verbs:?}");
            let (media, body) = match verb {
                "create" | "update" => ("application/json", sent.clone()),
                "patch" => ("application/merge-patch+json", json!({"spec": {"level": 3}})),
                _ => ("", Value::Null),
            };
            let response = request(&server, method, &format!("{JARS}{bits}{name}{query}"), media, &body).await;
            let code = response.status().as_u16();
            assert_eq!(code == 405, !is_served, "{verb} of {verbs:?}: {code}");
            // A shelf takes no delete without a version, which only a read provides.
            let is_blind = verb == "delete" && !verbs.contains(&"get") && !verbs.contains(&"list");
            assert!(!is_served || !verbs.contains(&"create") || is_blind || code < 300, "{verb} of {verbs:?}: {code}");
            if code == 201 {
                sent = serde_json::from_slice(&response.into_body().collect().await.expect("a body").to_bytes())
                    .expect("JSON");
                sent["spec"]["level"] = 2.into();
            }
        }
    }
}

#[tokio::test]
async fn lost_race_is_retried() {
    let (server, _files) = serving(group(jars(Arc::<Shelf>::default().backend(&VERBS)))).await;
    send(&server, "POST", JARS, jar("a", 1)).await;
    let path = format!("{JARS}/a");
    let label = |n: usize| send(&server, "PATCH", &path, json!({"metadata": {"labels": {format!("l{n}"): "x"}}}));
    assert!(futures_util::future::join_all((0..8).map(label)).await.iter().all(|(code, _)| *code == 200));
    assert_eq!(get(&server, &path).await["metadata"]["labels"].as_object().map(serde_json::Map::len), Some(8));
}

fn numbered(n: usize) -> Jar {
    let (name, labels) = (format!("j{n:02}"), [("odd".to_owned(), (n % 2).to_string())].into());
    let metadata =
        Metadata { namespace: "one".into(), name, labels, resource_version: "1".into(), ..Metadata::default() };
    Jar { metadata, spec: Filling { level: 1 }, status: None }
}

#[tokio::test]
async fn pages_cover_the_list_once() {
    // The jars come in either order, in pages of a size that depends on the limit.
    let sizes: [fn(Option<usize>) -> usize; 5] =
        [|limit| 2 * limit.unwrap_or(3), |_| 11, |limit| limit.unwrap_or(7), |_| 25, |_| 3];
    for (size, first) in sizes.into_iter().flat_map(|size| [(size, 0), (size, 24)]) {
        let backend = Backend::new(()).list(move |_, _, query: ListQuery| async move {
            let start: usize = query.cursor.map_or(0, |cursor| cursor.parse().expect("ours"));
            let end = (start + size(query.limit)).min(25);
            let page =
                Page::new((start..end).map(|n| numbered(n.abs_diff(first))).collect()).version(100 + start as u64);
            Ok(page.next((end < 25).then(|| end.to_string())))
        });
        let (server, _files) = serving(group(jars(backend))).await;
        for (query, limit, count) in [("", 0, 25), ("", 4, 25), ("", 25, 25), ("labelSelector=odd=1", 5, 12)] {
            let (mut names, mut token) = (Vec::new(), String::new());
            loop {
                let page = get(&server, &format!("{JARS}?{query}&limit={limit}&continue={token}")).await;
                let items = page["items"].as_array().expect("items");
                assert!(limit == 0 || items.len() <= limit);
                assert_eq!(page["metadata"]["resourceVersion"], "100");
                names.extend(items.iter().map(|item| item["metadata"]["name"].to_string()));
                token = page["metadata"]["continue"].as_str().expect("a token").to_owned();
                if token.is_empty() {
                    break;
                }
            }
            assert_eq!((names.len(), std::collections::BTreeSet::from_iter(&names).len()), (count, count));
        }
        let named = get(&server, &format!("{JARS}?limit=2&fieldSelector=metadata.name=j05")).await;
        assert_eq!(named["items"][0]["metadata"]["name"], "j05");
        for (query, code) in [("continue=x", 400), ("resourceVersion=101", 504), ("resourceVersion=99&limit=1", 410)] {
            assert_eq!(send(&server, "GET", &format!("{JARS}?{query}"), Value::Null).await.0, code, "{query}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn watch_streams_the_list_and_sends_bookmarks() {
    let (server, _files) = serving(group(jars(Arc::<Shelf>::default().backend(&VERBS)))).await;
    send(&server, "POST", JARS, jar("a", 1)).await;
    let query = "sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true&timeoutSeconds=100";
    let mut watch = Watch::open(&server, &format!("{JARS}?watch=true&{query}")).await;
    let mut next = async || {
        let event = watch.next().await?;
        let metadata = &event["object"]["metadata"];
        let ends_list = metadata["annotations"]["k8s.io/initial-events-end"] == "true";
        Some(format!("{} {} {ends_list}", event["type"].as_str()?, metadata["resourceVersion"].as_str()?))
    };
    assert_eq!([next().await, next().await].map(Option::unwrap_or_default), ["ADDED 1 false", "BOOKMARK 1 true"]);
    // The first is due after a minute, and the second comes before the end.
    for (name, expected) in [("b", "BOOKMARK 2 false"), ("c", "BOOKMARK 3 false")] {
        send(&server, "POST", "/apis/a.test/v1/namespaces/two/jars", jar(name, 1)).await;
        assert_eq!(next().await.as_deref(), Some(expected));
    }
    assert_eq!(next().await, None);
}

#[tokio::test(start_paused = true)]
async fn faulty_backend_fails_only_its_request() {
    async fn fault(request: &RequestContext) -> Result<(), Status> {
        match request.key().0 {
            "slow" => std::future::pending().await,
            "down" => Err(Status::service_unavailable("no database")),
            "old" => Err(Status::expired("too old")),
            "panic" => panic!("a bug in the user's code"),
            _ => Ok(()),
        }
    }
    let backend =
        Backend::new(())
            .get(|_, request| async move { fault(&request).await.map(|()| Some(numbered(0))) })
            .list(|_, request, _| async move {
                fault(&request).await.map(|()| Page::new(Vec::new()).next(Some("same".into())))
            })
            .update(|_, request, _, _| async move { Err(request.conflict()) })
            .watch(|_, request, after| async move {
                if after == 1 {
                    fault(&request).await?;
                }
                Ok(stream::once(async move { fault(&request).await.map(|()| Event::Added(numbered(0))) }).boxed())
            });
    let (server, _files) = serving(group(jars(backend))).await;
    let path = |namespace: &str, rest: &str| format!("/apis/a.test/v1/namespaces/{namespace}/jars{rest}");
    for (namespace, after, code) in [("old", 1, 410), ("old", 2, 410), ("down", 2, 503), ("panic", 2, 500)] {
        let mut watch = Watch::open(&server, &path(namespace, &format!("?watch=true&resourceVersion={after}"))).await;
        let event = watch.next().await.expect("an error");
        assert_eq!(
            (&event["type"], &event["object"]["code"], watch.next().await),
            (&json!("ERROR"), &json!(code), None)
        );
    }
    // What belongs to another namespace is never shown.
    assert_eq!(Watch::open(&server, &path("two", "?watch=true&resourceVersion=1")).await.next().await, None);
    assert_status(send(&server, "GET", &path("two", "/j00"), Value::Null).await, 404, "not found");
    assert_status(send(&server, "GET", JARS, Value::Null).await, 500, "the cursor that it was given");
    assert_status(send(&server, "PATCH", &path("one", "/j00"), json!({"spec": {"level": 2}})).await, 409, "modified");
    // The slow one is last, because deadlines do not follow the clock that it advances.
    for (namespace, code) in [("down", 503), ("panic", 500), ("slow", 504)] {
        for rest in ["/j00", "", "?watch=true&resourceVersion=1"] {
            assert_eq!(send(&server, "GET", &path(namespace, rest), Value::Null).await.0, code, "{namespace}{rest}");
        }
    }
}

#[tokio::test]
async fn writes_that_would_lose_metadata_are_refused() {
    let forgetful = Backend::new(()).get(|_, _| async { Ok(None) }).create(|_, _, pool: Pool| async { Ok(pool) });
    let fixed = jars(Arc::<Shelf>::default().backend(&["get", "create", "delete"]));
    let review = Backend::new(()).create(|_, _, quote: Quote| async move { Ok(Quote { price: quote.price + 1 }) });
    let group = group(fixed).resource(Resource::backed("v1", "Pool", "pools", forgetful));
    let (server, _files) =
        serving(group.resource(Resource::backed("v1", "Quote", "quotes", review).cluster_scoped())).await;
    assert_status(send(&server, "POST", POOLS, pool("a", 1)).await, 500, "the Rust type of Pool drops metadata.");
    let mut sent = jar("a", 1);
    assert_eq!(send(&server, "POST", JARS, sent.clone()).await.0, 201);
    assert_status(
        send(&server, "DELETE", &format!("{JARS}/a?propagationPolicy=Orphan"), Value::Null).await,
        400,
        "no update",
    );
    sent["metadata"] = json!({"name": "b", "finalizers": ["a.test/keep"]});
    assert_status(send(&server, "POST", JARS, sent).await, 422, "could never be removed");
    // A request needs neither a name nor metadata.
    let quote = json!({"apiVersion": "a.test/v1", "kind": "Quote", "price": 1});
    assert_eq!(send(&server, "POST", "/apis/a.test/v1/quotes", quote).await.1["price"], 2);
}
