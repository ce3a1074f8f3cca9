//! Applies objects to the server that it runs in, as `system:apiserver`.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use admission::RestMapper;
use apimachinery::{
    Value,
    codec::json,
    fields::items,
    meta::{GroupKind, Meta, Status, kind_of, names},
    object,
};
use auth::User;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use generic_server::{
    pipeline::{
        Pipeline,
        client::{self, LocalClient},
    },
    table,
};
use http::{
    Method, Request,
    header::{CONTENT_TYPE, USER_AGENT},
};
use registry::{
    Lister,
    printer::{condition, holds},
};
use tokio::time::{sleep, timeout};
use validate::{
    Finding,
    engine::{of_failed_apply, why_unserved},
};

use crate::{
    key::Key,
    marks::{Mark, Marks, Seen},
    ownership,
};

/// The message for a request that comes too late.
pub const STOPPED: &str = "the server has stopped";

/// How long an object may take. On the embedded store, a CRD is established when its write returns.
const APPLY_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a search for leftovers waits for an aggregated server.
const FIND_TIMEOUT: Duration = Duration::from_secs(5);
/// How often a write is repeated at once if a controller has changed the object meanwhile.
const CONFLICT_RETRIES: usize = 5;
/// The size of a response, which may come from an aggregated server.
const MAX_RESPONSE: usize = 64 << 20;

/// A client without a connection, to be used on the server's runtime. Admission and audit see its requests.
#[derive(Clone)]
pub struct Client {
    /// Weak, so that the client does not keep a stopped server.
    pipeline: Weak<Pipeline>,
    kinds: RestMapper,
    name: &'static str,
}

struct Response {
    object: Value,
    warnings: Vec<String>,
    is_created: bool,
}

impl Client {
    /// Creates a client whose field manager and user agent are `name`.
    pub fn new(pipeline: &Arc<Pipeline>, kinds: RestMapper, name: &'static str) -> Self {
        Client { pipeline: Arc::downgrade(pipeline), kinds, name }
    }

    /// Sends a forced server-side apply, and waits until a CRD is served. Returns the server's warnings.
    ///
    /// # Errors
    /// The server's refusal, which may quote the object.
    #[boxed::future]
    pub async fn apply(&self, object: &Value) -> Result<Vec<String>, Status> {
        in_time(async {
            let (path, _) = self.locate(object).await?;
            Ok(self.apply_at(&path, &intent(object)).await?.warnings)
        })
        .await
    }

    /// Like [`apply`](Self::apply), and makes sure that a field is removed when it leaves the manifest. Marks the object
    /// as that of `file`, and also returns its UID.
    #[boxed::future]
    pub(crate) async fn apply_as_owner(
        &self,
        object: &Value,
        marks: &Marks,
        file: &str,
    ) -> Result<(String, Vec<String>), Status> {
        in_time(async {
            let ((path, namespace), manifest, mut warnings) = (self.locate(object).await?, intent(object), Vec::new());
            let mark = Mark::new(object, namespace.unwrap_or_default(), file);
            let prepared = match self.get(&path).await {
                Ok(live) => {
                    marks.note(&mark, Seen::Before(&live), self.name).await?;
                    if ownership::has_nothing_to_own(&manifest, &live) {
                        marks.note(&mark, Seen::Applied(&live), self.name).await?;
                        return Ok((Meta::of(&live).uid().to_owned(), warnings));
                    }
                    // The previous manifest's fields may still be shared, and this one may lack some of them.
                    self.take_over(&path, live).await
                }
                Err(status) if status.code == 404 => {
                    // If the store takes no writes, the apply's own refusal says why.
                    let _ = marks.note(&mark, Seen::Missing, self.name).await;
                    Ok(())
                }
                Err(status) => Err(status),
            };
            match prepared {
                Err(status) if status.code >= 500 || matches!(status.code, 409 | 429) => return Err(status),
                // A policy may refuse the object as it is, and accept it with the manifest. The refusal is not quoted,
                // since only the values of the manifests' own Secrets can be hidden.
                Err(Status { code, .. }) if code != 404 => {
                    warnings.push(format!("fields that left the manifest may remain: taking them over got {code}"));
                }
                _ => {}
            }
            let Response { object: live, warnings: sent, is_created } = self.apply_at(&path, &manifest).await?;
            marks.note(&mark, if is_created { Seen::Created(&live) } else { Seen::Applied(&live) }, self.name).await?;
            let uid = Meta::of(&live).uid().to_owned();
            self.take_over(&path, live).await?;
            warnings.extend(sent);
            Ok((uid, warnings))
        })
        .await
    }

