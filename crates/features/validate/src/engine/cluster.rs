//! The control plane in memory: requests through its pipeline, and direct access to its objects.

use std::{collections::HashMap, pin::pin, sync::Arc};

use admission::RestMapper;
use apimachinery::{
    Str, Value,
    codec::json,
    fields::items,
    meta::{GroupKind, GroupVersionKind, GvrRef, Meta, Status},
};
use auth::User;
use bytes::Bytes;
use generic_server::{
    audit,
    pipeline::{
        Pipeline,
        client::{LocalClient, segment},
    },
    table::{Lookup, TableEntry, confirm},
};
use http::{Method, header::CONTENT_TYPE};
use registry::{Lister, Listers, Write, decode, options::WriteOptions, resource::Resource};
use storage::{Expect, KeyValue, Store};

use super::collector::{ADMITTED, Collector, Notes};

const CLIENT_SIDE: &str = "fieldManager=kubectl-client-side-apply";

/// A started control plane that nothing else writes to.
pub struct Cluster {
    pipeline: Arc<Pipeline>,
    pub(super) tables: RestMapper,
    store: Arc<dyn Store>,
    pub(super) listers: Listers,
    pub(super) collector: Collector,
    /// The plural of each kind that is served, or was.
    plurals: HashMap<GroupKind, Str>,
}

/// How a write is sent.
#[derive(Clone, Copy)]
pub(super) struct Sender<'a> {
    pub(super) user: &'a Arc<User>,
    /// Whether admission may refuse it.
    pub(super) is_judged: bool,
    pub(super) is_dry_run: bool,
}

/// The server's answer to a request.
pub(super) struct Answer {
    /// The body is empty for a dry run, which ends after admission.
    pub(super) result: Result<Bytes, Status>,
    /// The warnings that are not from admission.
    pub(super) warnings: Vec<String>,
    pub(super) notes: Notes,
}

impl Drop for Cluster {
    /// The rows refer back to their tables through admission, so nothing else would free them.
    fn drop(&mut self) {
        self.tables.0.iter().for_each(|table| table.store(Arc::default()));
        self.collector.release();
    }
}

impl Cluster {
    /// Takes the parts of a control plane whose admission plugins `collector` has wrapped.
    pub fn new(
        pipeline: Arc<Pipeline>,
        tables: RestMapper,
        listers: Listers,
        store: Arc<dyn Store>,
        collector: Collector,
    ) -> Self {
        let mut plurals = HashMap::new();
        for table in &tables.0 {
            let table = table.load();
            let rows = table.entries().map(|entry| &entry.row);
            plurals.extend(rows.map(|row| (GroupKind::new(row.group.clone(), row.kind.clone()), row.plural.clone())));
        }
        Cluster { pipeline, tables, store, listers, collector, plurals }
    }

    /// Returns the entries of a resource in all served versions.
    pub(super) fn versions(&self, group: &str, plural: &str) -> Vec<Arc<TableEntry>> {
        let mut found = Vec::new();
        for table in &self.tables.0 {
            found.extend(table.load().group(group).into_iter().flat_map(|rows| rows.resource(plural)).cloned());
        }
        found
    }

    /// Returns the entries of a kind in all served versions.
    pub(super) fn versions_of(&self, kind: &GroupKind) -> Vec<Arc<TableEntry>> {
        let mut found = self.plurals.get(kind).map_or_else(Vec::new, |plural| self.versions(&kind.group, plural));
        found.retain(|entry| entry.row.kind == kind.kind);
        found
    }

    /// Returns the entry of a kind, if it is served.
    pub(super) fn entry(&self, kind: &GroupVersionKind) -> Option<Arc<TableEntry>> {
        let resource = GvrRef::new(&kind.group, &kind.version, self.plurals.get(&kind.group_kind())?);
        let entry = self.tables.0.iter().find_map(|table| table.load().get(resource).cloned());
        entry.filter(|entry| entry.row.kind == kind.kind)
    }

    /// Waits until a stored CRD is served. Returns its kind, unless another CRD has taken its names.
    pub(super) async fn serve(&mut self, definition: &Value) -> Option<GroupKind> {
        let text = |path: &[&str]| definition.str_at(path).unwrap_or_default();
        let (group, plural) = (text(&["spec", "group"]), text(&["spec", "names", "plural"]));
        let version = items(definition, &["spec", "versions"]).first()?.str_at(&["name"])?;
        confirm(&self.tables.0, Lookup::Resource(GvrRef::new(group, version, plural))).await.ok()?;
        let kind = GroupKind::new(group, self.versions(group, plural).first()?.row.kind.clone());
        self.plurals.insert(kind.clone(), plural.into());
        Some(kind)
    }

    /// Creates an object.
    pub(super) async fn create(&self, sender: Sender<'_>, row: &Resource, object: &Value) -> Answer {
        let path = collection(row, Meta::of(object).namespace());
        self.write(sender, (Method::POST, "application/json", CLIENT_SIDE), &path, object).await
    }

