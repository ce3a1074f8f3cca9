//! Publishes the versions that this server stores, decodes, and serves for each built-in resource.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use admission::RestMapper;
use apimachinery::{
    Str, Value,
    meta::{Status, TimeForm, Timestamp},
    object,
    schema::builtin::Scheme,
};
use generic_server::{
    server::{Builder, GenericServer, ServerScope},
    tasks::{Task, TaskResult},
};
use registry::{
    Registry,
    resource::{Resource, compare_versions},
};

use super::{
    precondition::{Precondition, name_of},
    rules::common_version,
};
use crate::groups::coordination::server_name;

/// The interval at which the published versions are reconciled.
const INTERVAL: Duration = Duration::from_secs(600);
/// The condition type indicating that all servers agree.
const EQUAL: &str = "AllEncodingVersionsEqual";

/// Publishes this server's storage versions, and holds back the writes that must not precede them.
#[derive(Clone)]
pub struct StorageVersionPublisher {
    registry: Arc<Registry>,
    server: Str,
    precondition: Arc<Precondition>,
}

impl StorageVersionPublisher {
    /// Creates the publisher for the built-in resources that the tables serve.
    pub fn new(registry: &Arc<Registry>, tables: RestMapper, host: &str) -> Self {
        let precondition = Arc::new(Precondition::new(tables));
        StorageVersionPublisher { registry: registry.clone(), server: Str::from(server_name(host)), precondition }
    }

    /// Returns the task that writes the StorageVersions. It is ready once all are written.
    pub fn task(&self) -> Task {
        let publisher = self.clone();
        let task = Task::new("built-in-resources-storage-version-updater", move |cx| {
            let publisher = publisher.clone();
            async move {
                publisher.registry.cache().ready().await?;
                loop {
                    publisher.publish_all().await?;
                    cx.ready();
                    tokio::select! {
                        () = cx.cancelled() => return Ok(()),
                        () = tokio::time::sleep(INTERVAL) => {}
                    }
                }
            }
        });
        task.after("start-kube-apiserver-identity-lease-controller").repeated_after_restores(self.registry.lister())
    }

    /// Returns the builder of a server that answers 503 to writes of a resource whose version is not published yet, and
    /// passes all else to `delegate`.
    pub fn guarding(&self, delegate: Arc<GenericServer>) -> Builder {
        Builder::new("storage versions", ServerScope::Resources).versions(self.precondition.clone()).delegate(delegate)
    }

    /// Writes all StorageVersions. One that fails does not hold back the others.
    async fn publish_all(&self) -> TaskResult {
        let mut outcome = Ok(());
        for (name, said) in says(&self.precondition.tables, &self.server) {
            let result = publish(&self.registry, &name, &said).await;
            self.precondition.record(name, result.as_ref().copied().map_err(ToString::to_string));
            outcome = outcome.and(result);
        }
        outcome.inspect(|()| self.precondition.complete())
    }
}

/// Returns this server's entry for each resource, by object name. Resources that share storage have one entry, under
/// their storage group.
fn says(tables: &RestMapper, server: &Str) -> BTreeMap<String, Value> {
    let loaded: Vec<_> = tables.0.iter().map(|table| table.load_full()).collect();
    let rows: Vec<&Resource> = loaded
        .iter()
        .flat_map(|table| table.entries())
        .map(|entry| &entry.row)
        .filter(|row| row.built_in && row.is_stored())
        .collect();
    let mut said = BTreeMap::new();
    for row in rows.iter().filter(|row| row.group == row.storage_version.group) {
        let shares = |other: &&&Resource| other.storage_path == row.storage_path;
        let (own, others): (Vec<&Resource>, Vec<&Resource>) =
            rows.iter().filter(shares).copied().partition(|other| other.group == row.group);
        let of = |version: &str| api_version(&row.group, version);
        let mut decodable = Scheme::versions_of(&row.group, &row.kind);
        decodable.sort_by(|a, b| compare_versions(a, b));
        let others = others.iter().map(|other| other.api_version().to_string());
        let decodable: Vec<Value> =
            decodable.into_iter().map(of).chain(others).map(|version| Value::from(version.as_str())).collect();
        let served: Vec<Value> = own.iter().map(|other| Value::from(other.api_version())).collect();
        let says = object! {
            "apiServerID" => server.clone(),
            "encodingVersion" => of(&row.storage_version.version).as_str(),
            "decodableVersions" => decodable,
            "servedVersions" => served,
        };
        said.insert(name_of(row), says);
    }
    said
}

