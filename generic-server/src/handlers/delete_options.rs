//! Decodes the body of a delete request. Its group version depends on the client: typed Go clients send the resource's,
//! dynamic clients `v1`, and metadata clients `meta.k8s.io/v1`.

use apimachinery::{
    Value,
    codec::{Media, cbor, json, protobuf, yaml},
    meta::{
        GroupVersion, GvkRef,
        go_text::{no_type_in, quote},
        status::Status,
    },
    schema,
    schema::{Schema, builtin},
};
use bytes::Bytes;
use registry::{RegistrySettings, options::DeleteOptions};

use super::body;
use crate::request::Request;

/// The expected kind, and the default for a body without one.
const KIND: &str = "DeleteOptions";
/// Where upstream's options decoder registers its kinds.
const SCHEME: &str = "pkg/apis/meta/internalversion/scheme/register.go:27";

/// Reads the options from the body, or else from the query.
pub(super) async fn read_options(request: &mut Request, settings: &RegistrySettings) -> Result<DeleteOptions, Status> {
    let bytes = body::read_body(request).await?;
    if bytes.is_empty() {
        return DeleteOptions::read(&request.query, None, settings.deletes_unreadable);
    }
    let media = body::media_of(request)?;
    let value = decode(&bytes, media).map_err(Status::bad_request)?;
    request.audit.options(|| {
        let mut document = value.clone();
        document.set(&["kind"], KIND);
        // Upstream audits the version it decoded the options into.
        document.set(&["apiVersion"], "meta.k8s.io/__internal");
        document
    });
    DeleteOptions::read(&request.query, Some(value), settings.deletes_unreadable)
}

/// Decodes the options in a body, or returns the decoder's error message.
fn decode(bytes: &Bytes, media: Media) -> Result<Value, String> {
    let value = match media {
        Media::Json => json::decode(bytes).map_err(|e| format!("couldn't get version/kind; json parse error: {e}"))?,
        Media::Yaml => yaml::decode_fully(bytes).map_err(|e| e.to_string())?.value,
        Media::Protobuf => {
            let envelope = protobuf::envelope(bytes).map_err(|e| e.to_string())?;
            // An invalid group version counts as unset here.
            let version = GroupVersion::parse(envelope.api_version).unwrap_or_default();
            if envelope.kind == "Table" && is_known(&version, envelope.kind) {
                return Err(registry::decode::no_message("v1.Table"));
            }
            check_kind(&version, envelope.kind)?;
            let id = builtin::by_gvk(GvkRef::new("", "v1", KIND)).expect("the table has DeleteOptions");
            return protobuf::decode_raw(id, envelope.raw).map_err(|e| e.to_string());
        }
        Media::Cbor => {
            let (api_version, kind) = registry::decode::cbor_type(bytes).map_err(|e| e.to_string())?;
            check_kind(&GroupVersion::parse(&api_version).unwrap_or_default(), &kind)?;
            cbor::decode_as(options_schema(), bytes).map_err(|e| e.to_string())?.0
        }
    };
    if !matches!(value, Value::Object(_) | Value::Null) {
        return Err(no_type_in(&value));
    }
    let text = matches!(media, Media::Json).then_some(&**bytes);
    let api_version = registry::decode::type_text(&value, "apiVersion", text).map_err(|e| e.to_string())?;
    let kind = registry::decode::type_text(&value, "kind", text).map_err(|e| e.to_string())?;
    let version = GroupVersion::parse(&api_version).map_err(|e| e.to_string())?;
    if version.version.is_empty() && !matches!(version.group.as_str(), "" | "meta.k8s.io") {
        return Err(format!("Object 'apiVersion' is missing in '{}'", String::from_utf8_lossy(bytes)));
    }
    check_kind(&version, &kind)?;
    schema::decode_text(options_schema(), value, text).map(|(value, _)| value).map_err(|e| e.to_string())
}