    /// Creates a pod or a claim as a controller would. It needs neither authorization nor a check of its text, so it
    /// goes straight to the registry.
    pub(super) async fn create_as_controller(&self, sender: Sender<'_>, entry: &TableEntry, object: &Value) -> Answer {
        let (row, mut warnings) = (&entry.row, Vec::new());
        let (Some(registry), Ok(decoded)) =
            (&entry.registry, decode::conform(row, row.gvk(), object.clone(), &mut Vec::new()))
        else {
            return self.create(sender, row, object).await;
        };
        let options = WriteOptions {
            dry_run: sender.is_dry_run,
            field_manager: "kube-controller-manager".into(),
            ..WriteOptions::default()
        };
        let mut write = Write {
            row,
            namespace: Meta::of(object).namespace(),
            subresource: "",
            user: sender.user,
            audit: audit::OFF,
            options: &options,
            warnings: &mut warnings,
        };
        let (result, notes) =
            self.collector.observe(sender.user, sender.is_judged, pin!(registry.create(&mut write, decoded))).await;
        let refusal = result.err().filter(|status| !status.is(ADMITTED));
        Answer { result: refusal.map_or(Ok(Bytes::new()), Err), warnings, notes }
    }

    /// Sends a JSON merge patch for an object.
    pub(super) async fn patch(&self, sender: Sender<'_>, row: &Resource, object: &Value, patch: &Value) -> Answer {
        self.write(sender, (Method::PATCH, "application/merge-patch+json", CLIENT_SIDE), &path(row, object), patch)
            .await
    }

    /// Sends a server-side apply that takes over the fields of others.
    pub(super) async fn apply(&self, sender: Sender<'_>, row: &Resource, object: &Value, manager: &str) -> Answer {
        let query = format!("fieldManager={manager}&force=true");
        self.write(sender, (Method::PATCH, "application/apply-patch+yaml", &query), &path(row, object), object).await
    }

    /// Returns the refusal, if a user may not read an object.
    pub(super) async fn may_get(&self, user: &Arc<User>, row: &Resource, object: &Value) -> Result<(), Status> {
        let (result, _) = self.send(user, http::Request::get(path(row, object)), Bytes::new()).await;
        result.err().filter(|status| status.code == 403).map_or(Ok(()), Err)
    }

    async fn write(
        &self,
        sender: Sender<'_>,
        (method, media, query): (Method, &str, &str),
        path: &str,
        body: &Value,
    ) -> Answer {
        // Unknown fields have been reported, and must not hide what comes after decoding.
        let dry_run = if sender.is_dry_run { "&dryRun=All" } else { "" };
        let uri = format!("{path}?{query}&fieldValidation=Ignore{dry_run}");
        let request = http::Request::builder().method(method).uri(uri).header(CONTENT_TYPE, media);
        let sent = pin!(self.send(sender.user, request, json::encode(body).into()));
        let ((result, warnings), notes) = self.collector.observe(sender.user, sender.is_judged, sent).await;
        let result = result.or_else(|status| if status.is(ADMITTED) { Ok(Bytes::new()) } else { Err(status) });
        Answer { result, warnings, notes }
    }

    async fn send(
        &self,
        user: &Arc<User>,
        request: http::request::Builder,
        body: Bytes,
    ) -> (Result<Bytes, Status>, Vec<String>) {
        let client =
            LocalClient::new(self.pipeline.clone(), user.clone(), |code, text| Status::new(code.as_u16(), "", text));
        match client.send(request, body).await {
            Ok(response) => {
                let warnings = response.warnings();
                (response.read().await, warnings)
            }
            Err(status) => (Err(status), Vec::new()),
        }
    }

    /// Stores an object as it is, with its UID and status, as if another server had written it.
    pub(super) async fn put(&self, lister: &Lister, mut object: Value) -> Result<(), Status> {
        object.remove_at(&["metadata", "resourceVersion"]);
        if !self.collector.keeps_managed_fields() {
            object.remove_at(&["metadata", "managedFields"]);
        }
        let key = key(lister, &object);
        let value = Bytes::from(json::encode(&object));
        let stored = KeyValue { key: key.as_str().into(), value: value.clone(), create_revision: 1, mod_revision: 1 };
        // An unreadable object would fail every write that consults its resource.
        lister.served_json(&stored).map_err(|error| Status::bad_request(error.0))?;
        let (current, _) = self.store.get(&key).await.map_err(Status::internal_error)?;
        let expect = current.map_or(Expect::Absent, |current| Expect::Revision(current.mod_revision));
        self.store.put(&key, value, expect, None).await.map(drop).map_err(Status::internal_error)
    }
}

/// Returns the key of an object in the store, which all versions of its kind share.
pub(super) fn key(lister: &Lister, object: &Value) -> String {
    lister.key(Meta::of(object).namespace(), Meta::of(object).name())
}

/// Reads an object, in its storage version.
pub(super) async fn find(lister: &Lister, namespace: &str, name: &str) -> Result<Option<Value>, Status> {
    let snapshot = lister.current().await?;
    let object = snapshot.get(&lister.key(namespace, name)).and_then(|entry| entry.object());
    object.map(|object| json::decode(&object.json()).map_err(Status::internal_error)).transpose()
}

/// Reads the objects of a namespace, or all if it is empty.
pub(super) async fn list(lister: &Lister, namespace: &str) -> Result<Vec<Value>, Status> {
    let snapshot = lister.current().await?;
    let objects = lister.objects(&snapshot, namespace);
    objects.map(|object| json::decode(&object?.json()).map_err(Status::internal_error)).collect()
}

fn collection(row: &Resource, namespace: &str) -> String {
    let root = if row.group.is_empty() { "api" } else { "apis" };
    let (version, plural) = (row.api_version(), &row.plural);
    match row.namespaced {
        true => format!("/{root}/{version}/namespaces/{}/{plural}", segment(namespace)),
        false => format!("/{root}/{version}/{plural}"),
    }
}

fn path(row: &Resource, object: &Value) -> String {
    let meta = Meta::of(object);
    format!("{}/{}", collection(row, meta.namespace()), segment(meta.name()))
}