fn api_version(group: &str, version: &str) -> String {
    if group.is_empty() { version.to_owned() } else { format!("{group}/{version}") }
}

async fn publish(registry: &Arc<Registry>, name: &str, said: &Value) -> TaskResult {
    let update = async || registry.edit("", name, "status", |version| Ok(with(version.clone(), said))).await;
    match update().await {
        Ok(_) => return Ok(()),
        Err(status) if status.is_not_found() => {}
        Err(status) => return Err(status.into()),
    }
    let version = object! {
        "kind" => "StorageVersion",
        "apiVersion" => "internal.apiserver.k8s.io/v1alpha1",
        "metadata" => object! { "name" => name },
        "spec" => object! {},
    };
    match registry.create_as_server(version).await {
        Err(status) if !status.is_already_exists() => Err(status.into()),
        _ => update().await.map(drop).map_err(|status: Status| status.into()),
    }
}

/// Returns the object updated with a server's entry and with whether all servers agree.
fn with(version: Value, said: &Value) -> Value {
    let mut servers = version.at(&["status", "storageVersions"]).and_then(Value::as_array).unwrap_or_default().to_vec();
    match servers.iter_mut().find(|server| server.get("apiServerID") == said.get("apiServerID")) {
        Some(server) => *server = said.clone(),
        None => servers.push(said.clone()),
    }
    of_servers(version, servers)
}

/// Replaces a StorageVersion's server entries and updates whether they agree on an encoding version.
pub fn of_servers(mut version: Value, servers: Vec<Value>) -> Value {
    let common = common_version(&servers).map(Str::from);
    let before = version.str_at(&["status", "commonEncodingVersion"]).map(Str::from);
    condition(&mut version, common.is_some(), before.is_some() && common.is_some() && before != common);
    match common {
        Some(common) => version.set(&["status", "commonEncodingVersion"], common),
        None => drop(version.remove_at(&["status", "commonEncodingVersion"])),
    }
    version.set(&["status", "storageVersions"], servers);
    version
}

/// Sets the agreement condition. `changed` means that the servers now agree on a different version.
fn condition(version: &mut Value, agree: bool, changed: bool) {
    let (status, reason, message) = match agree {
        true => ("True", "CommonEncodingVersionSet", "Common encoding version set"),
        false => ("False", "CommonEncodingVersionUnset", "Common encoding version unset"),
    };
    let mut conditions = version.at(&["status", "conditions"]).and_then(Value::as_array).unwrap_or_default().to_vec();
    let known = conditions.iter().position(|c| c.str_at(&["type"]) == Some(EQUAL));
    let old = known.map(|at| &conditions[at]).filter(|c| c.str_at(&["status"]) == Some(status) && !changed);
    let since = old.and_then(|c| c.get("lastTransitionTime")).cloned();
    let made = object! {
        "type" => EQUAL,
        "status" => status,
        "lastTransitionTime" => since.unwrap_or_else(|| Timestamp::now().text(TimeForm::Seconds).into()),
        "reason" => reason,
        "message" => message,
    };
    match known {
        Some(at) => conditions[at] = made,
        None => conditions.push(made),
    }
    version.set(&["status", "conditions"], conditions);
}

#[cfg(test)]
mod tests {
    use apimachinery::array;

    use super::*;

    fn said(server: &str, version: &str) -> Value {
        object! { "apiServerID" => server, "encodingVersion" => version, "decodableVersions" => array![version] }
    }

    #[test]
    fn servers_agree_or_do_not() {
        let status = |version: &Value, path: &[&str]| version.at(path).cloned();
        let common = ["status", "commonEncodingVersion"];
        let one = with(object! {}, &said("a", "v1"));
        assert_eq!(status(&one, &common), Some("v1".into()));
        let same = with(one.clone(), &said("a", "v1"));
        assert_eq!(same, one);
        let two = with(one, &said("b", "v2"));
        assert_eq!(status(&two, &common), None);
        let conditions = two.at(&["status", "conditions"]).and_then(Value::as_array).expect("one");
        assert_eq!(conditions[0].str_at(&["status"]), Some("False"));
        let again = with(two, &said("a", "v2"));
        assert_eq!(status(&again, &common), Some("v2".into()));
    }
}
