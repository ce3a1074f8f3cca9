//! Publishes the data that aggregated servers need to authenticate clients as this server does: the client and front
//! proxy CAs, and the user identity headers. All API servers merge it into the ConfigMap
//! `kube-system/extension-apiserver-authentication`, preserving each other's entries except for expired certificates.
//!
//! Differs: a server also withdraws its own CAs once they are replaced.

mod own_authorities;

use std::{collections::HashSet, sync::Arc, time::Duration};

use apimachinery::{
    Str, Value,
    codec::json,
    meta::{Status, Timestamp},
    object,
};
use generic_server::tasks::{Task, TaskContext, TaskResult};
pub use own_authorities::{OwnAuthorities, published_authorities};
use registry::Registry;
use storage::cache::{Everything, Scope};
use tokio::sync::watch;
use x509::pem::{Bundle, Pem, PemError, encode_certificate};

const NAMESPACE: &str = "kube-system";
const NAME: &str = "extension-apiserver-authentication";
/// Seconds for which an expired certificate stays published, to allow for clock skew.
const SLACK: i64 = 300;
/// The interval at which expired certificates are removed.
const RESYNC_INTERVAL: Duration = Duration::from_secs(60);
const CLIENT_CA: &str = "client-ca-file";
const PROXY_CA: &str = "requestheader-client-ca-file";

/// The CAs and front proxy settings that this server trusts.
#[derive(Clone, Debug, Default)]
pub struct ClusterAuthenticationInfo {
    /// The client CA bundle, as PEM.
    pub client_ca: String,
    /// The front proxy CA bundle, as PEM. If empty, request header authentication is disabled.
    pub proxy_ca: String,
    /// Allowed front proxy common names. If empty, any name signed by the CA is allowed.
    pub allowed_names: Vec<Str>,
    /// Headers that carry the username.
    pub username_headers: Vec<Str>,
    /// Headers that carry the user's UID. `None` publishes none (RemoteRequestHeaderUID is off).
    pub uid_headers: Option<Vec<Str>>,
    /// Headers that carry groups.
    pub group_headers: Vec<Str>,
    /// Prefixes of headers that carry extra user attributes.
    pub extra_prefixes: Vec<Str>,
}

/// Keeps the config map up to date.
pub(crate) fn task(
    config_maps: &Arc<Registry>,
    trust: watch::Receiver<ClusterAuthenticationInfo>,
    own: Option<OwnAuthorities>,
) -> Task {
    let config_maps = config_maps.clone();
    let run = move |cx| keep(config_maps.clone(), trust.clone(), own.clone(), cx);
    Task::new("start-cluster-authentication-info-controller", run)
        .after("start-system-namespaces-controller")
        .best_effort()
}

async fn keep(
    config_maps: Arc<Registry>,
    mut trust: watch::Receiver<ClusterAuthenticationInfo>,
    own: Option<OwnAuthorities>,
    cx: TaskContext,
) -> TaskResult {
    let place = Scope::Object { namespace: Some(Str::new_static(NAMESPACE)), name: Str::new_static(NAME) };
    let mut changes = config_maps.cache().follow(place, Arc::new(Everything));
    let mut is_synced = false;
    let mut should_warn = true;
    loop {
        tokio::select! {
            () = cx.cancelled() => return Ok(()),
            next = changes.next() => is_synced = next.is_some(),
            Ok(()) = trust.changed(), if is_synced => {}
            () = tokio::time::sleep(RESYNC_INTERVAL), if is_synced => {}
        }
        if !is_synced {
            return Ok(());
        }
        let current = trust.borrow_and_update().clone();
        if std::mem::take(&mut should_warn)
            && let Some(own) = &own
            && let Some(config_map) = published(&config_maps)?
        {
            own.warn_at_start(&config_map, &current);
        }
        let is_published = publish(&config_maps, &current, own.as_ref()).await?;
        if is_published && let Some(own) = own.clone() {
            tokio::task::spawn_blocking(move || own.note_withdrawn(&current)).await.map_err(Status::internal_error)?;
        }
        cx.ready();
    }
}

