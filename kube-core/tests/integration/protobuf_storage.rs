//! With protobuf storage, each shortcut gives the bytes that the way through a tree gives.

use std::{collections::BTreeMap, sync::Arc};

use apimachinery::{
    Value,
    codec::{
        json,
        protobuf::{self, wire},
        scan,
    },
    compatibility::NEWEST,
    object,
    schema::{self, Shape, builtin},
};
use bytes::Bytes;
use proptest::{
    strategy::{Strategy as _, ValueTree as _},
    test_runner::TestRunner,
};
use registry::{
    Backing, Lister, Registry, RegistrySettings, StoredForm,
    admission::Chain,
    features::{GateState, OLDEST, Versions},
    resource::Resource,
};
use storage::{
    Expect, Memory, Store,
    cache::{Decode as _, Decoded, Fields, FormId, Labels},
    encrypt::{Encryption, EncryptionRules},
};

use crate::typed::typed;

/// Calls `check` for every stored kind, in each version that the server can emulate. It gets a function that generates
/// objects of the kind, with the fields of a release.
fn for_each_kind(mut check: impl FnMut(&Resource, &mut dyn FnMut(u32) -> Value, u32)) {
    let (mut runner, mut generators) = (TestRunner::deterministic(), BTreeMap::new());
    for emulated in OLDEST..=NEWEST {
        let versions = Versions::emulating(emulated);
        let features = GateState::new(versions, &BTreeMap::new()).expect("a version").features();
        let rows = kube_core::resources_as(&RegistrySettings { versions, features, ..RegistrySettings::default() });
        for row in rows.iter().filter(|row| row.is_stored() && row.is_storage_version()) {
            let Shape::Ref(id) = row.schema.shape else { panic!("{} is not built in", row.kind) };
            let mut generate = |release| {
                let id = builtin::in_release(id, release);
                let objects = generators.entry(id).or_insert_with(|| typed(builtin::schema(id), 4));
                let generated = objects.new_tree(&mut runner).expect("an object").current();
                let (mut object, _) = schema::decode(builtin::schema(id), generated).expect("of its type");
                schema::normalize_empty(builtin::schema(id), &mut object);
                object.set(&["kind"], &row.kind);
                object.set(&["apiVersion"], row.api_version());
                object.set(&["metadata", "name"], "a");
                object
            };
            check(row, &mut generate, versions.binary());
        }
    }
}

fn parts(decoded: Decoded) -> (String, Labels, Fields) {
    (String::from_utf8(decoded.bytes.into()).expect("UTF-8"), decoded.labels, decoded.fields)
}

fn through_tree(json: &[u8]) -> Bytes {
    protobuf::encode(&schema::raw::decode(json).expect("JSON")).expect("protobuf").into()
}

#[test]
fn own_write_is_what_others_read() {
    let (mut recognized, mut all) = (0, 0);
    for_each_kind(|row, generate, release| {
        let (writer, replica) = (StoredForm::new(row, &[]), StoredForm::new(row, &[]));
        for _ in 0..6 {
            let json = writer.encode_normalized(&mut generate(release));
            all += 1;
            let Some(stored) = protobuf::transcode_lossless(&json) else { continue };
            recognized += 1;
            assert!(stored == through_tree(&json), "{}", json.escape_ascii());
            let read = replica.decode("key", &stored.clone().into(), 7).unwrap();
            assert!(protobuf::with_resource_version(&stored, 7) == protobuf::transcode(&read.bytes), "{}", row.kind);
            assert_eq!(parts(writer.decode("key", &json, 7).unwrap()), parts(read));
        }
    });
    assert!(recognized * 10 > all * 9, "{recognized} of {all}");
}

/// Returns an object's protobuf as it is, and as other writers may have stored it.
fn stored_forms(object: &Value) -> Vec<Vec<u8>> {
    let plain = protobuf::encode(object).expect("protobuf");
    let envelope = protobuf::envelope(&plain).expect("an envelope");
    let followed_by = |number, content: &[u8]| {
        let mut stored = Vec::new();
        let written = protobuf::wrap(&mut stored, envelope.api_version, envelope.kind, |message| {
            message.extend_from_slice(envelope.raw);
            wire::put_bytes(message, wire::key(number, wire::BYTES), content);
            Ok::<_, ()>(())
        });
        written.map(|()| stored).expect("written")
    };
    let (unknown_field, repeated_spec) = (followed_by(999, b"x"), followed_by(2, b""));
    let is_accent = |at: &usize| plain[*at..].starts_with("é".as_bytes());
    let invalid_text = (0..plain.len()).filter(is_accent).take(3).map(|at| {
        let mut damaged = plain.clone();
        damaged[at] = 0xff;
        damaged
    });
    invalid_text.chain([plain.clone(), unknown_field, repeated_spec]).collect()
}

