//! The identity behind a request.

use apimachinery::{Str, meta::names};

/// An authenticated user.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct User {
    /// The name.
    pub name: Str,
    /// The UID, if the authenticator provides one.
    pub uid: Str,
    /// The groups.
    pub groups: Vec<Str>,
    /// Extra attributes, by key.
    pub extra: Vec<(Str, Vec<Str>)>,
}

impl User {
    /// The superuser group.
    pub const MASTERS: &'static str = "system:masters";
    /// The username of unauthenticated clients.
    pub const ANONYMOUS: &'static str = "system:anonymous";

    /// Returns the anonymous user.
    pub fn anonymous() -> Self {
        User { name: Self::ANONYMOUS.into(), groups: vec!["system:unauthenticated".into()], ..User::default() }
    }

    /// The name of the server's own user.
    #[doc(hidden)]
    pub const LOOPBACK: &'static str = "system:apiserver";

    /// Returns the server's own user, for writes by its controllers.
    pub fn loopback() -> Self {
        User {
            name: Self::LOOPBACK.into(),
            groups: vec![Self::MASTERS.into(), "system:authenticated".into()],
            ..User::default()
        }
    }

    /// Returns whether the user is unauthenticated.
    pub fn is_anonymous(&self) -> bool {
        self.name == "system:anonymous" || self.in_group("system:unauthenticated")
    }

    /// Returns whether the user is in `group`.
    pub fn in_group(&self, group: &str) -> bool {
        self.groups.iter().any(|g| g == group)
    }

    /// Adds the group of all authenticated users.
    pub fn authenticated(mut self) -> Self {
        for implied in ["system:authenticated", "system:unauthenticated"] {
            if self.in_group(implied) {
                return self;
            }
        }
        self.groups.push("system:authenticated".into());
        self
    }
}

/// Returns the namespace and name of the service account that a user name denotes. Malformed lookalikes
/// (`…:default:a:b`, uppercase letters, nothing after the colon) are ordinary users.
pub fn service_account_of_name(user_name: &str) -> Option<(&str, &str)> {
    let (namespace, name) = user_name.strip_prefix("system:serviceaccount:")?.split_once(':')?;
    let valid = names::dns1123_label(namespace).is_empty() && names::dns1123_subdomain(name).is_empty();
    valid.then_some((namespace, name))
}

/// Returns the name of the node that a user name denotes.
pub fn node_of_name(user_name: &str) -> Option<&str> {
    user_name.strip_prefix("system:node:").filter(|name| names::dns1123_subdomain(name).is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_well_formed_names_are_those_of_service_accounts_and_nodes() {
        let check = |name: &str, expect| assert_eq!(service_account_of_name(name), expect, "{name}");
        check("system:serviceaccount:default:a.b-1", Some(("default", "a.b-1")));
        for name in ["default:A", "default:a:b", "default:", ":a", "default", "", "a.b:c", "Default:a", "default:a b"] {
            check(&format!("system:serviceaccount:{name}"), None);
        }
        assert_eq!(node_of_name("system:node:n1.example"), Some("n1.example"));
        for name in ["system:node:", "system:node:N1", "system:node:a:b", "node:a"] {
            assert_eq!(node_of_name(name), None, "{name}");
        }
    }
}
