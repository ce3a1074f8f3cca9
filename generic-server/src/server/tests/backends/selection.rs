//! Tests which objects a request concerns.

use super::*;

#[tokio::test]
async fn collection_delete_takes_only_its_selection() {
    let shelf = Arc::<Shelf>::default();
    let (server, _files) = serving(group(jars(shelf.backend(&VERBS)))).await;
    for (namespace, name) in [("one", "a"), ("one", "b"), ("two", "a")] {
        send(&server, "POST", &JARS.replace("one", namespace), jar(name, 1)).await;
    }
    for (query, left) in [("dryRun=All", 3), ("fieldSelector=metadata.name=a", 2), ("", 1)] {
        assert_eq!(send(&server, "DELETE", &format!("{JARS}?{query}"), Value::Null).await.0, 200);
        assert_eq!(shelf.jars.lock().len(), left, "{query}");
    }
}

#[tokio::test]
async fn namespace_must_be_a_path_segment() {
    let (server, _files) = serving(group(jars(Arc::<Shelf>::default().backend(&VERBS)))).await;
    for namespace in ["%2E%2E", "%2E", "a%25b"] {
        for (method, rest) in [("GET", ""), ("GET", "/a"), ("DELETE", ""), ("DELETE", "/a")] {
            let path = JARS.replace("one", namespace) + rest;
            assert_status(send(&server, method, &path, Value::Null).await, 400, "Namespace parameter invalid");
        }
    }
}

/// A version that cannot hold a full jar.
#[derive(Serialize, Deserialize, JsonSchema)]
struct Cup {
    metadata: Metadata,
    spec: Filling,
}

impl TryFrom<Jar> for Cup {
    type Error = &'static str;

    fn try_from(Jar { metadata, spec, .. }: Jar) -> Result<Self, Self::Error> {
        if spec.level < 7 { Ok(Cup { metadata, spec }) } else { Err("it overflows") }
    }
}

impl From<Cup> for Jar {
    fn from(Cup { metadata, spec }: Cup) -> Self {
        Jar { metadata, spec, status: None }
    }
}

#[tokio::test]
async fn unselected_object_need_not_convert() {
    for resource in [Resource::stored("v1", "Jar", "jars"), jars(Arc::<Shelf>::default().backend(&VERBS))] {
        let (server, _files) = serving(group(resource.try_version::<Cup>("v0"))).await;
        let cups = |query: &str| format!("/apis/a.test/v0/jars?labelSelector={query}");
        let early = Watch::open(&server, &cups("b&watch=true")).await;
        for (name, level) in [("a", 7), ("b", 1)] {
            let mut sent = jar(name, level);
            sent["metadata"]["labels"] = json!({name: ""});
            assert_eq!(send(&server, "POST", JARS, sent).await.0, 201);
        }
        for mut watch in [early, Watch::open(&server, &cups("b&watch=true")).await] {
            assert_eq!(watch.next().await.expect("an event")["object"]["metadata"]["name"], "b");
        }
        assert_eq!(get(&server, &cups("b")).await["items"][0]["metadata"]["name"], "b");
        assert_status(send(&server, "GET", &cups("a"), Value::Null).await, 500, "it overflows");
    }
}
