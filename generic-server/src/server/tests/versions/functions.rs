//! Tests that what a resource's functions return takes effect, or is an error.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

use super::*;

#[derive(Serialize, Deserialize, JsonSchema)]
struct Kept {
    metadata: OwnMeta,
    spec: Size,
    status: Option<Size>,
    #[schemars(skip)]
    secret: Option<u8>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
struct OwnMeta {
    name: String,
    labels: BTreeMap<String, String>,
    finalizers: Vec<String>,
    owner_references: Vec<Value>,
}

/// A version whose conversions build their metadata anew.
#[derive(Serialize, Deserialize, JsonSchema)]
struct Forgetful {
    metadata: OwnMeta,
    spec: Size,
    status: Option<Size>,
}

impl From<Kept> for Forgetful {
    fn from(Kept { spec, status, .. }: Kept) -> Self {
        Forgetful { metadata: OwnMeta::default(), spec, status }
    }
}

impl From<Forgetful> for Kept {
    fn from(Forgetful { spec, status, .. }: Forgetful) -> Self {
        Kept { metadata: OwnMeta::default(), spec, status, secret: None }
    }
}

#[tokio::test]
async fn changes_to_the_metadata_take_effect() {
    let resource = Resource::<Kept>::stored("v1", "Pool", "pools").version::<Forgetful>("v0").status();
    let resource = resource.defaulting(|pool| {
        pool.metadata.finalizers.push("a.test/drain".into());
        pool.metadata.labels.remove("unwanted");
        pool.status.get_or_insert(Size { replicas: 0 });
        if pool.spec.replicas == 66 {
            pool.metadata.name = "other".into();
        }
    });
    let resource = resource.update_subresource("edit", |_, pool, how: &Quote| {
        match how.price {
            0 => pool.metadata.name = "other".into(),
            1 => pool.secret = Some(1),
            _ => pool.metadata.owner_references.push(json!({"apiVersion": "v1", "kind": "A", "name": "a", "uid": "1"})),
        }
        Ok(())
    });
    let (server, _directory) = serving(resource).await;
    assert_status(send(&server, "POST", POOLS, pool("a", 66)).await, 422, "metadata.name: Internal error");
    let mut sent = pool("a", 1);
    sent["metadata"]["labels"] = json!({"unwanted": "a", "wanted": "b"});
    sent["metadata"]["annotations"] = json!({"unseen": "c"});
    assert_eq!(succeeded(send(&server, "POST", POOLS, sent).await)["status"], json!({"replicas": 0}));

    let path = format!("{POOLS}/a");
    let edit = async |price: i32| {
        let body = json!({"apiVersion": "a.test/v1", "kind": "Quote", "price": price});
        send(&server, "POST", &format!("{path}/edit"), body).await
    };
    assert_status(edit(0).await, 500, "metadata.name");
    assert_status(edit(1).await, 500, "secret: Internal error: is not in the schema");
    succeeded(edit(2).await);
    succeeded(send(&server, "PATCH", &path.replace("v1", "v0"), json!({"spec": {"replicas": 2}})).await);
    let metadata = get(&server, &path).await["metadata"].take();
    let found = json!([metadata["labels"], metadata["annotations"], metadata["finalizers"]]);
    assert_eq!(found, json!([{"wanted": "b"}, {"unseen": "c"}, ["a.test/drain"]]));
    assert_eq!(metadata["ownerReferences"][0]["uid"], "1");

    // Defaulting does not put the finalizer back.
    succeeded(send(&server, "DELETE", &path, Value::Null).await);
    succeeded(send(&server, "PATCH", &path, json!({"metadata": {"finalizers": null}})).await);
    assert_status(send(&server, "GET", &path, Value::Null).await, 404, "not found");
}

#[tokio::test]
async fn asynchronous_validation_sees_the_whole_object() {
    static IS_STRICT: AtomicBool = AtomicBool::new(false);
    let resource = rigs().async_validation(|request, new, old| async move {
        assert_eq!(request.name.as_deref(), Some("a"));
        assert!(old.is_none_or(|old| old.spec.hidden == new.spec.hidden));
        tokio::task::yield_now().await;
        match new.spec.color.as_deref() {
            _ if request.dry_run => Err(Status::service_unavailable("no catalog")),
            Some(_) if IS_STRICT.load(Relaxed) => Ok(vec![FieldError::forbidden("spec.color", "is sold out")]),
            _ => Ok(Vec::new()),
        }
    });
    let (server, _directory) = serving(resource).await;
    let mut spec = mains("hall");
    (spec["hidden"], spec["color"]) = (json!(1), json!("red"));
    assert_status(apply(&server, "v2", "a&dryRun=All", spec.clone()).await, 503, "no catalog");
    succeeded(apply(&server, "v2", "a", spec).await);
    IS_STRICT.store(true, Relaxed);
    let old = rig("v1", "a");
    succeeded(send(&server, "PATCH", &old, json!({"spec": {"size": 2}})).await);
    let recolored = json!({"metadata": {"annotations": {COLOR: "blue"}}});
    assert_status(send(&server, "PATCH", &old, recolored).await, 422, "spec.color: Forbidden: is sold out");
}
