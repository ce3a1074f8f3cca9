//! Compares and hashes pod templates.

use apimachinery::{Value, codec::json, meta::status::Status};

/// The label with the hash of a Deployment's template.
pub(super) const HASH: &str = "pod-template-hash";
/// The most hash collisions of one workload. A webhook that changes the template in every ReplicaSet causes no end of
/// them.
const MAX_COLLISIONS: i64 = 100;

/// Returns whether two templates make the same pods. Revisions are found this way and never by their hash, so those of
/// another controller manager are recognized.
pub(super) fn is_same(one: &Value, other: &Value) -> bool {
    let bare = |template: &Value| {
        let mut template = template.clone();
        template.set(&["metadata", "labels", HASH], "");
        template
    };
    bare(one).semantic_eq(&bare(other))
}

/// Hashes a template, or the data of a revision.
///
/// Differs: this is upstream's hash only for a StatefulSet. For the other kinds upstream hashes a dump of its Go struct,
/// which changes with every new field, so only the form is the same.
pub(super) fn hash(data: &Value, collisions: i64) -> String {
    let hash = apimachinery::fnv::fnv1::<u32>(&[json::encode(data), collisions.to_string().into_bytes()].concat());
    // The digits become characters that cannot spell a word.
    hash.to_string().bytes().map(|digit| char::from(b"456789bcdf"[usize::from(digit - b'0')])).collect()
}

/// Returns the collision count to try after a name was taken.
pub(super) fn after_collision(collisions: i64) -> Result<i64, Status> {
    match collisions < MAX_COLLISIONS {
        true => Ok(collisions + 1),
        false => Err(Status::internal_error(format!("the template's hash has collided {collisions} times"))),
    }
}

/// Joins a name and a suffix with a hyphen, and shortens the name to `length` first.
pub(super) fn suffixed(name: &str, length: usize, suffix: &str) -> String {
    format!("{}-{suffix}", name.get(..length).unwrap_or(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revision_hash_is_upstreams() {
        // kube-controller-manager 1.34 named the revision with this data `db-c746b47`.
        let data = br#"{"spec": {"template": {"$patch": "replace", "metadata": {"labels": {"app": "db"}}, "spec": {
            "containers": [{"image": "i", "imagePullPolicy": "Always", "name": "c", "resources": {},
                "terminationMessagePath": "/dev/termination-log", "terminationMessagePolicy": "File"}],
            "dnsPolicy": "ClusterFirst", "restartPolicy": "Always", "schedulerName": "default-scheduler",
            "securityContext": {}, "terminationGracePeriodSeconds": 30}}}}"#;
        assert_eq!(hash(&json::decode(data).unwrap(), 0), "c746b47");
    }
}
