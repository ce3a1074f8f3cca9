//! Tests requests without a body, from path to response.

use std::sync::Arc;

use apimachinery::{
    Value,
    codec::{cbor, json, protobuf},
    object,
};
use auth::Mode;
use bytes::Bytes;
use http::{
    HeaderMap, HeaderValue, Method, Uri,
    header::{CONTENT_TYPE, WARNING},
};
use http_body_util::BodyExt;
use registry::{
    Backing, Listers, Registries, RegistrySettings,
    admission::{Admission, Chain},
};
use storage::Memory;

use crate::{
    handlers,
    negotiate::ServesCbor,
    request::{Request, RequestBody, RequestParts},
    response,
    table::{Endpoints, TableEntry, entries},
    testing,
};

struct Served(Arc<TableEntry>);

struct Answer {
    code: u16,
    content_type: String,
    warnings: usize,
    bytes: Bytes,
    body: Value,
}

impl Served {
    /// Serves config maps, with some already in the `default` namespace.
    async fn with(names: &[&str]) -> Self {
        let rows = vec![testing::config_maps()];
        let settings = RegistrySettings::default();
        let backing = Backing { store: Memory::new(), encryption: None, root: "/registry".into(), settings };
        let admission: Arc<dyn Admission> = Arc::new(Chain::default());
        let registries = Registries::new(&Listers::start(&rows, &backing), &admission);
        for name in names {
            let config_map = object! {
                "kind" => "ConfigMap", "apiVersion" => "v1",
                "metadata" => object! {
                    "name" => *name, "namespace" => "default", "labels" => object! { "first" => &name[..1] },
                },
            };
            registries.of("", "configmaps").create_as_server(config_map).await.expect("made");
        }
        let mut entries = entries(rows, &backing.settings, &registries, &Endpoints::new());
        Served(entries.pop().expect("one row"))
    }

    async fn ask(&self, method: Method, path: &str, accept: &'static str) -> Answer {
        self.send((method, path), accept, None, http::Extensions::new()).await
    }

    /// Sends a CBOR document to a server with CBOR enabled.
    async fn send_cbor(&self, (method, path): (Method, &str), content_type: &'static str, body: Bytes) -> Answer {
        let mut extensions = http::Extensions::new();
        extensions.insert(ServesCbor);
        self.send((method, path), "application/cbor", Some((content_type, body)), extensions).await
    }

    async fn send(
        &self,
        (method, path): (Method, &str),
        accept: &'static str,
        body: Option<(&'static str, Bytes)>,
        extensions: http::Extensions,
    ) -> Answer {
        let uri: Uri = format!("/api/v1/namespaces/default/configmaps{path}").parse().expect("a path");
        let mut headers = HeaderMap::new();
        headers.insert("accept", HeaderValue::from_static(accept));
        let body = body.map(|(content_type, body)| {
            headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
            RequestBody::whole(body)
        });
        let parts = RequestParts::new(method, uri, headers, Arc::new(Mode::AlwaysAllow));
        let request = Request::from(RequestParts { body, extensions, ..parts });
        let wanted = response::wanted(&request);
        let answer = handlers::serve(request, self.0.clone()).await;
        let response = answer.unwrap_or_else(|status| response::error(&status, wanted));
        let content_type = response.headers().get(CONTENT_TYPE).and_then(|v| v.to_str().ok()).unwrap_or_default();
        let (code, content_type) = (response.status().as_u16(), content_type.to_owned());
        let warnings = response.headers().get_all(WARNING).iter().count();
        let bytes = response.into_body().collect().await.expect("no error").to_bytes();
        let body = match content_type.as_str() {
            "application/cbor" => cbor::decode(&bytes).expect("CBOR"),
            _ => json::decode(&bytes).unwrap_or_default(),
        };
        Answer { code, content_type, warnings, bytes, body }
    }

    async fn watch(&self, from: u64, accept: &'static str) -> crate::Body {
        let uri = format!("/api/v1/configmaps?watch=1&resourceVersion={from}").parse().expect("a path");
        let headers = HeaderMap::from_iter([(http::header::ACCEPT, HeaderValue::from_static(accept))]);
        let parts = RequestParts::new(Method::GET, uri, headers, Arc::new(Mode::AlwaysAllow));
        handlers::serve(Request::from(parts), self.0.clone()).await.expect("a watch").into_body()
    }

    async fn get(&self, path: &str) -> Answer {
        self.ask(Method::GET, path, "application/json").await
    }
}

impl Answer {
    fn text(&self, path: &[&str]) -> &str {
        self.body.str_at(path).unwrap_or_default()
    }

