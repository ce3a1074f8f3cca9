//! Turns the store's keys and values into objects, and back.

use std::sync::Arc;

use apimachinery::{
    codec::json,
    meta::{GrRef, GroupResource, Status},
};
use backup::Resources;
use bytes::Bytes;
use registry::Backing;
use storage::{
    Revision, compressed,
    embedded::{Embedded, History},
    encrypt::{self, Keyring},
};
use tokio::runtime::Handle;

use crate::{
    failed,
    object::{Content, DEFINITIONS, NAMESPACES, Place},
};

/// A value, or why it cannot be read.
pub(crate) type Read = Result<Content, String>;

/// How this server stores objects.
pub(crate) struct Layout {
    pub(crate) backing: Backing,
    resources: Resources,
}

impl Layout {
    pub(crate) fn new(backing: Backing) -> Layout {
        Layout { resources: Resources::new(format!("{}/", backing.root)), backing }
    }

    /// Returns what a key says, unless it is one of the server's own records.
    pub(crate) fn place(&self, key: &str) -> Option<Place> {
        let ((group, resource), rest) = self.resources.split(key)?;
        let (namespace, name) = rest.split_once('/').unwrap_or(("", rest));
        let resource = GroupResource::new(group, resource);
        Some(Place { key: key.into(), resource, namespace: namespace.into(), name: name.into() })
    }

    pub(crate) fn namespace(&self, name: &str) -> Place {
        self.cluster_scoped(NAMESPACES, "namespaces", name)
    }

    pub(crate) fn definition(&self, name: &str) -> Place {
        self.cluster_scoped(DEFINITIONS, &format!("{}/{}", DEFINITIONS.group, DEFINITIONS.resource), name)
    }

    fn cluster_scoped(&self, resource: GrRef<'_>, path: &str, name: &str) -> Place {
        let key = format!("{}/{path}/{name}", self.backing.root).into();
        Place { key, resource: resource.to_owned(), namespace: "".into(), name: name.into() }
    }

    /// Decrypts a value with the server's keys, and unpacks it if it is compressed.
    pub(crate) async fn read(&self, place: &Place, stored: Bytes) -> Read {
        let GroupResource { group, resource } = &place.resource;
        let mut plain = match (encrypt::unconfigured(&stored), &self.backing.encryption) {
            (None, _) => stored,
            (Some(why), None) => return Err(why),
            (Some(_), Some(encryption)) => encryption.decrypt((group, resource), &place.key, stored).await?,
        };
        if compressed::is_compressed(&plain) {
            let unpacked = compressed::unpack(&plain).map_err(|error| error.to_string())?.into_owned();
            plain = Bytes::from(unpacked);
        }
        let json = match plain.starts_with(b"{") {
            true => plain.clone(),
            false => json::encode(&backup::decode(&plain).ok_or("it cannot be decoded")?).into(),
        };
        Ok(Content { stored: plain, json })
    }

    /// Encrypts a value with the server's keys.
    pub(crate) async fn to_store(&self, place: &Place, plain: Bytes) -> Result<Bytes, Status> {
        let Some(encryption) = &self.backing.encryption else { return Ok(plain) };
        let GroupResource { group, resource } = &place.resource;
        encryption.encrypt((group, resource), &place.key, plain).await.map_err(failed)
    }
}

/// The source of an order. Reading it blocks.
pub(crate) struct Past {
    pub(crate) history: History,
    /// The store whose memory bounds what is read.
    pub(crate) store: Arc<Embedded>,
    pub(crate) layout: Arc<Layout>,
    /// The keys that came with a backup. The server's are tried where these fail, as for a KMS.
    pub(crate) keyring: Option<Keyring>,
}

impl Past {
    /// Visits the values of these writes, whose revisions must ascend, with their positions.
    pub(crate) fn values(
        &self,
        writes: &[(Revision, &Place)],
        visit: &mut dyn FnMut(usize, Read),
    ) -> Result<(), Status> {
        let revisions: Vec<_> = writes.iter().map(|(revision, _)| *revision).collect();
        let mut room = Ok(());
        let mut read = |at: usize, stored: Option<Bytes>| {
            if room.is_ok() {
                let stored_size = stored.as_ref().map_or(0, Bytes::len);
                let stored = stored.ok_or_else(|| "its value is damaged".to_owned());
                let value = stored.and_then(|stored| self.read(writes[at].1, stored));
                // A compressed value has grown by now.
                let plain_size = value.as_ref().map_or(0, |content| content.stored.len());
                room = self.store.count_gathered(stored_size.max(plain_size));
                visit(at, value);
            }
        };
        self.history.values(&revisions, &mut read).and(room).map_err(failed)
    }

    fn read(&self, place: &Place, stored: Bytes) -> Read {
        let GroupResource { group, resource } = &place.resource;
        let plain = self.keyring.as_ref().and_then(|keys| keys.decrypt((group, resource), &place.key, &stored));
        Handle::current().block_on(self.layout.read(place, plain.map_or(stored, Bytes::from)))
    }
}