#[test]
fn previous_spec_is_what_decoding_gives() {
    let mut compared = 0;
    for_each_kind(|row, generate, release| {
        if row.schema.as_object().unwrap().field("spec").is_none() {
            return;
        }
        let form = StoredForm::new(row, &[]);
        // It lacks defaults, and may have fields that this release hides.
        let old = generate(NEWEST);
        let previous = form.decode("key", &protobuf::encode(&old).unwrap().into(), 6).unwrap().bytes;
        let served = json::decode(&previous).unwrap();
        for (spec_of, release) in
            [(&served, release), (&served, NEWEST), (&old, release), (&generate(release), release)]
        {
            let mut new = generate(release);
            new.set(&["metadata", "annotations", "padding"], "x".repeat(2048));
            new.set(&["spec"], spec_of.get("spec").cloned());
            for stored in stored_forms(&new).into_iter().map(Bytes::from) {
                let shortcut = form.decode_event("key", &stored, 7, &|| Some(previous.clone())).map(|(it, _)| it);
                let mut sides = [shortcut, form.decode("key", &stored, 7)].map(|side| side.map(parts));
                // A device taint's default is the current time.
                for (json, ..) in sides.iter_mut().flatten().filter(|(json, ..)| json.contains("timeAdded")) {
                    json.retain(|c| !c.is_ascii_digit());
                }
                assert_eq!(sides[0], sides[1]);
                let spec = scan::field(&previous, &["spec"]).unwrap_or_default();
                compared += usize::from(protobuf::without_member(&stored, "spec", spec).is_some());
            }
        }
    });
    assert!(compared > 1000, "{compared}");
}

#[test]
fn unchanged_spec_is_not_decoded() {
    let form = StoredForm::new(&pods(), &[]);
    let stored = Bytes::from(protobuf::encode(&pod()).unwrap());
    // No cache holds a container without defaults, so this one shows where the result's comes from.
    let previous = Bytes::from(json::encode(&protobuf::decode(&stored).unwrap()));
    let (read, _) = form.decode_event("key", &stored, 7, &|| Some(previous.clone())).unwrap();
    let containers = |json| scan::field(json, &["spec", "containers"]);
    assert_eq!(containers(&read.bytes), containers(&previous));
}

const KEY: &str = "/registry/pods/default/a";

/// Returns a pod that is large enough for every shortcut, as a client would send it.
fn pod() -> Value {
    let text = r#"{"kind":"Pod","apiVersion":"v1","metadata":{"name":"a","namespace":"default","uid":"u","generation":1},
        "spec":{"containers":[{"name":"c","image":"i"}],"volumes":[{"name":"v","emptyDir":{}}]},
        "status":{"phase":"Pending","qosClass":"BestEffort"}}"#;
    let mut pod = json::decode(text.as_bytes()).expect("JSON");
    pod.set(&["metadata", "annotations", "padding"], "x".repeat(2048));
    pod
}

fn pods() -> Resource {
    kube_core::resources().into_iter().find(|row| row.plural == "pods").expect("a row")
}

/// Starts two replicas that store pods as encrypted protobuf, on a store that has this one. Returns that store's
/// decrypted side.
async fn replicas(stored: &Value) -> (Arc<dyn Store>, [Arc<Registry>; 2]) {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let configuration = "{apiVersion: apiserver.config.k8s.io/v1, kind: EncryptionConfiguration, resources: [{resources: \
                         [pods], providers: [{aesgcm: {keys: [{name: a, secret: YWFhYWFhYWFhYWFhYWFhYQ==}]}}]}]}";
    std::fs::write(&file, format!("# YAML\n{configuration}")).expect("a file");
    let encryption =
        Encryption::load(file.path(), EncryptionRules { kms_v1: false, reload: false }).expect("a configuration");
    let store = Memory::new();
    let decrypted = encryption.wrap(store.clone(), "", "pods");
    decrypted
        .put(KEY, protobuf::encode(stored).expect("protobuf").into(), Expect::Absent, None)
        .await
        .expect("written");
    let mut settings = RegistrySettings::default();
    settings.placement.protobuf = true;
    let backing = Backing { store, encryption: Some(encryption), root: "/registry".into(), settings };
    let replicas =
        [(); 2].map(|()| Arc::new(Registry::new(Lister::start(pods(), &backing), Arc::new(Chain::default()))));
    for replica in &replicas {
        replica.ready().await.expect("synced");
    }
    (decrypted, replicas)
}

async fn set_message(registry: &Arc<Registry>, message: &str) {
    let edit = |pod: &Value| {
        let mut pod = pod.clone();
        pod.set(&["status", "message"], message);
        Ok(pod)
    };
    registry.edit("default", "a", "status", edit).await.expect("written");
}

/// Sets a member of the status as a binding would: without validation, and parsing only what it changes.
async fn set_unchecked(registry: &Registry, member: &str, value: Value) {
    let change = |pod: &mut Value| {
        pod.set(&["status", member], value.clone());
        Ok(())
    };
    registry.rewrite(("default", "a"), &Default::default(), false, change).await.expect("written");
}