fn published(config_maps: &Registry) -> Result<Option<Value>, Status> {
    let snapshot = config_maps.cache().synced().map_err(Status::internal_error)?;
    let object = snapshot.get(&config_maps.key(NAMESPACE, NAME)).and_then(|entry| entry.object());
    object.map(|object| config_maps.decode(&object.json())).transpose()
}

/// Returns `false` if another server came first. An event then follows.
async fn publish(
    config_maps: &Arc<Registry>,
    trust: &ClusterAuthenticationInfo,
    own: Option<&OwnAuthorities>,
) -> Result<bool, Status> {
    let now = Timestamp::now().seconds();
    let updated = |config_map: &Value| -> Result<Value, Status> {
        let mut config_map = config_map.clone();
        if let Some(own) = own {
            own.withdraw_replaced(&mut config_map, trust);
        }
        let data =
            trust.joined(config_map.at(&["data"]).unwrap_or(&Value::Null), now).map_err(Status::internal_error)?;
        config_map.set(&["data"], data);
        Ok(config_map)
    };
    let Some(current) = published(config_maps)? else {
        let config_map = object! {
            "kind" => "ConfigMap", "apiVersion" => "v1",
            "metadata" => object! { "name" => NAME, "namespace" => NAMESPACE },
        };
        return match config_maps.create_as_server(updated(&config_map)?).await {
            Ok(_) => Ok(true),
            Err(status) if status.is_already_exists() => Ok(false),
            Err(status) => Err(status),
        };
    };
    let next = updated(&current)?;
    if next == current {
        return Ok(true);
    }
    match config_maps.edit(NAMESPACE, NAME, "", updated).await {
        Ok(_) => {
            if let Some(own) = own {
                own.report(&current, &next, trust);
            }
            Ok(true)
        }
        Err(status) if status.is_not_found() => Ok(false),
        Err(status) => Err(status),
    }
}

impl ClusterAuthenticationInfo {
    /// Returns the config map's `data` merged with this server's settings.
    fn joined(&self, data: &Value, now: i64) -> Result<Value, String> {
        let text = |key: &str| data.str_at(&[key]).unwrap_or_default();
        let lists = [
            ("requestheader-username-headers", Some(&self.username_headers)),
            ("requestheader-uid-headers", self.uid_headers.as_ref()),
            ("requestheader-group-headers", Some(&self.group_headers)),
            ("requestheader-extra-headers-prefix", Some(&self.extra_prefixes)),
            ("requestheader-allowed-names", Some(&self.allowed_names)),
        ];
        let mut joined = Value::object();
        let client_ca = bundle(CLIENT_CA, text(CLIENT_CA), &self.client_ca, now)?;
        if !client_ca.is_empty() {
            joined.set(&[CLIENT_CA], client_ca);
        }
        let proxy_ca = bundle(PROXY_CA, text(PROXY_CA), &self.proxy_ca, now)?;
        if proxy_ca.is_empty() {
            return Ok(joined);
        }
        joined.set(&[PROXY_CA], proxy_ca);
        for (key, own) in lists.into_iter().filter_map(|(key, own)| Some((key, own?))) {
            let all = list(key, text(key), own)?;
            if !all.is_empty() || key != "requestheader-uid-headers" {
                joined.set(&[key], String::from_utf8_lossy(&json::encode(&Value::from(all))).into_owned());
            }
        }
        Ok(joined)
    }
}

/// Returns the strings of a JSON list, followed by any missing ones from `own`.
fn list(key: &str, written: &str, own: &[Str]) -> Result<Vec<Value>, String> {
    let before = match written {
        "" => Value::Null,
        written => json::decode(written.as_bytes()).map_err(|error| format!("{key}: {error}"))?,
    };
    let (mut all, mut seen): (Vec<Value>, HashSet<Vec<u8>>) = Default::default();
    let before = before.as_array().unwrap_or_default().iter().cloned();
    for text in before.chain(own.iter().map(|text| Value::from(text.clone()))) {
        if seen.insert(json::encode(&text)) {
            all.push(text);
        }
    }
    Ok(all)
}

