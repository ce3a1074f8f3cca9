//! The environment variables that configure Go's HTTP clients.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use crate::forward_proxy::Proxies;

/// The settings that all clients share.
#[derive(Clone)]
pub(crate) struct Environment {
    pub(crate) proxies: Arc<Proxies>,
    pub(crate) allows_http2: bool,
    /// The silence after which an HTTP/2 connection is pinged; `None` never pings.
    pub(crate) ping_interval: Option<Duration>,
    /// The time that a ping has to be answered.
    pub(crate) ping_timeout: Duration,
}

static PROCESS: OnceLock<Environment> = OnceLock::new();

/// Makes the clients that are built from now on follow the process's environment, as Go's do: `HTTPS_PROXY`,
/// `HTTP_PROXY` and `NO_PROXY` (or their lowercase forms), `DISABLE_HTTP2`, `HTTP2_READ_IDLE_TIMEOUT_SECONDS` and
/// `HTTP2_PING_TIMEOUT_SECONDS`. Without this call, clients ignore the environment. Unusable values are logged.
pub fn read_environment() {
    PROCESS.get_or_init(|| Environment::parse(|name| std::env::var(name).ok()));
}

impl Environment {
    pub(crate) fn current() -> Self {
        PROCESS.get().cloned().unwrap_or_else(|| Self::parse(|_| None))
    }

    pub(crate) fn parse(lookup: impl Fn(&str) -> Option<String>) -> Self {
        let text = |name: &str| lookup(name).filter(|value| !value.is_empty());
        let any_case = |name: &str| text(name).or_else(|| text(&name.to_lowercase())).unwrap_or_default();
        let seconds = |name: &str| {
            let parsed = text(name)?.parse::<u32>();
            parsed
                .map_err(|error| {
                    tracing::warn!(
                        name,
                        %error,
                        "ignoring an invalid environment variable; set it to a number of seconds"
                    )
                })
                .ok()
        };
        let duration = |seconds: u32| Duration::from_secs(seconds.into());
        let proxies = Proxies::parse(&any_case("HTTP_PROXY"), &any_case("HTTPS_PROXY"), &any_case("NO_PROXY"));
        let ping_interval = seconds("HTTP2_READ_IDLE_TIMEOUT_SECONDS").unwrap_or(30);
        Environment {
            proxies: Arc::new(proxies),
            allows_http2: text("DISABLE_HTTP2").is_none(),
            ping_interval: (ping_interval > 0).then(|| duration(ping_interval)),
            ping_timeout: duration(seconds("HTTP2_PING_TIMEOUT_SECONDS").filter(|s| *s > 0).unwrap_or(15)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(variables: &[(&str, &str)]) -> Environment {
        Environment::parse(|name| variables.iter().find(|(key, _)| *key == name).map(|(_, v)| (*v).to_owned()))
    }

    #[test]
    fn uppercase_wins_unless_empty() {
        let variables = [("HTTPS_PROXY", "a:1"), ("https_proxy", "b:1"), ("HTTP_PROXY", ""), ("http_proxy", "c:1")];
        let proxies = parse(&variables).proxies;
        let address = |url: &str| proxies.select(&url.parse().expect("a URL")).map(|proxy| proxy.address.clone());
        assert_eq!((address("https://h"), address("http://h")), (Some("a:1".into()), Some("c:1".into())));
    }

    #[test]
    fn http2_is_tunable() {
        let usual = parse(&[("HTTP2_PING_TIMEOUT_SECONDS", "soon")]);
        assert!(usual.allows_http2);
        assert_eq!((usual.ping_interval.map(|d| d.as_secs()), usual.ping_timeout.as_secs()), (Some(30), 15));
        let tuned = parse(&[("DISABLE_HTTP2", "1"), ("HTTP2_READ_IDLE_TIMEOUT_SECONDS", "0")]);
        assert_eq!((tuned.allows_http2, tuned.ping_interval), (false, None));
    }
}
