//! Hides the credentials of URLs in text that is shown or logged.

const MASK: &str = "xxxxx";

/// Replaces the password of each URL in a flag or message with `xxxxx`, as Go's `URL.Redacted` does, or the user name
/// if there is no password. The URLs may be malformed, so that more may be hidden than a password.
pub fn redact_urls(text: &str) -> String {
    let part = |part: &str| {
        let mut pieces = part.split("://");
        let first: String = pieces.next().unwrap_or_default().split_inclusive(' ').map(without_scheme).collect();
        [first].into_iter().chain(pieces.map(after_scheme)).collect::<Vec<_>>().join("://")
    };
    text.split_inclusive('"').map(part).collect()
}

fn after_scheme(text: &str) -> String {
    let Some((credentials, host)) = text.rsplit_once('@') else { return text.to_owned() };
    match credentials.split_once(':') {
        Some((user, _)) => format!("{user}:{MASK}@{host}"),
        None if credentials.contains(['/', ' ']) => text.to_owned(),
        None => format!("{MASK}@{host}"),
    }
}

/// Handles `user:password@host:port`. The port tells it from a name such as `oidc:ann@example.com`.
fn without_scheme(word: &str) -> String {
    let has_port = |host: &str| host.split(':').skip(1).any(|port| port.starts_with(|c: char| c.is_ascii_digit()));
    match word.rsplit_once('@') {
        Some((credentials, host)) if credentials.contains(':') && has_port(host) => after_scheme(word),
        _ => word.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_are_hidden() {
        for (text, expect) in [
            ("[https://a:p@1.2.3.4:2379,http://b:p@/#,@h]", "[https://a:xxxxx@1.2.3.4:2379,http://b:xxxxx@h]"),
            ("--etcd-servers=root:p@h:2379", "--etcd-servers=root:xxxxx@h:2379"),
            ("parse \"https://a:p q@h\": ask a@b", "parse \"https://a:xxxxx@h\": ask a@b"),
            ("https://token@h/", "https://xxxxx@h/"),
        ] {
            assert_eq!(redact_urls(text), expect);
        }
        for text in ["oidc:ann@example.com", "https://h/a@b", "https://h:1/a", "unix:///@abstract"] {
            assert_eq!(redact_urls(text), text);
        }
    }
}
