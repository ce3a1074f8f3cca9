//! Reads the impersonation headers.

use std::{collections::BTreeMap, fmt::Write};

use apimachinery::{
    Str,
    meta::{go_text::quote, status::Status},
    request::strict_percent_decode,
};
use auth::User;
use http::{HeaderMap, HeaderName};

const USER: &str = "impersonate-user";
const UID: &str = "impersonate-uid";
const GROUP: &str = "impersonate-group";
const EXTRA: &str = "impersonate-extra-";

/// The error format for impersonation headers that name no user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    /// As a user.
    Constrained,
    /// As a list of references.
    Legacy,
}

/// Removes the impersonation headers and returns the user exactly as they specify it, or `None` if there are none.
pub(super) fn take(headers: &mut HeaderMap, form: Form) -> Result<Option<User>, Status> {
    let is_ours = |name: &str| matches!(name, USER | UID | GROUP) || name.starts_with(EXTRA);
    let names: Vec<HeaderName> = headers.keys().filter(|name| is_ours(name.as_str())).cloned().collect();
    if names.is_empty() {
        return Ok(None);
    }
    let mut user = User::default();
    // Two spellings of a key are one key.
    let mut extra: BTreeMap<Str, Vec<Str>> = BTreeMap::new();
    for name in names {
        let values: Vec<Str> = headers.get_all(&name).iter().map(|value| text(value.as_bytes())).collect();
        headers.remove(&name);
        match name.as_str() {
            USER => user.name = values.into_iter().next().unwrap_or_default(),
            UID => user.uid = values.into_iter().next().unwrap_or_default(),
            GROUP => user.groups = values,
            other => extra.entry(extra_key(&other[EXTRA.len()..])).or_default().extend(values),
        }
    }
    user.extra = extra.into_iter().collect();
    if !user.name.is_empty() {
        return Ok(Some(user));
    }
    if user == User::default() {
        return Ok(None);
    }
    Err(Status::bad_request(match form {
        Form::Constrained => format!("requested {} without impersonating a user name", struct_text(&user)),
        Form::Legacy => format!("requested {} without impersonating a user", references_text(&user)),
    }))
}

/// Decodes a header value. Invalid UTF-8 stays visible in responses and is never dropped, since a missing group could
/// bypass a denial.
fn text(value: &[u8]) -> Str {
    String::from_utf8_lossy(value).into()
}

fn extra_key(encoded: &str) -> Str {
    strict_percent_decode(encoded).map_or_else(|| encoded.into(), |key| text(&key))
}

/// Formats a user as Go prints the struct (`%#v`).
fn struct_text(user: &User) -> String {
    let list = |items: &[Str]| format!("{{{}}}", items.iter().map(|i| quote(i)).collect::<Vec<_>>().join(", "));
    let groups = if user.groups.is_empty() { "(nil)".to_owned() } else { list(&user.groups) };
    let extra = user.extra.iter().map(|(key, values)| format!("{}:[]string{}", quote(key), list(values)));
    let extra = extra.collect::<Vec<_>>().join(", ");
    let extra = if user.extra.is_empty() { "(nil)".to_owned() } else { format!("{{{extra}}}") };
    format!(
        "&user.DefaultInfo{{Name:{}, UID:{}, Groups:[]string{groups}, Extra:map[string][]string{extra}}}",
        quote(&user.name),
        quote(&user.uid)
    )
}

/// Formats a user as a list of object references (`%v`): kind, namespace, name, uid, apiVersion, resourceVersion,
/// fieldPath.
fn references_text(user: &User) -> String {
    const VERSION: &str = "authentication.k8s.io/v1";
    let mut out = Vec::new();
    out.extend(user.groups.iter().map(|group| format!("{{Group  {group}    }}")));
    for (key, values) in &user.extra {
        out.extend(values.iter().map(|value| format!("{{UserExtra  {value}  {VERSION}  {key}}}")));
    }
    if !user.uid.is_empty() {
        let mut uid = String::new();
        write!(uid, "{{UID  {}  {VERSION}  }}", user.uid).expect("writing to a String does not fail");
        out.push(uid);
    }
    format!("[{}]", out.join(" "))
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    fn headers(pairs: &[(&str, &[u8])]) -> HeaderMap {
        let mut headers = HeaderMap::new();
        for (name, value) in pairs {
            let name: HeaderName = name.parse().expect("a name");
            headers.append(name, HeaderValue::from_bytes(value).expect("a value"));
        }
        headers
    }

    #[test]
    fn headers_name_a_user_and_are_gone() {
        let mut sent = headers(&[
            ("impersonate-user", b"bob"),
            ("impersonate-group", b"a"),
            ("impersonate-group", "gr\u{fc}n".as_bytes()),
            ("impersonate-group", b"\xff"),
            ("impersonate-extra-some%2fkey", b"v"),
            ("impersonate-extra-ab", b"1"),
            ("impersonate-extra-a%62", b"2"),
            ("impersonate-extra-%zz", b"3"),
            ("impersonate-other", b"stays"),
            ("accept", b"*/*"),
        ]);
        let user = take(&mut sent, Form::Constrained).expect("well-formed").expect("there");
        assert_eq!(user.name, "bob");
        assert_eq!(user.groups, ["a", "gr\u{fc}n", "\u{fffd}"], "none is dropped");
        let extra: Vec<_> = user.extra.iter().map(|(k, v)| (k.as_str(), v.len())).collect();
        assert_eq!(extra, [("%zz", 1), ("ab", 2), ("some/key", 1)]);
        assert_eq!(sent.len(), 2);
        assert_eq!(take(&mut headers(&[("accept", b"*/*")]), Form::Constrained), Ok(None));
        assert_eq!(take(&mut headers(&[("impersonate-user", b"")]), Form::Constrained), Ok(None));
    }

    #[test]
    fn headers_without_a_user_are_refused() {
        let check = |pairs: &[(&str, &[u8])], constrained: &str, legacy: &str| {
            for (form, expect) in [(Form::Constrained, constrained), (Form::Legacy, legacy)] {
                let status = take(&mut headers(pairs), form).expect_err("no user");
                assert_eq!((status.code, status.message.as_str()), (400, expect));
            }
        };
        check(
            &[("impersonate-group", b"a"), ("impersonate-group", b"b")],
            r#"requested &user.DefaultInfo{Name:"", UID:"", Groups:[]string{"a", "b"}, Extra:map[string][]string(nil)} without impersonating a user name"#,
            "requested [{Group  a    } {Group  b    }] without impersonating a user",
        );
        check(
            &[("impersonate-uid", b"7"), ("impersonate-extra-x%2fy", b"z"), ("impersonate-user", b"")],
            r#"requested &user.DefaultInfo{Name:"", UID:"7", Groups:[]string(nil), Extra:map[string][]string{"x/y":[]string{"z"}}} without impersonating a user name"#,
            "requested [{UserExtra  z  authentication.k8s.io/v1  x/y} {UID  7  authentication.k8s.io/v1  }] without impersonating a user",
        );
    }

    #[test]
    fn many_extra_keys_are_sorted() {
        let names: Vec<String> = (0..18_000).rev().map(|i| format!("{EXTRA}{i}")).collect();
        let pairs: Vec<_> =
            names.iter().map(String::as_str).chain([USER]).map(|name| (name, b"v".as_slice())).collect();
        let user = take(&mut headers(&pairs), Form::Constrained).expect("well-formed").expect("there");
        assert_eq!(user.extra.len(), names.len());
        assert!(user.extra.is_sorted());
    }
}