/// Returns the cached JSON, and the protobuf that came with it.
fn cached(registry: &Registry) -> (Bytes, Option<Bytes>) {
    let snapshot = registry.cache().synced().expect("synced");
    let object = snapshot.get(KEY).expect("the pod").object().expect("the pod");
    (object.json(), registry.cache().kept_form(object, FormId::PROTOBUF))
}

async fn stored(store: &Arc<dyn Store>) -> (Value, u64) {
    let found = store.get(KEY).await.expect("read").0.expect("the pod");
    (protobuf::decode(&found.value).expect("protobuf"), found.mod_revision)
}

#[tokio::test]
async fn writer_keeps_its_protobuf_for_watchers() {
    let (_store, [writer, follower]) = replicas(&pod()).await;
    for message in ["one", "two"] {
        set_message(&writer, message).await;
        let (json, kept) = cached(&writer);
        assert_eq!(kept, Some(through_tree(&json)));
        assert_eq!(cached(&follower), (json, None));
    }
}

#[tokio::test]
async fn hidden_field_survives_updates() {
    let mut newer = pod();
    newer.set(&["spec", "volumes"], vec![object! { "name" => "v", "emptyDir" => object! { "mode" => 448 } }]);
    let (store, replicas) = replicas(&newer).await;
    for (turn, message) in ["one", "two", "three", "four"].into_iter().enumerate() {
        set_message(&replicas[turn / 2], message).await;
        let (whole, _) = stored(&store).await;
        assert_eq!(whole.str_at(&["status", "message"]), Some(message));
        assert_eq!(whole.at(&["spec", "volumes"]), newer.at(&["spec", "volumes"]));
        let served = json::decode(&cached(&replicas[0]).0).unwrap();
        assert_eq!(served.at(&["spec", "volumes"]), pod().at(&["spec", "volumes"]));
        assert_eq!(cached(&replicas[0]), cached(&replicas[1]));
    }
}

#[tokio::test]
async fn hidden_field_beside_known_spec_is_noticed() {
    let (store, [writer, follower]) = replicas(&pod()).await;
    set_message(&writer, "one").await;
    let (mut newer, revision) = stored(&store).await;
    let health = vec![object! { "name" => "v", "lastTransitionTime" => "2026-01-02T03:04:05Z" }];
    newer.set(&["status", "volumeHealth"], health.clone());
    store.put(KEY, protobuf::encode(&newer).unwrap().into(), Expect::Revision(revision), None).await.unwrap();
    assert_eq!(json::decode(&cached(&follower).0).unwrap().at(&["status", "volumeHealth"]), None);
    set_message(&follower, "two").await;
    assert_eq!(stored(&store).await.0.at(&["status", "volumeHealth"]), Some(&health.into()));
}

#[tokio::test]
async fn writer_hides_what_followers_hide() {
    let (store, [writer, follower]) = replicas(&pod()).await;
    // A conversion from another version can bring in such a field.
    let health = vec![object! { "name" => "v", "lastTransitionTime" => Value::Null }];
    set_unchecked(&writer, "volumeHealth", health.into()).await;
    assert!(stored(&store).await.0.at(&["status", "volumeHealth"]).is_some());
    assert_eq!(cached(&writer), cached(&follower));
}

#[tokio::test]
async fn writer_defaults_what_followers_default() {
    let (store, [writer, follower]) = replicas(&pod()).await;
    let row = pods();
    let gates = [("PodLevelResources", false), ("InPlacePodLevelResourcesVerticalScaling", false)];
    let gates = GateState::new(Versions::default(), &gates.map(|(name, on)| (name.to_owned(), on)).into()).unwrap();
    let strategy = row.strategy.with_features(&gates.features()).unwrap();
    let mut limited = json::decode(&cached(&writer).0).unwrap();
    limited.set(&["spec", "resources", "limits", "cpu"], "1");
    // A server with other gates has sealed it without the requests that follow from these limits.
    let sealed = StoredForm::new(&Resource { strategy, ..row }, &[]).encode_normalized(&mut limited);
    store.put(KEY, sealed, Expect::Revision(stored(&store).await.1), None).await.unwrap();
    set_unchecked(&writer, "message", "one".into()).await;
    assert_eq!(cached(&writer).0, cached(&follower).0);
}

#[tokio::test]
async fn no_op_update_rewrites_old_value_once() {
    let mut old = pod();
    old.set(&["status", "message"], "same");
    let (store, [writer, _]) = replicas(&old).await;
    let (before, first) = stored(&store).await;
    assert_eq!(before.at(&["spec", "dnsPolicy"]), None);
    set_message(&writer, "same").await;
    let (after, second) = stored(&store).await;
    assert!(second > first && after.str_at(&["spec", "dnsPolicy"]) == Some("ClusterFirst"));
    set_message(&writer, "same").await;
    assert_eq!(stored(&store).await.1, second);
}
