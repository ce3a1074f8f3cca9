//! The resources that a configuration file can name.

use generic_server::config_files::KnownResources;

/// Returns the names of the built-in resources.
pub fn built_in() -> KnownResources {
    kube_core::resources_of(apimachinery::compatibility::release()).iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn near_misses_name_the_resource() {
        let built_in = built_in();
        for (group, resource, meant) in [
            ("", "secret", "secrets"),
            ("v1", "secrets", "secrets"),
            ("", "deployments", "deployments.apps"),
            ("rbac.authorization.k8s", "roles", "roles.rbac.authorization.k8s.io"),
            ("core", "*", "*."),
        ] {
            let why = built_in.near_miss(group, resource).expect(resource).cause;
            assert!(why.ends_with(&format!("did you mean \"{meant}\"?")), "{why}");
        }
        for (group, resource) in
            [("", "secrets"), ("", "*"), ("*", "*"), ("example.com", "secrets"), ("policy", "podsecuritypolicies")]
        {
            assert_eq!(built_in.near_miss(group, resource), None, "{resource}.{group}");
        }
    }
}
