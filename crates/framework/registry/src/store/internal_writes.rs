//! Writes by the server itself, of its own objects and of conditions. Clients see them attributed to a field manager.
//! They pass when the store is full.

use std::sync::Arc;

use apimachinery::{
    Str, Value,
    codec::{Media, json},
    meta::status::Status,
};
use async_trait::async_trait;
use auth::User;
use bytes::Bytes;
use storage::{RestoreHold, growth::Purpose};

use super::{Change, Deleted, Lister, Registry, Write, Written, metadata};
use crate::{
    decode,
    options::{DeleteOptions, WriteOptions},
    store::{field_manager, field_manager::Apply},
};

/// The default field manager for the server's own writes.
const MANAGER: &str = "kube-apiserver";

/// An object's namespace (empty if cluster-scoped), name, and subresource (empty for the object itself).
pub type Place<'a> = (&'a str, &'a str, &'a str);

fn options_of(manager: &'static str) -> WriteOptions {
    WriteOptions { field_manager: Str::new_static(manager), ..Default::default() }
}

/// A change computed from the current state by a function.
struct Edit<F>(F);

#[async_trait]
impl<F> Change for Edit<F>
where
    F: Fn(&Value) -> Result<Value, Status> + Send + Sync,
{
    async fn apply(&self, current: Option<&Value>, _warnings: &mut Vec<String>) -> Result<Option<Value>, Status> {
        current.map(|value| (self.0)(value)).transpose()
    }
}

impl Lister {
    /// Returns the gate that restores pass, if the store can be restored while it is open.
    pub fn restore_gate(&self) -> Option<storage::RestoreGate> {
        self.store.restore_gate()
    }

    /// Delays restores of the store until the hold is dropped. Work that writes because of what it has read takes a
    /// hold first, and starts over when the hold is interrupted.
    pub async fn hold_restores(&self) -> RestoreHold {
        self.store.restore_gate().unwrap_or_default().hold().await.within(self.store.epoch())
    }
}

impl Registry {
    /// Creates an object as the server itself, decoding and defaulting it like a client's.
    pub async fn create_as_server(&self, object: Value) -> Result<Written, Status> {
        self.create_as(MANAGER, object).await
    }

    /// Creates an object as the server, with the given field manager.
    pub async fn create_as(&self, manager: &'static str, object: Value) -> Result<Written, Status> {
        let row = &self.row;
        let kind = row.gvk();
        let object = decode::conform(row, kind, object, &mut Vec::new());
        let object = object.map_err(|why| Status::bad_request(why.to_string()))?;
        let namespace = metadata::text(&object, "namespace").to_owned();
        let (options, user, mut warnings) = (options_of(manager), User::loopback(), Vec::new());
        let mut write = self.own(&options, &user, &mut warnings, (&namespace, ""));
        Purpose::Server.of(self.create(&mut write, object)).await
    }

    /// Deletes an object as the server itself.
    pub async fn delete_as_server(&self, namespace: &str, name: &str) -> Result<Deleted, Status> {
        self.delete_as_server_if(namespace, name, &DeleteOptions::default()).await
    }

    /// Deletes an object as the server if the options' preconditions hold.
    #[boxed::future]
    pub async fn delete_as_server_if(
        &self,
        namespace: &str,
        name: &str,
        options: &DeleteOptions,
    ) -> Result<Deleted, Status> {
        let (write_options, user, mut warnings) = (options_of(MANAGER), User::loopback(), Vec::new());
        let mut write = self.own(&write_options, &user, &mut warnings, (namespace, ""));
        self.delete(&mut write, name, options).await
    }

    /// Reads, edits and writes an object as the server itself.
    pub async fn edit<F>(
        self: &Arc<Self>,
        namespace: &str,
        name: &str,
        subresource: &str,
        edit: F,
    ) -> Result<Written, Status>
    where
        F: Fn(&Value) -> Result<Value, Status> + Send + Sync,
    {
        self.edit_as(MANAGER, (namespace, name, subresource), edit).await
    }

    /// Encodes the states that follow `first` for storage, as successive status writes by the server.
    pub(super) async fn encode_sequel(&self, states: Vec<Value>, first: Value) -> Vec<Bytes> {
        let (options, user, mut warnings) = (options_of(MANAGER), User::loopback(), Vec::new());
        let write = self.own(&options, &user, &mut warnings, ("", "status"));
        let (mut before, mut encoded) = (first, Vec::with_capacity(states.len()));
        for mut state in states {
            if let Some(managers) = before.at(&["metadata", "managedFields"]) {
                state.set(&["metadata", "managedFields"], managers.clone());
            }
            field_manager::track(&write, self, Some((&before, &Default::default())), &mut state).await;
            encoded.push(self.form.encode_normalized(&mut state));
            before = state;
        }
        encoded
    }

    /// Edits an object as the server, with the given field manager.
    pub async fn edit_as<F>(&self, manager: &'static str, place: Place<'_>, edit: F) -> Result<Written, Status>
    where
        F: Fn(&Value) -> Result<Value, Status> + Send + Sync,
    {
        let (namespace, name, subresource) = place;
        let (options, user, mut warnings) = (options_of(manager), User::loopback(), Vec::new());
        let mut write = self.own(&options, &user, &mut warnings, (namespace, subresource));
        Purpose::Server.of(self.update(&mut write, name, &Edit(edit))).await
    }

    /// Applies a configuration (server-side apply), taking ownership of conflicting fields.
    #[boxed::future]
    pub async fn apply_as(&self, manager: &'static str, place: Place<'_>, config: &Value) -> Result<Written, Status> {
        let (namespace, name, subresource) = place;
        let options = WriteOptions { force: true, ..options_of(manager) };
        let (user, mut warnings) = (User::loopback(), Vec::new());
        let config = json::encode(config).into();
        let apply = Apply::read(&self.row, self, place, (&config, Media::Yaml), &options)?;
        let mut write = self.own(&options, &user, &mut warnings, (namespace, subresource));
        Purpose::Server.of(self.update(&mut write, name, &apply)).await
    }

    fn own<'a>(
        &'a self,
        options: &'a WriteOptions,
        user: &'a User,
        warnings: &'a mut Vec<String>,
        (namespace, subresource): (&'a str, &'a str),
    ) -> Write<'a> {
        Write { row: &self.row, namespace, subresource, user, audit: audit::OFF, options, warnings }
    }
}
