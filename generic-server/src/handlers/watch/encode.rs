//! Encodes the events of objects as watch frames.
//!
//! Every kubelet may watch the same large ConfigMap. The cache keeps the frames of its latest changes, but not those of
//! older changes or of initial events. So a large object's frame is also shared for as long as any watch is sending it.

use std::{
    pin::pin,
    sync::{Arc, LazyLock},
};

use apimachinery::meta::status::Status;
use bytes::Bytes;
use registry::Lister;
use storage::cache::{EventType, FormId, Object, WatchEvent};
use supervisor::WeakMap;
use tokio::sync::OnceCell;
use tokio_util::task::AbortOnDropHandle;

use crate::{handlers::transform::View, offload};

/// An object's serial, the frame's form, and the event's type.
type Key = (u64, FormId, EventType);

/// Returns the frame of an object's event. `columns` includes the column definitions in a table.
pub(super) async fn frame(
    view: &Arc<View>,
    lister: &Arc<Lister>,
    event: WatchEvent,
    columns: bool,
) -> Result<Bytes, Status> {
    let shared = match &event {
        WatchEvent::Object { kind, object, change } if object.json_len() > offload::INLINE => match view.form_id() {
            // A paused watch would keep an expired conversion for new watches to start with.
            Some(form) if change.is_some() || view.webhook_version().is_none() => {
                SharedFrame::of((object.serial(), form, *kind))
            }
            _ => SharedFrame::default(),
        },
        _ => return encode(view, lister, &event, columns).await,
    };
    if shared.0.initialized() {
        return Ok(Bytes::from_owner(shared));
    }
    let view = view.clone();
    let lister = lister.clone();
    // Others wait for the frame and for the CPU, and a body is not polled while its client does not read.
    let task = AbortOnDropHandle::new(tokio::spawn(async move {
        shared.0.get_or_try_init(|| encode_large(&view, &lister, &event, columns)).await?;
        Ok(Bytes::from_owner(shared))
    }));
    supervisor::propagate(task.await).unwrap_or_else(|| Err(Status::service_unavailable("the server is shutting down")))
}

/// A frame that one watch encodes, and that is freed when the last one has sent it.
#[derive(Default)]
struct SharedFrame(Arc<OnceCell<Bytes>>);

impl SharedFrame {
    fn of(key: Key) -> Self {
        static FRAMES: LazyLock<WeakMap<Key, OnceCell<Bytes>>> = LazyLock::new(WeakMap::default);
        SharedFrame(FRAMES.get_or_insert_with(key, OnceCell::new))
    }
}

impl AsRef<[u8]> for SharedFrame {
    fn as_ref(&self) -> &[u8] {
        self.0.get().expect("a frame is sent after it is encoded")
    }
}

/// Encodes off the reactor, unless a copy will do.
async fn encode_large(view: &View, lister: &Lister, event: &WatchEvent, columns: bool) -> Result<Bytes, Status> {
    if view.is_raw() && view.is_stored() {
        return encode(view, lister, event, columns).await;
    }
    offload::run(offload::SHOWN, pin!(encode(view, lister, event, columns))).await?
}

async fn encode(view: &View, lister: &Lister, event: &WatchEvent, columns: bool) -> Result<Bytes, Status> {
    let WatchEvent::Object { kind, object, change } = event else { return Ok(Bytes::new()) };
    if view.is_raw() && view.is_stored() {
        return Ok(event.json_frame(|_, _| Bytes::new()));
    }
    if change.is_none()
        && let Some(kept) = view.form_id().and_then(|form| lister.cache().kept_form(object, form))
    {
        return Ok(view.watch_frame(kind.as_str(), &kept));
    }
    let json = view.fetch(lister, object).await?;
    let encode = |kind: EventType, object: &Arc<Object>| {
        let bytes = match change {
            _ if view.is_raw() => json.clone(),
            Some(_) => view.encode_changed(lister, object, &json, columns)?,
            None => view.encode_cached(object, &json, columns)?,
        };
        Ok(view.watch_frame(kind.as_str(), &bytes))
    };
    view.form_id().and_then(|form| event.frame(form, encode)).unwrap_or_else(|| encode(*kind, object))
}
