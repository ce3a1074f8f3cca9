//! Removes credentials from messages, by their form.
//!
//! What may quote an object or a client's token is never recorded. This is for the rest, such as the URL of a peer that
//! cannot be reached.

/// What precedes a credential. `eyJ` begins every JWT, and `?` the query of a URL.
const MARKERS: [&str; 5] = ["Bearer ", "Bearer%20", "Basic ", "eyJ", "?"];

pub(crate) fn redacted(text: &str) -> String {
    let ends_word = |c: char| c.is_whitespace() || "\"'\\".contains(c);
    let (mut kept, mut rest) = (String::new(), text);
    while let Some(next) = rest.chars().next() {
        let marker = MARKERS.into_iter().find(|marker| rest.starts_with(marker));
        let (start, after) = rest.split_at(marker.map_or(next.len_utf8(), str::len));
        kept += start;
        let word = || after.split(ends_word).next().unwrap_or_default();
        let hidden = if marker.is_some() {
            word().len()
        } else if kept.ends_with("://") {
            word().split('/').next().and_then(|authority| authority.rfind('@')).unwrap_or(0)
        } else {
            0
        };
        if hidden > 0 {
            kept += "...";
        }
        rest = &after[hidden..];
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_removed() {
        for (text, expected) in [
            (r#"got "Bearer s3.cr-t" and Basic YTpi"#, r#"got "Bearer ..." and Basic ..."#),
            ("token=eyJhbGci.eyJzdWIi.c2ln é", "token=eyJ... é"),
            (r#"Post "https://a:b@host/x@y?key=c": EOF"#, r#"Post "https://...@host/x@y?...": EOF"#),
            ("who? https://host/a", "who? https://host/a"),
        ] {
            assert_eq!(redacted(text), expected);
        }
    }
}