    fn names(&self) -> Vec<&str> {
        let items = self.body.get("items").and_then(Value::as_array).unwrap_or_default();
        items.iter().filter_map(|item| item.str_at(&["metadata", "name"])).collect()
    }
}

#[tokio::test]
async fn one_object_is_read_by_its_name() {
    let served = Served::with(&["a"]).await;
    let found = served.get("/a").await;
    assert_eq!((found.code, found.text(&["kind"]), found.text(&["metadata", "name"])), (200, "ConfigMap", "a"));
    let missing = served.get("/b").await;
    assert_eq!((missing.code, missing.text(&["reason"])), (404, "NotFound"));
    assert_eq!(missing.text(&["message"]), "configmaps \"b\" not found");
    assert_eq!(missing.text(&["details", "name"]), "b");
    // A get accepts any state that is at least as new.
    assert_eq!(served.get("/a?resourceVersion=0").await.code, 200);
    // Upstream's get detects a malformed version in the storage layer, so it is a server error.
    assert_eq!(served.get("/a?resourceVersion=x").await.code, 500);
    let future = served.get("/a?resourceVersion=100000").await;
    assert_eq!((future.code, future.text(&["details", "causes"])), (504, ""));
}

#[tokio::test]
async fn lists_are_cut_into_pages_and_filtered() {
    let served = Served::with(&["a1", "a2", "b1", "c1"]).await;
    let all = served.get("").await;
    assert_eq!((all.code, all.text(&["kind"]), all.names()), (200, "ConfigMapList", vec!["a1", "a2", "b1", "c1"]));
    let first = served.get("?limit=3").await;
    assert_eq!(first.names(), ["a1", "a2", "b1"]);
    assert_eq!(first.body.at(&["metadata", "remainingItemCount"]).and_then(Value::as_i64), Some(1));
    let rest = served.get(&format!("?limit=3&continue={}", first.text(&["metadata", "continue"]))).await;
    assert_eq!((rest.names(), rest.text(&["metadata", "continue"])), (vec!["c1"], ""));
    assert_eq!(served.get("?labelSelector=first%3Da").await.names(), ["a1", "a2"]);
    assert_eq!(served.get("?fieldSelector=metadata.name%3Db1").await.names(), ["b1"]);
    assert_eq!(served.get("?labelSelector=first%3D%3D%3D").await.code, 400);
    let unknown = served.get("?fieldSelector=data.k%3D1").await;
    assert_eq!(unknown.code, 400);
    assert!(unknown.text(&["message"]).contains("\"data.k\" is not a known field selector"));
    assert_eq!(served.get("?continue=nonsense").await.code, 400);
}

#[tokio::test]
async fn answers_come_in_the_form_that_is_asked_for() {
    let served = Served::with(&["a"]).await;
    let table = served.ask(Method::GET, "", "application/json;as=Table;v=v1;g=meta.k8s.io").await;
    assert_eq!((table.text(&["kind"]), table.text(&["apiVersion"])), ("Table", "meta.k8s.io/v1"));
    let partial = served.ask(Method::GET, "/a", "application/json;as=PartialObjectMetadata;v=v1;g=meta.k8s.io").await;
    assert_eq!(partial.text(&["kind"]), "PartialObjectMetadata");
    let protobuf = served.ask(Method::GET, "/a", "application/vnd.kubernetes.protobuf").await;
    assert_eq!((protobuf.code, protobuf.content_type.as_str()), (200, "application/vnd.kubernetes.protobuf"));
    assert_eq!(served.ask(Method::GET, "/a", "image/png").await.code, 406);
}

#[tokio::test]
async fn documents_come_and_go_as_cbor_where_the_server_has_it() {
    const CBOR: &str = "application/cbor";
    let served = Served::with(&["a"]).await;
    let empty = Bytes::new();
    assert_eq!(served.ask(Method::GET, "/a", CBOR).await.code, 406);
    let one = served.send_cbor((Method::GET, "/a"), CBOR, empty.clone()).await;
    assert_eq!((one.code, one.content_type.as_str(), one.text(&["metadata", "name"])), (200, CBOR, "a"));
    let all = served.send_cbor((Method::GET, ""), CBOR, empty.clone()).await;
    assert_eq!((all.text(&["kind"]), all.names()), ("ConfigMapList", vec!["a"]));
    let none = served.send_cbor((Method::GET, "?labelSelector=first%3Dz"), CBOR, empty.clone()).await;
    assert_eq!((none.text(&["kind"]), none.body.get("items")), ("ConfigMapList", Some(&Vec::<Value>::new().into())));
    let missing = served.send_cbor((Method::GET, "/b"), CBOR, empty.clone()).await;
    assert_eq!((missing.code, missing.content_type.as_str(), missing.text(&["reason"])), (404, CBOR, "NotFound"));
    // Rejections by upstream's router are JSON.
    let refused = served.send_cbor((Method::PUT, ""), CBOR, empty.clone()).await;
    assert_eq!((refused.code, refused.content_type.as_str()), (405, "application/json"));
    let watch = served.send_cbor((Method::GET, "?watch=1&timeoutSeconds=1"), CBOR, empty).await;
    assert_eq!((watch.code, watch.content_type.as_str()), (200, "application/cbor-seq"));
    let event = cbor::decode(&watch.bytes).expect("an event");
    assert_eq!((event.str_at(&["type"]), event.str_at(&["object", "kind"])), (Some("ADDED"), Some("ConfigMap")));

    let document =
        object! { "metadata" => object! { "name" => "b" }, "data" => object! { "k" => "v" }, "unknown" => 1 };
    let document = Bytes::from(cbor::encode_plain(&document));
    let strict = served.send_cbor((Method::POST, "?fieldValidation=Strict"), CBOR, document.clone()).await;
    let why = "strict decoding error: cbor: found unknown field at map element index 1";
    assert_eq!(
        (strict.code, strict.text(&["message"])),
        (400, &*format!("ConfigMap in version \"v1\" cannot be handled as a ConfigMap: {why}"))
    );
    let made = served.send_cbor((Method::POST, ""), CBOR, document).await;
    assert_eq!((made.code, made.warnings, made.text(&["data", "k"])), (201, 1, "v"));
    let config = object! {
        "apiVersion" => "v1", "kind" => "ConfigMap", "metadata" => object! { "name" => "b" }, "data" => object! { "l" => "w" },
    };
    let config = Bytes::from(cbor::encode_plain(&config));
    let applied = served.send_cbor((Method::PATCH, "/b?fieldManager=m"), "application/apply-patch+cbor", config).await;
    assert_eq!((applied.code, applied.text(&["data", "l"])), (200, "w"));
    let options = Bytes::from(cbor::encode_plain(&object! { "dryRun" => vec![Value::from("All")] }));
    assert_eq!(served.send_cbor((Method::DELETE, "/b"), CBOR, options).await.code, 200);
    assert_eq!(served.get("/b").await.code, 200);
    let broken = served.send_cbor((Method::DELETE, "/b"), CBOR, Bytes::from_static(&[0xa1])).await;
    assert_eq!(broken.text(&["message"]), "unable to determine group/version/kind: unexpected EOF");
}

#[tokio::test]
async fn objects_are_deleted_one_by_one_and_together() {
    let served = Served::with(&["a1", "a2", "b1"]).await;
    let gone = served.ask(Method::DELETE, "/b1", "application/json").await;
    assert_eq!((gone.code, gone.text(&["kind"]), gone.text(&["status"])), (200, "Status", "Success"));
    assert_eq!(gone.text(&["details", "kind"]), "configmaps");
    assert_eq!(served.ask(Method::DELETE, "/b1", "application/json").await.code, 404);
    let dry = served.ask(Method::DELETE, "/a1?dryRun=All", "application/json").await;
    assert_eq!((dry.code, served.get("/a1").await.code), (200, 200));
    assert_eq!(served.ask(Method::DELETE, "/a1?dryRun=Some", "application/json").await.code, 422);
    let all = served.ask(Method::DELETE, "?labelSelector=first%3Da", "application/json").await;
    assert_eq!((all.code, all.names()), (200, vec!["a1", "a2"]));
    assert_eq!(served.get("").await.names(), Vec::<&str>::new());
}

#[tokio::test]
async fn what_a_row_does_not_serve_is_no_method_of_it() {
    let served = Served::with(&[]).await;
    for (method, path) in [(Method::POST, "/a"), (Method::PUT, ""), (Method::PATCH, "")] {
        let refused = served.ask(method.clone(), path, "application/json").await;
        assert_eq!((refused.code, refused.text(&["reason"])), (405, "MethodNotAllowed"), "{method} {path}");
    }
    let subresource = served.get("/a/status").await;
    assert_eq!(subresource.code, 404);
}

#[tokio::test]
async fn watches_share_a_large_frame() {
    const WATCHES: usize = 1500;
    let served = Served::with(&["b"]).await;
    let registry = served.0.registry.clone().expect("config maps are stored");
    let before = served.get("/b").await.text(&["metadata", "resourceVersion"]).parse().expect("a revision");
    let large = object! {
        "kind" => "ConfigMap", "apiVersion" => "v1", "data" => object! { "k" => "x".repeat(crate::offload::INLINE) },
        "metadata" => object! { "name" => "a", "namespace" => "default" },
    };
    let written = registry.create_as_server(large).await.expect("made").bytes;
    let message = protobuf::encode(&json::decode(&written).expect("JSON")).expect("protobuf");
    let forms = [
        ("application/json", [&br#"{"type":"ADDED","object":"#[..], &written, b"}\n"].concat()),
        ("application/vnd.kubernetes.protobuf", protobuf::watch_frame("ADDED", &message)),
    ];
    // As an initial event, and as a change.
    for from in [0, before] {
        let mut held = Vec::new();
        for (accept, expected) in &forms {
            let first_frame = |_| async {
                let frame = served.watch(from, accept).await.frame().await;
                frame.expect("a frame").expect("no error").into_data().expect("data")
            };
            let frames = futures_util::future::join_all((0..WATCHES).map(first_frame)).await;
            assert!(frames[0] == *expected, "{accept} from {from}");
            assert!(frames.iter().all(|frame| frame.as_ptr() == frames[0].as_ptr()), "{accept} from {from}");
            held.push(frames);
        }
    }
}

/// Returns a config map that is much like the others. Its size and its differences depend on the number.
fn generated(number: usize) -> Value {
    let mix = |part: usize| ((number * 64 + part) as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
    let mut data = Value::object();
    for part in 0..if number.is_multiple_of(4) { 40 } else { 25 } {
        let common: String = (0..100).map(|i| format!("{:09} ", i * (part + 1) * 7919)).collect();
        let text = match mix(part) % 16 {
            0 => continue,
            1 => format!("{common}\"é\n<{}>", mix(part)),
            2 => common[mix(part) as usize % 1000..].to_owned(),
            _ => common,
        };
        data.set(&[&format!("key-{part}")], text);
    }
    let metadata = object! { "name" => format!("map-{number:03}"), "namespace" => "default" };
    object! { "kind" => "ConfigMap", "apiVersion" => "v1", "metadata" => metadata, "data" => data }
}

#[tokio::test(start_paused = true)]
async fn compression_changes_no_response() {
    const PROTOBUF: &str = "application/vnd.kubernetes.protobuf";
    let served = Served::with(&[]).await;
    let registry = served.0.registry.clone().expect("config maps are stored");
    let mut written = Vec::new();
    for number in 0..200 {
        written.push(registry.create_as_server(generated(number)).await.expect("made").bytes);
    }
    let encoded = |json: &[u8]| protobuf::encode(&json::decode(json).expect("JSON")).expect("protobuf");
    let accepting = || {
        let snapshot = registry.cache().synced().expect("synced");
        registry.objects(&snapshot, "").flatten().filter(|object| object.accepts_form()).count()
    };
    let list = served.get("").await;
    // Paused time may have aged the objects already, so the writes' responses are the reference.
    let item = |json: &[u8]| {
        let mut item = json::decode(json).expect("JSON");
        item.make_object().retain(|name, _| !matches!(name, "kind" | "apiVersion"));
        item
    };
    let items: Value = written.iter().map(|json| item(json)).collect();
    assert!(json::decode(&list.bytes).expect("JSON").get("items") == Some(&items));
    let messages = encoded(&list.bytes);

    tokio::time::sleep(std::time::Duration::from_secs(60)).await;
    assert!(accepting() > 150, "only {} objects are compressed", accepting());
    // The first round encodes each object, and the second finds its encoding as a delta.
    for _ in 0..2 {
        assert!(served.get("").await.bytes == list.bytes);
        assert!(served.ask(Method::GET, "", PROTOBUF).await.bytes == messages);
        assert_eq!(accepting(), 0);
    }
    let mut frames = Vec::new();
    for (number, json) in written.iter().enumerate() {
        let (path, message) = (format!("/map-{number:03}"), encoded(json));
        assert!(served.get(&path).await.bytes.trim_ascii_end() == &json[..], "{path}");
        assert!(served.ask(Method::GET, &path, PROTOBUF).await.bytes == message, "{path}");
        frames.extend(protobuf::watch_frame("ADDED", &message));
    }
    assert!(served.ask(Method::GET, "?watch=1&timeoutSeconds=600", PROTOBUF).await.bytes == frames);
}
