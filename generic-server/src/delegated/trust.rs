//! The client and front proxy certificates that an aggregated server believes: those that flags name, or else those
//! that the cluster publishes in `kube-system/extension-apiserver-authentication`.

use std::{path::PathBuf, sync::Arc, time::Duration};

use apimachinery::{
    Value,
    config::{built_in, texts, unmarshal},
};
use arc_swap::ArcSwap;
use authn::{ClientCertificates, RequestHeader, RequestHeaderOptions};
use outbound::{CallError, ClusterClient, Reply};
use reload::Watched;

use super::{DelegationError, READ};
use crate::{options::AuthenticationOptions, pipeline::authenticate::TrustedCertificates, tasks::Task};

/// The role `extension-apiserver-authentication-reader` allows lists and watches with this selector.
const CONFIG_MAP: &str =
    "/api/v1/namespaces/kube-system/configmaps?fieldSelector=metadata.name%3Dextension-apiserver-authentication";
/// The longest time between two reads, and the shortest.
const WATCH_FOR: Duration = Duration::from_secs(300);
const PAUSE: Duration = Duration::from_secs(1);

/// The sources of trusted certificates, all of which may change.
pub(crate) struct ClientTrust {
    clients: Option<Watched<ClientCertificates>>,
    request_header: Option<Watched<RequestHeader>>,
    /// The cluster, unless nothing is looked up.
    cluster: Option<ClusterClient>,
    published: ArcSwap<TrustedCertificates>,
}

impl ClientTrust {
    /// Reads the files, and looks up in the cluster what they leave open.
    pub(crate) async fn load(
        options: &AuthenticationOptions,
        cluster: Option<ClusterClient>,
    ) -> Result<Arc<Self>, DelegationError> {
        let headers = options.request_header.clone();
        let proxy = move |authorities| RequestHeader { authorities: Arc::new(authorities), options: headers.clone() };
        let clients = watch("client-ca-file", options.client_ca.as_ref(), |authorities| authorities)?;
        let request_header = watch("requestheader-client-ca-file", options.request_header_ca.as_ref(), proxy)?;
        let cluster = cluster.filter(|_| !options.skip_lookup && (clients.is_none() || request_header.is_none()));
        let trust = ClientTrust { clients, request_header, cluster, published: ArcSwap::default() };
        if let Some(cluster) = &trust.cluster {
            match trust.look_up(cluster).await {
                Err(error) if options.tolerate_lookup_failure => warn(&error),
                looked_up => drop(looked_up?),
            }
        }
        Ok(Arc::new(trust))
    }

    /// Returns what is believed now.
    pub(crate) fn current(&self) -> TrustedCertificates {
        let published = self.published.load();
        TrustedCertificates {
            request_header: self.request_header.as_ref().map(Watched::current).or(published.request_header.clone()),
            clients: self.clients.as_ref().map(Watched::current).or(published.clients.clone()),
        }
    }

    /// Returns the task that follows the ConfigMap, if it is used.
    pub(crate) fn task(self: &Arc<Self>) -> Option<Task> {
        let trust = self.cluster.as_ref().map(|_| self.clone())?;
        Some(Task::new("cluster-authentication-info", move |context| {
            let trust = trust.clone();
            async move {
                context.ready();
                context.cancel_token().run_until_cancelled(trust.follow()).await;
                Ok(())
            }
        }))
    }

    async fn follow(&self) {
        let Some(cluster) = &self.cluster else { return };
        let mut pause = PAUSE;
        loop {
            let changed = async {
                let watch = format!("{CONFIG_MAP}&watch=true&resourceVersion={}", self.look_up(cluster).await?);
                Ok::<_, DelegationError>(cluster.wait_for_event(&watch, WATCH_FOR).await?)
            };
            pause = changed.await.inspect_err(warn).map_or((2 * pause).min(10 * PAUSE), |()| PAUSE);
            tokio::time::sleep(pause).await;
        }
    }

    /// Applies the ConfigMap, and returns the resourceVersion of the read. While it is missing, nothing changes.
    async fn look_up(&self, cluster: &ClusterClient) -> Result<u64, DelegationError> {
        let list =
            cluster.get(CONFIG_MAP, READ).await?.ok_or_else(|| CallError::of_answer("not a Kubernetes API server"))?;
        let shape = built_in("io.k8s.api.core.v1.ConfigMapList");
        let list = Reply::parse(&list).and_then(|reply| reply.decode(&shape)).map_err(CallError::of_answer)?;
        if let Some(found) = list.get("items").and_then(Value::as_array).and_then(<[Value]>::first) {
            self.published.store(Arc::new(parse(found.get("data").unwrap_or(&Value::Null))?));
        }
        let version = list.str_at(&["metadata", "resourceVersion"]).and_then(|version| version.parse().ok());
        Ok(version.ok_or_else(|| CallError::of_answer("the list has no resourceVersion"))?)
    }
}

fn warn(error: &DelegationError) {
    let cause = std::error::Error::source(error).map(ToString::to_string);
    tracing::warn!(%error, cause, "the cluster's authentication settings are not up to date; retrying");
}

fn watch<T: Send + Sync + 'static>(
    flag: &'static str,
    file: Option<&PathBuf>,
    build: impl Fn(ClientCertificates) -> T + Send + 'static,
) -> Result<Option<Watched<T>>, DelegationError> {
    let parse = move |files: &[Vec<u8>]| ClientCertificates::from_pem(&files[0]).map(&build);
    let Some(path) = file.cloned() else { return Ok(None) };
    Watched::load(flag, vec![path.clone()], parse).map(Some).map_err(|source| DelegationError::Authorities {
        flag,
        path,
        source,
    })
}

/// Parses the ConfigMap's data.
fn parse(data: &Value) -> Result<TrustedCertificates, DelegationError> {
    let text = |key| data.str_at(&[key]).filter(|text| !text.is_empty());
    let authorities = |key| {
        let parsed = text(key).map(|pem| ClientCertificates::from_pem(pem.as_bytes()).map(Arc::new));
        parsed.transpose().map_err(|why| DelegationError::InvalidSetting { key, reason: why.to_string() })
    };
    let list = |key| {
        let parsed = unmarshal(&texts("").schema, text(key).unwrap_or("[]").as_bytes());
        let (list, _) = parsed.map_err(|why| DelegationError::InvalidSetting { key, reason: why.0 })?;
        let names = list.as_array().unwrap_or_default().iter().filter_map(Value::as_shared_str);
        Ok::<Vec<_>, DelegationError>(names.cloned().collect())
    };
    let options = RequestHeaderOptions {
        allowed_names: list("requestheader-allowed-names")?,
        username_headers: list("requestheader-username-headers")?,
        uid_headers: list("requestheader-uid-headers")?,
        group_headers: list("requestheader-group-headers")?,
        extra_prefixes: list("requestheader-extra-headers-prefix")?,
    };
    let proxies = authorities("requestheader-client-ca-file")?;
    let request_header = proxies.map(|authorities| Arc::new(RequestHeader { authorities, options }));
    Ok(TrustedCertificates { request_header, clients: authorities("client-ca-file")? })
}