    /// Returns the object that has a manifest's kind and name.
    pub(crate) async fn live(&self, object: &Value) -> Result<Value, Status> {
        in_time(async { self.get(&self.locate(object).await?.0).await }).await
    }

    /// Returns the object that a reference names, in any version, unless it is gone or its kind is not served.
    pub(crate) async fn find(&self, reference: &Value) -> Result<Option<Value>, Status> {
        let meta = Meta::of(reference);
        if let Some((_, lister)) = self.stored(&kind_of(reference).group_kind())? {
            let namespace = if lister.row.namespaced { meta.namespace() } else { "" };
            return lister.value_in_store(namespace, meta.name()).await;
        }
        match timeout(FIND_TIMEOUT, self.live(reference)).await {
            Ok(Err(status)) if matches!(status.code, 400 | 404) => Ok(None),
            Ok(live) => live.map(Some),
            Err(_) => Err(Status::timeout("it was not found in time", 0)),
        }
    }

    /// Returns a served `apiVersion` and the lister of a kind, if this server stores it.
    ///
    /// # Errors
    /// 503 until the CRDs are loaded.
    pub(crate) fn stored(&self, kind: &GroupKind) -> Result<Option<(String, Arc<Lister>)>, Status> {
        let tables = table::loaded(&self.kinds.0)?;
        let rows = tables.iter().filter_map(|table| table.group(&kind.group)).flat_map(|rows| rows.entries());
        let served =
            rows.filter(|it| it.row.kind == kind.kind).filter_map(|it| Some((&it.row, it.registry.as_ref()?.lister())));
        // The storage version needs no conversion webhook.
        Ok(served.min_by_key(|(row, lister)| row.version != lister.row.version).map(|(row, lister)| {
            let slash = if row.group.is_empty() { "" } else { "/" };
            (format!("{}{slash}{}", row.group, row.version), lister.clone())
        }))
    }

    /// Returns an object's key in the store, if this server stores its kind.
    pub(crate) fn store_key(&self, (kind, namespace, name): &Key) -> Option<String> {
        let (_, lister) = self.stored(kind).ok()??;
        Some(lister.key(namespace, name))
    }

    /// Deletes an object and its dependents, unless it has been replaced or changed since it had this metadata.
    pub(crate) async fn delete(&self, reference: &Value, seen: Meta<'_>) -> Result<(), Status> {
        let options = object! {
            "apiVersion" => "v1",
            "kind" => "DeleteOptions",
            "propagationPolicy" => "Background",
            "preconditions" => object! { "uid" => seen.uid(), "resourceVersion" => seen.resource_version() },
        };
        in_time(async { self.send(Method::DELETE, &self.locate(reference).await?.0, Some(&options)).await.map(drop) })
            .await
    }

