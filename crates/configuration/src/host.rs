//! The name of the host that the server runs on.

use std::sync::LazyLock;

/// Returns the host name, exactly as the system has it. The server's identity derives from it, as upstream's does.
pub fn name() -> &'static str {
    static NAME: LazyLock<String> = LazyLock::new(|| or_localhost(&platform::host_name()).to_owned());
    &NAME
}

/// Returns the host name in lowercase, if it is valid in a certificate.
pub fn dns_name() -> Option<String> {
    let is_label = |label: &str| {
        !label.is_empty() && label.len() <= 63 && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    };
    name().split('.').all(is_label).then(|| name().to_ascii_lowercase())
}

fn or_localhost(name: &str) -> &str {
    match name.trim() {
        // Linux reports "(none)" until a name is set.
        "" | "(none)" => "localhost",
        name => name,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_name_is_unchanged() {
        let names = ["Node-A.example\n", "build_01", "(none)\n", ""].map(or_localhost);
        assert_eq!(names, ["Node-A.example", "build_01", "localhost", "localhost"]);
    }
}
