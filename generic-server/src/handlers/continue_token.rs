//! Continue tokens, which mark where a paginated list resumes.

use std::sync::LazyLock;

use apimachinery::{
    Value,
    codec::{base64::decode_url, json},
    config::{self, field, text, unmarshal},
    meta::status::Status,
    object,
    schema::{IntFormat, Schema, Shape},
};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    let revision = |name| field(name, Schema::of(Shape::Integer(IntFormat::Int64)));
    config::object("storage.continueToken", [text("v"), revision("rv"), text("start"), revision("begun")])
});

/// A decoded continue token.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct ContinueToken {
    /// The revision to resume at; none means the latest (an inconsistent continuation).
    pub revision: Option<u64>,
    /// The key to resume at, relative to the collection's prefix.
    pub start: String,
    /// A revision of the CRD under which the first page was served, if that is later than the list's own.
    pub begun: Option<u64>,
}

impl ContinueToken {
    /// Encodes the token.
    pub(super) fn token(&self) -> String {
        let revision = self.revision.map_or(-1, |r| r as i64);
        let mut value = object! { "v" => "meta.k8s.io/v1", "rv" => revision, "start" => self.start.as_str() };
        if let Some(begun) = self.begun {
            value.set(&["begun"], begun.cast_signed());
        }
        URL_SAFE_NO_PAD.encode(json::encode(&value))
    }

    /// Decodes a token. The error is the response to the request that supplied it.
    pub(super) fn open(token: &str) -> Result<Self, Status> {
        let bad =
            |why: String| Status::bad_request(format!("invalid continue token: continue key is not valid: {why}"));
        let bytes = decode_url(token).map_err(|e| bad(e.to_string()))?;
        let (value, _) = unmarshal(&SCHEMA, &bytes).map_err(|e| bad(e.0))?;
        let start = value.str_at(&["start"]).unwrap_or("");
        match value.str_at(&["v"]).unwrap_or("") {
            "meta.k8s.io/v1" => {}
            other => {
                return Err(bad(format!("server does not recognize this encoded version {other}")));
            }
        }
        let revision = value.get("rv").and_then(Value::as_i64).unwrap_or(0);
        if revision == 0 {
            return Err(bad("incorrect encoded start resourceVersion (version meta.k8s.io/v1)".into()));
        }
        if start.is_empty() {
            return Err(bad("encoded start key empty (version meta.k8s.io/v1)".into()));
        }
        // The key must not escape the collection's prefix, so require the form that Go's path.Clean produces.
        let below = start.strip_prefix('/').unwrap_or(start);
        if !below.is_empty() && below.split('/').any(|part| matches!(part, "" | "." | "..")) {
            return Err(bad(start.to_owned()));
        }
        let begun = value.get("begun").and_then(Value::as_i64).filter(|begun| *begun > 0).map(i64::cast_unsigned);
        Ok(ContinueToken { revision: u64::try_from(revision).ok(), start: below.to_owned(), begun })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_stays_below_its_collection() {
        let open = |start: &str| {
            let token = ContinueToken { revision: Some(7), start: start.to_owned(), begun: None }.token();
            ContinueToken::open(&token).map(|c| c.start).ok()
        };
        for (start, expect) in [
            ("a", Some("a")),
            ("ns/a\0", Some("ns/a\0")),
            ("/a", Some("a")),
            ("/", Some("")),
            ("", None),
            ("..", None),
            ("a/../../b", None),
            ("./a", None),
            ("a//b", None),
            ("//a", None),
            ("a/", None),
        ] {
            assert_eq!(open(start).as_deref(), expect, "{start:?}");
        }
    }

    #[test]
    fn an_inconsistent_rest_has_no_revision() {
        let rest = ContinueToken { revision: None, start: "a".into(), begun: None };
        assert_eq!(ContinueToken::open(&rest.token()).ok(), Some(rest));
    }
}