    /// Returns the field manager.
    pub(crate) fn name(&self) -> &'static str {
        self.name
    }

    /// Returns whether an object's kind is served, and has namespaces.
    pub(crate) fn is_namespaced(&self, object: &Value) -> bool {
        self.kinds.kind(kind_of(object).as_ref()).is_some_and(|entry| entry.row.namespaced)
    }

    /// Returns the errors for the refusal of an object, with the causes that `validate` would name.
    pub(crate) fn explain(&self, object: &Value, status: &Status) -> Vec<Finding> {
        let kind = kind_of(object);
        if status.code == 400
            && self.kinds.kind(kind.as_ref()).is_none()
            && let Some(finding) = why_unserved(&self.kinds, &kind)
        {
            return vec![finding];
        }
        of_failed_apply(status)
    }

    async fn apply_at(&self, path: &str, manifest: &Value) -> Result<Response, Status> {
        let uri = format!("{path}?fieldManager={}&force=true", self.name);
        let response = self.send_as(Method::PATCH, &uri, "application/apply-patch+yaml", Some(manifest)).await?;
        if kind_of(manifest).group == "apiextensions.k8s.io" {
            self.established(path, response.object.clone()).await?;
        }
        Ok(response)
    }

    /// Ends the other managers' shares in the fields that this client has applied.
    async fn take_over(&self, path: &str, mut live: Value) -> Result<(), Status> {
        let mut conflicts = 0;
        while let Some(managers) = ownership::exclusive(&live, self.name) {
            let version = live.str_at(&["metadata", "resourceVersion"]).unwrap_or_default();
            let patch = object! { "metadata" => object! { "managedFields" => managers, "resourceVersion" => version } };
            match self.send_as(Method::PATCH, path, "application/merge-patch+json", Some(&patch)).await {
                Err(status) if status.is_conflict() && conflicts < CONFLICT_RETRIES => conflicts += 1,
                result => return result.map(drop),
            }
            live = self.get(path).await?;
        }
        Ok(())
    }

    /// Creates an object's namespace, if it needs one that is missing.
    ///
    /// # Errors
    /// The object has no name or no known kind, or the namespace is refused.
    #[boxed::future]
    pub async fn ensure_namespace(&self, object: &Value) -> Result<(), Status> {
        if let (_, Some(namespace)) = self.locate(object).await? {
            self.ensure("/api/v1/namespaces", namespace).await?;
        }
        Ok(())
    }

    /// Requests a token of a service account, after creating the account and its namespace if they are missing.
    ///
    /// # Errors
    /// The server refuses one of the three.
    #[boxed::future]
    pub async fn token(&self, namespace: &str, name: &str, seconds: i64) -> Result<String, Status> {
        let namespace = self.ensure("/api/v1/namespaces", namespace).await?;
        let account = self.ensure(&format!("{namespace}/serviceaccounts"), name).await?;
        let request = object! { "spec" => object! { "expirationSeconds" => seconds } };
        let issued = self.send(Method::POST, &format!("{account}/token"), Some(&request)).await?.object;
        let token = issued.str_at(&["status", "token"]).map(str::to_owned);
        token.ok_or_else(|| Status::unknown_error("the server issued no token"))
    }

    /// Returns whether a refusal is that of a busy or unreachable store. An admission webhook that is down causes a 500,
    /// but an aggregated server or a conversion webhook can cause these codes too, so their kinds do not count.
    pub(crate) fn is_transient(&self, object: &Value, status: &Status) -> bool {
        let Some(entry) = self.kinds.kind(kind_of(object).as_ref()) else { return false };
        let may_convert = entry.row.is_of_crd() && entry.registry.as_ref().is_some_and(|it| it.versions().len() > 1);
        // Only a server that is ready can be emptied.
        let is_full = status.details.iter().flat_map(|it| &it.causes).any(|cause| cause.reason == registry::STORE_FULL);
        matches!(status.code, 409 | 429 | 503 | 504) && !may_convert && !is_full
    }

    /// Returns an object's path, and its namespace if its kind has them.
    async fn locate<'a>(&self, object: &'a Value) -> Result<(String, Option<&'a str>), Status> {
        let (gvk, version) = (kind_of(object), object.str_at(&["apiVersion"]).unwrap_or_default());
        let kind = gvk.kind.as_str();
        let root = match gvk.group.as_str() {
            "" => format!("/api/{}", client::segment(&gvk.version)),
            group => format!("/apis/{}/{}", segment("apiVersion", group)?, segment("apiVersion", &gvk.version)?),
        };
        let resource = match self.kinds.find_kind(gvk.as_ref()).await? {
            Some(entry) => Some((entry.row.plural.to_string(), entry.row.namespaced)),
            None => self.discover(&root, kind).await?,
        };
        let unknown = || Status::bad_request(format!("the server has no kind {kind:?} in the version {version:?}"));
        let (plural, is_namespaced) = resource.ok_or_else(unknown)?;
        let name = segment("metadata.name", Meta::of(object).name())?;
        if !is_namespaced {
            return Ok((format!("{root}/{plural}/{name}"), None));
        }
        let namespace = namespace_of(object);
        Ok((
            format!("{root}/namespaces/{}/{plural}/{name}", segment("metadata.namespace", namespace)?),
            Some(namespace),
        ))
    }

    /// Asks an aggregated server for a kind's plural, and whether it is namespaced.
    async fn discover(&self, root: &str, kind: &str) -> Result<Option<(String, bool)>, Status> {
        let list = match self.get(root).await {
            Err(status) if status.code == 404 => return Ok(None),
            list => list?,
        };
        let mut resources = items(&list, &["resources"]).iter().filter(|it| it.str_at(&["kind"]) == Some(kind));
        Ok(resources.find_map(|resource| {
            // The name of a subresource is no segment.
            let plural = segment("name", resource.str_at(&["name"])?).ok()?;
            Some((plural, resource.get("namespaced").and_then(Value::as_bool) == Some(true)))
        }))
    }

    async fn established(&self, path: &str, mut definition: Value) -> Result<(), Status> {
        let mut pause = Duration::from_millis(5);
        while !holds(&definition, "Established") {
            if let Some(names) = condition(&definition, "NamesAccepted")
                && names.str_at(&["status"]) == Some("False")
            {
                return Err(Status::bad_request(names.str_at(&["message"]).unwrap_or_default()));
            }
            sleep(pause).await;
            pause += pause / 2;
            definition = self.get(path).await?;
        }
        Ok(())
    }

    /// Creates an object that has only a name, unless it exists. Returns its path.
    async fn ensure(&self, collection: &str, name: &str) -> Result<String, Status> {
        let path = format!("{collection}/{}", segment("name", name)?);
        let object = object! { "metadata" => object! { "name" => name } };
        if self.get(&path).await.is_err()
            && let Err(error) = self.send(Method::POST, collection, Some(&object)).await
        {
            // A controller or another call may have created it meanwhile.
            self.get(&path).await.map_err(|_| error)?;
        }
        Ok(path)
    }

    async fn get(&self, path: &str) -> Result<Value, Status> {
        Ok(self.send(Method::GET, path, None).await?.object)
    }

    async fn send(&self, method: Method, uri: &str, body: Option<&Value>) -> Result<Response, Status> {
        self.send_as(method, uri, "application/json", body).await
    }

    async fn send_as(&self, method: Method, uri: &str, media: &str, body: Option<&Value>) -> Result<Response, Status> {
        let request = Request::builder().method(method).uri(uri).header(CONTENT_TYPE, media);
        let body = Bytes::from(body.map(json::encode).unwrap_or_default());
        let pipeline = self.pipeline.upgrade().ok_or_else(|| Status::service_unavailable(STOPPED))?;
        let client = LocalClient::new(pipeline, Arc::new(User::loopback()), |code, _| {
            Status::new(code.as_u16(), "", code.to_string())
        });
        let response = client.max_response(MAX_RESPONSE).send(request.header(USER_AGENT, self.name), body).await?;
        let (warnings, is_created) = (response.warnings(), response.is_created());
        Ok(Response { object: json::decode(&response.read().await?).unwrap_or_default(), warnings, is_created })
    }
}

