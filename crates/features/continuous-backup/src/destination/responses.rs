//! Edits S3's responses before object_store reads them.

use http::{HeaderMap, header::AUTHORIZATION};

/// The number of characters that are kept of an error.
const MAX_ERROR: usize = 600;
/// The length below which a credential is not hidden, because it would match ordinary words.
const SHORTEST_CREDENTIAL: usize = 8;

/// Returns the code and message of an error on one line, without the credentials of the `request`. The other elements
/// are left out, since they quote the request.
pub(super) fn error_text(body: &str, request: &HeaderMap) -> String {
    let parts: Vec<_> = ["Code", "Message"].into_iter().filter_map(|name| element(body, name)).collect();
    let mut text = parts.join(": ");
    let quotes = [("&quot;", "\""), ("&#34;", "\""), ("&apos;", "'"), ("&#39;", "'")];
    for (entity, character) in quotes.into_iter().chain([("&lt;", "<"), ("&gt;", ">"), ("&amp;", "&")]) {
        text = text.replace(entity, character);
    }
    let header = |name: &str| request.get(name)?.to_str().ok();
    let signed = |field: &str| header(AUTHORIZATION.as_str())?.split_once(field)?.1.split('/').next();
    for credential in
        [header("x-amz-security-token"), signed("Credential="), signed("Signature=")].into_iter().flatten()
    {
        if credential.len() >= SHORTEST_CREDENTIAL {
            text = text.replace(credential, "[hidden]");
        }
    }
    text.chars().take(MAX_ERROR).map(|c| if c.is_control() { ' ' } else { c }).collect()
}

/// Removes the objects from a listing that cannot be ours. object_store rejects a whole page for a key such as `a//b`.
/// The URL's prefix has `depth` parts.
pub(super) fn without_odd_keys(listing: &str, depth: usize) -> String {
    let is_plain =
        |part: &str| !matches!(part, "" | "." | "..") && part.chars().all(|c| c.is_ascii_graphic() && c != '&');
    let is_odd = |key: &str| !key.split('/').skip(depth).all(is_plain);
    let mut kept = String::with_capacity(listing.len());
    for piece in listing.split_inclusive("</Contents>") {
        match piece.split_once("<Contents>") {
            Some((before, object)) if element(object, "Key").is_some_and(is_odd) => kept.push_str(before),
            _ => kept.push_str(piece),
        }
    }
    kept
}

/// Returns the text of the first element with a name. It is still escaped, so it has no `<`.
fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    Some(xml.split_once(&format!("<{name}>"))?.1.split_once('<')?.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_has_message_without_credentials() {
        let mut request = HeaderMap::new();
        request.insert(
            AUTHORIZATION,
            "AWS4-HMAC-SHA256 Credential=MADEUPKEY/2026/s3, Signature=12345678".parse().unwrap(),
        );
        request.insert("x-amz-security-token", "made/up+token".parse().unwrap());
        let body = "<Error><Code>Denied</Code><Message>No key &#39;MADEUPKEY&#39;\nfor made/up+token</Message>\
                    <StringToSign>more</StringToSign></Error>";
        assert_eq!(error_text(body, &request), "Denied: No key '[hidden]' for [hidden]");
        assert_eq!(error_text("<html>MADEUPKEY</html>", &request), "");
    }

    #[test]
    fn odd_keys_are_dropped() {
        let listing = |keys: &[&str]| {
            let objects: Vec<_> =
                keys.iter().map(|key| format!("<Contents><Key>a&amp;b/{key}</Key></Contents>")).collect();
            format!("<List><Name>n</Name>{}<Next>t</Next></List>", objects.concat())
        };
        for odd in ["", "/v1/a.age", "v1//a", "v1/../a", "v1/a.age/", "v1/&#x1;", "v1/\t"] {
            assert_eq!(without_odd_keys(&listing(&[odd, "v1/a.age", odd]), 1), listing(&["v1/a.age"]), "{odd}");
        }
    }
}
