//! Compresses a stream that lasts, such as a watch. The client can decode all that it has received, and an idle stream
//! holds no compressor.
//!
//! Differs: upstream sends a gzip member for each flush. This is one member, since some clients stop after the first.

use bytes::Bytes;
use flate2::Crc;
use futures_util::{StreamExt as _, stream};
use http_body_util::BodyExt as _;
use sirocco::deflate::Level;

use super::{
    Body, BodyError,
    piece::{HEADER, LIMIT, Packed, stored_block, trailer},
};

/// Fewer bytes are not worth a compressor, which each watcher of an event would have to set up.
const SMALL: u16 = 8 * 1024;
/// An empty stored block, at which Go's decoder hands over what it has.
const FLUSH: [u8; 5] = [0, 0, 0, 0xff, 0xff];

impl Body {
    /// Compresses each frame as it comes.
    pub(crate) fn gzip_stream(self) -> Self {
        let blocks = stream::try_unfold(Some((self, Bytes::new(), Crc::new())), |state| async move {
            let Some((mut source, mut rest, mut crc)) = state else { return Ok::<_, BodyError>(None) };
            while rest.is_empty() {
                let Some(frame) = source.frame().await else { return Ok(Some((trailer(&crc), None))) };
                rest = frame?.into_data().unwrap_or_default();
            }
            let text = rest.split_to(rest.len().min(LIMIT));
            crc.update(&text);
            let blocks = match stored_block(&text, SMALL) {
                Some(mut block) => {
                    block.extend(FLUSH);
                    block.into()
                }
                None => {
                    // A long list would otherwise keep the thread.
                    tokio::task::yield_now().await;
                    Packed::of(&text, Level::FASTEST).blocks
                }
            };
            Ok(Some((blocks, Some((source, rest, crc)))))
        });
        Body::stream(stream::iter([Ok(Bytes::from_static(&HEADER))]).chain(blocks))
    }
}