fn options_schema() -> &'static Schema {
    builtin::schema_of(GvkRef::new("", "v1", KIND)).expect("the table has DeleteOptions")
}

/// Rejects any other kind, regardless of group version.
fn check_kind(version: &GroupVersion, kind: &str) -> Result<(), String> {
    if matches!(kind, "" | KIND) {
        return Ok(());
    }
    if is_known(version, kind) {
        return Err(format!("converting (v1.{kind}) to (v1.{KIND}): unknown conversion"));
    }
    // A missing version defaults to that of the options.
    let version = if version.version.is_empty() { "meta.k8s.io/v1".to_owned() } else { version.to_string() };
    Err(format!("no kind {} is registered for version {} in scheme {SCHEME:?}", quote(kind), quote(&version)))
}

/// Returns whether upstream's options decoder knows a kind: some in every group version, others only in the meta API's.
fn is_known(version: &GroupVersion, kind: &str) -> bool {
    const EVERYWHERE: [&str; 7] =
        ["APIGroup", "APIGroupList", "APIResourceList", "APIVersions", "CreateOptions", "Status", "UpdateOptions"];
    const META: [&str; 8] = [
        "GetOptions",
        "ListOptions",
        "PatchOptions",
        "WatchEvent",
        "PartialObjectMetadata",
        "PartialObjectMetadataList",
        "Table",
        "TableOptions",
    ];
    let versioned = match (version.group.as_str(), version.version.as_str()) {
        ("" | "meta.k8s.io", "") | ("meta.k8s.io", "v1") => &META[..],
        ("meta.k8s.io", "v1beta1") => &META[4..],
        _ => &[],
    };
    EVERYWHERE.contains(&kind) || versioned.contains(&kind)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn varint_field(number: u8, content: &[u8]) -> Vec<u8> {
        [&[number << 3 | 2, u8::try_from(content.len()).expect("short")], content].concat()
    }

    fn message(api_version: &str, kind: &str, raw: &[u8]) -> Bytes {
        let mut type_meta = varint_field(1, api_version.as_bytes());
        type_meta.extend(varint_field(2, kind.as_bytes()));
        [b"k8s\0".to_vec(), varint_field(1, &type_meta), varint_field(2, raw)].concat().into()
    }

    #[test]
    fn options_of_any_group_version_are_read() {
        for version in ["", "v1", "meta.k8s.io/v1", "apiextensions.k8s.io/v1", "networking.k8s.io/v1", "example.com/v7"]
        {
            let value = decode(&message(version, KIND, &[8, 5]), Media::Protobuf).expect(version);
            assert_eq!(value.get("gracePeriodSeconds"), Some(&Value::Int(5)), "{version}");
            let text = format!(r#"{{"kind":"DeleteOptions","apiVersion":"{version}","gracePeriodSeconds":5}}"#);
            let value = decode(&text.into(), Media::Json).expect(version);
            assert_eq!(value.get("gracePeriodSeconds"), Some(&Value::Int(5)), "{version}");
        }
        assert!(decode(&message("", "", &[8, 5]), Media::Protobuf).is_ok());
    }

    #[test]
    fn other_kinds_are_refused() {
        for (version, kind, why) in [
            (
                "v1",
                "Pod",
                "no kind \"Pod\" is registered for version \"v1\" in scheme \"pkg/apis/meta/internalversion/scheme/register.go:27\"",
            ),
            ("apps/v1", "Status", "converting (v1.Status) to (v1.DeleteOptions): unknown conversion"),
            ("meta.k8s.io/v1", "ListOptions", "converting (v1.ListOptions) to (v1.DeleteOptions): unknown conversion"),
        ] {
            let found = decode(&message(version, kind, &[]), Media::Protobuf);
            assert_eq!(found, Err(why.to_owned()));
            let text = format!(r#"{{"kind":"{kind}","apiVersion":"{version}"}}"#);
            assert_eq!(decode(&text.into(), Media::Json), Err(why.to_owned()));
        }
    }
}