async fn in_time<T>(apply: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
    timeout(APPLY_TIMEOUT, apply).await.unwrap_or_else(|_| Err(Status::timeout("it was not applied in time", 0)))
}

/// Returns the namespace that an object goes to, if its kind has them.
pub(crate) fn namespace_of(object: &Value) -> &str {
    object.str_at(&["metadata", "namespace"]).filter(|name| !name.is_empty()).unwrap_or("default")
}

/// Returns a manifest in the form in which its fields can be owned.
fn intent(manifest: &Value) -> Value {
    let (mut object, kind) = (manifest.clone(), kind_of(manifest));
    // What `kubectl get -o yaml` adds belongs to another server.
    for field in ["uid", "resourceVersion", "managedFields"] {
        object.remove_at(&["metadata", field]);
    }
    match (kind.group.as_str(), kind.kind.as_str()) {
        // Nobody would own the keys in `data`, so one that leaves the manifest would stay in the Secret.
        ("", "Secret") => encode_string_data(&mut object),
        // The usual `rules: []` would take the aggregated rules away until a controller has put them back.
        ("rbac.authorization.k8s.io", "ClusterRole")
            if !items(manifest, &["aggregationRule", "clusterRoleSelectors"]).is_empty()
                && items(manifest, &["rules"]).is_empty() =>
        {
            object.remove_at(&["rules"]);
        }
        _ => {}
    }
    object
}

/// Moves `stringData` to `data`. If a type is wrong, both stay for the server to refuse.
fn encode_string_data(secret: &mut Value) {
    let Some(texts) = secret.get("stringData").and_then(Value::as_object).cloned() else { return };
    if texts.values().all(|text| text.as_str().is_some())
        && secret.get("data").is_none_or(|data| data.is_null() || data.as_object().is_some())
    {
        secret.remove_at(&["stringData"]);
        for (key, text) in texts.iter() {
            secret.set(&["data", key], STANDARD.encode(text.as_str().unwrap_or_default()));
        }
    }
}

/// Encodes a name as one segment of a path.
fn segment(field: &str, name: &str) -> Result<String, Status> {
    match names::path_segment_name(name).first() {
        Some(problem) => Err(Status::bad_request(format!("{field}: {problem}"))),
        None if name.is_empty() => Err(Status::bad_request(format!("{field}: must not be empty"))),
        None => Ok(client::segment(name).to_string()),
    }
}