/// Merges two bundles, dropping duplicate and expired certificates.
fn bundle(key: &str, before: &str, own: &str, now: i64) -> Result<String, String> {
    let (mut all, mut seen) = (String::new(), HashSet::new());
    for text in [before, own] {
        let found = match Pem::parse(text.as_bytes()).authorities(Bundle::Clients) {
            Err(PemError::Missing(_)) => Vec::new(),
            found => found.map_err(|error| format!("{key}: {error}"))?,
        };
        for (der, certificate) in found {
            if certificate.not_after() + SLACK > now && seen.insert(der.to_vec()) {
                all.push_str(&encode_certificate(&der));
            }
        }
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn certificate(name: &str, end: i32) -> String {
        let mut params = rcgen::CertificateParams::new([name.to_owned()]).unwrap();
        params.not_after = rcgen::date_time_ymd(end, 1, 1);
        params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap().pem().replace("\r\n", "\n")
    }

    const NOW: i64 = 1_800_000_000; // in 2027

    #[test]
    fn each_server_adds_to_what_others_wrote() {
        let (a, b, old) = (certificate("a", 2040), certificate("b", 2040), certificate("old", 2020));
        let text = |text: &str| Str::from(text);
        let trust = ClusterAuthenticationInfo {
            client_ca: a.clone(),
            proxy_ca: b.clone(),
            allowed_names: vec![text("front"), text("proxy")],
            username_headers: vec![text("X-Remote-User")],
            group_headers: vec![text("X-Remote-Group")],
            extra_prefixes: vec![text("X-Remote-Extra-")],
            uid_headers: Some(Vec::new()),
        };
        let first = trust.joined(&Value::Null, NOW).unwrap();
        let expect = object! {
            "client-ca-file" => a.as_str(), "requestheader-client-ca-file" => b.as_str(),
            "requestheader-allowed-names" => r#"["front","proxy"]"#,
            "requestheader-username-headers" => r#"["X-Remote-User"]"#,
            "requestheader-group-headers" => r#"["X-Remote-Group"]"#,
            "requestheader-extra-headers-prefix" => r#"["X-Remote-Extra-"]"#,
        };
        assert_eq!(first, expect);
        assert_eq!(trust.joined(&first, NOW).unwrap(), first, "it settles");

        let other = ClusterAuthenticationInfo {
            client_ca: format!("{old}{b}{a}"),
            uid_headers: Some(vec![text("X-Remote-Uid")]),
            ..trust.clone()
        };
        let second = other.joined(&first, NOW).unwrap();
        assert_eq!(second.str_at(&["client-ca-file"]), Some(format!("{a}{b}").as_str()));
        assert_eq!(second.str_at(&["requestheader-uid-headers"]), Some(r#"["X-Remote-Uid"]"#));
        assert_eq!(trust.joined(&second, NOW).unwrap(), second, "what the other wrote stays");

        let untold = ClusterAuthenticationInfo { uid_headers: None, ..trust.clone() };
        assert_eq!(untold.joined(&second, NOW).unwrap().get("requestheader-uid-headers"), None);

        let nobody = ClusterAuthenticationInfo { proxy_ca: String::new(), ..trust };
        assert_eq!(nobody.joined(&Value::Null, NOW).unwrap(), object! { "client-ca-file" => a.as_str() });
    }

    #[test]
    fn what_cannot_be_read_is_not_overwritten() {
        let check = |key: &str, text: &str| {
            let trust =
                ClusterAuthenticationInfo { proxy_ca: certificate("a", 2040), ..ClusterAuthenticationInfo::default() };
            let why = trust.joined(&object! { key => text }, NOW).unwrap_err();
            assert!(why.starts_with(key), "{why}");
        };
        check("requestheader-allowed-names", "[");
        check("client-ca-file", "-----BEGIN CERTIFICATE-----\nAQID\n-----END CERTIFICATE-----\n");
    }
}
