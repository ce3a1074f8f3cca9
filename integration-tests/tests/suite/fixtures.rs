//! Upstream's serialization fixtures, in which every field of a kind is set.

use std::{fs, path::Path};

use apimachinery::{
    codec::{json, protobuf, yaml},
    compatibility::NEWEST,
    meta::GvkRef,
    schema::{self, TypeId, builtin},
};

/// Returns the type that a fixture is read as: its own, or for a retired version, its successor's.
fn definition(GvkRef { group, version, kind }: GvkRef<'_>) -> Option<TypeId> {
    let retired = || builtin::by_name(&format!("{}.{version}.{kind}", group.split('.').next()?));
    let options = || builtin::by_name(&format!("apimachinery.pkg.apis.meta.v1.{kind}"));
    let mut kinds = builtin::kinds().iter();
    let successor = kinds.find(|it| it.kind == kind && (it.group == group || group == "extensions"));
    builtin::by_gvk(GvkRef::new(group, version, kind)).or_else(retired).or_else(options).or(successor.map(|it| it.id))
}

fn round_trip(path: &Path) -> Result<(), Box<dyn std::error::Error>> {
    let ensure = |holds: bool, what: &str| if holds { Ok(()) } else { Err(what.to_owned()) };
    let (bytes, object) = (fs::read(path)?, json::decode(&fs::read(path.with_extension("json"))?)?);
    assert_eq!(yaml::decode(&fs::read(path.with_extension("yaml"))?)?, object, "{path:?}");
    assert_eq!(yaml::decode(&yaml::encode(&object))?, object, "{path:?}");
    assert_eq!(json::decode(&json::encode(&object))?, object, "{path:?}");
    let envelope = protobuf::envelope(&bytes)?;
    let (api_version, kind) = (envelope.api_version, envelope.kind);
    let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
    // Only a watch event does not name its type.
    let gvk = if kind.is_empty() { GvkRef::new("", "v1", "WatchEvent") } else { GvkRef::new(group, version, kind) };
    let Some(id) = definition(gvk) else {
        ensure(protobuf::encode(&protobuf::decode(&bytes)?)? == bytes, "the message changes")?;
        return Ok(ensure(protobuf::encode(&object)? == bytes, "JSON gives another message")?);
    };
    for id in [id, builtin::in_release(id, NEWEST)] {
        let decoded =
            if kind.is_empty() { protobuf::decode_raw(id, envelope.raw)? } else { protobuf::decode_as(id, &bytes)? };
        ensure(protobuf::encode_as(id, api_version, kind, &decoded)? == bytes, "protobuf changes")?;
        let (typed, unknown) = schema::decode(builtin::schema(id), object.clone())?;
        ensure(unknown.is_empty(), &format!("unknown fields: {unknown:?}"))?;
        ensure(typed == object, "JSON changes")?;
        ensure(decoded == object, "protobuf gives other JSON")?;
        ensure(protobuf::encode_as(id, api_version, kind, &typed)? == bytes, "JSON gives other protobuf")?;
    }
    Ok(())
}

#[test]
#[ignore = "needs k8s.io/api's testdata/HEAD; `make fixtures KUBE_FIXTURES_DIR=DIRECTORY` runs it"]
fn fixtures_round_trip() {
    let directory = std::env::var_os("KUBE_FIXTURES_DIR").expect("KUBE_FIXTURES_DIR is set");
    let (mut passed, mut failures) = (0, Vec::new());
    for entry in fs::read_dir(directory).expect("a directory").flatten() {
        let file = entry.file_name();
        let Some(name) = file.to_str().and_then(|name| name.strip_suffix(".pb")) else { continue };
        match round_trip(&entry.path()) {
            Ok(()) => passed += 1,
            Err(why) => failures.push(format!("{name}: {why}")),
        }
    }
    failures.sort();
    println!("{passed} fixtures passed");
    assert!(failures.is_empty() && passed > 0, "{passed} passed\n{}", failures.join("\n"));
}
