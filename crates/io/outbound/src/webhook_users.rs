//! Credentials for calling admission webhooks: the users of a kubeconfig file, each named after the host that it
//! applies to.

use std::{collections::HashMap, fmt, path::Path};

use crate::{
    authenticator::Authenticator,
    kubeconfig::{KubeconfigError, Settings},
};

/// The kubeconfig users, by name.
pub struct WebhookUsers {
    by_name: HashMap<String, Authenticator>,
    /// The user of the file's current context.
    current: String,
}

impl fmt::Debug for WebhookUsers {
    /// Omits secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.by_name.keys()).finish()
    }
}

impl WebhookUsers {
    /// Reads a kubeconfig file and the files it references.
    ///
    /// # Errors
    /// One of the files is unusable.
    pub fn load(path: &Path) -> Result<Self, KubeconfigError> {
        let (users, current) = Settings::users(path)?;
        let mut by_name = HashMap::with_capacity(users.len());
        for settings in users {
            settings.warn(path);
            by_name.insert(settings.user.clone(), Authenticator::load(path, &settings)?);
        }
        Ok(WebhookUsers { by_name, current })
    }

    /// Returns the user for a host. Tries the exact name and then the closest `*.` wildcard, first with the port and,
    /// for 443, without it; then `*`; then the current user.
    pub(crate) fn of(&self, host: &str, port: u16) -> Option<&Authenticator> {
        let with_port = format!("{host}:{port}");
        let targets = std::iter::once(with_port.as_str()).chain((port == 443).then_some(host));
        targets
            .flat_map(|target| names_of(target).collect::<Vec<_>>())
            .chain(["*".to_owned(), self.current.clone()])
            .find_map(|name| self.by_name.get(&name))
    }
}

/// Returns the candidate user names for a target.
fn names_of(target: &str) -> impl Iterator<Item = String> {
    let below = target.match_indices('.').map(move |(at, _)| format!("*{}", &target[at..]));
    std::iter::once(target.to_owned()).chain(below)
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn the_closest_name_counts() {
        let dir = tempfile::tempdir().expect("a folder");
        let path = dir.path().join("kubeconfig");
        let user = |name: &str| format!("- {{name: '{name}', user: {{token: 't-{name}'}}}}\n");
        let names = ["a.b.c:8443", "a.b.c", "*.b.c", "*.c:8443", "*", "own"];
        let load = |names: &[&str]| {
            let users: String = names.iter().map(|name| user(name)).collect();
            let text = format!("users:\n{users}contexts: [{{name: x, context: {{user: own}}}}]\ncurrent-context: x\n");
            std::fs::write(&path, text).expect("written");
            WebhookUsers::load(&path).expect("valid")
        };
        let check = |names: &[&str], (host, port): (&str, u16), expect: Option<&str>| {
            let users = load(names);
            let found = users.of(host, port).map(|user| {
                let presented = user.present().now_or_never().expect("no plugin runs").expect("a token");
                presented.headers["authorization"].to_str().expect("text").to_owned()
            });
            assert_eq!(found, expect.map(|name| format!("Bearer t-{name}")), "{host}:{port}");
        };
        check(&names, ("a.b.c", 8443), Some("a.b.c:8443"));
        check(&names, ("x.c", 8443), Some("*.c:8443"));
        check(&names, ("a.b.c", 443), Some("a.b.c"));
        check(&names, ("x.b.c", 443), Some("*.b.c"));
        check(&names, ("x.b.c", 444), Some("*"));
        check(&["own"], ("x", 443), Some("own"));
        check(&["other"], ("x", 443), None);
        std::fs::write(&path, "users: [{name: a, user: {auth-provider: {name: x}}}]").expect("written");
        let why = WebhookUsers::load(&path).expect_err("it is not run");
        assert!(why.to_string().contains("auth-provider of user \"a\" is not supported"), "{why}");
    }
}
