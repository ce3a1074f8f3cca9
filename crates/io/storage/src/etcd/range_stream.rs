//! Reads a page of a range with etcd 3.7's `RangeStream`, which spares the member from holding all of it in memory.

use std::sync::atomic::Ordering::Relaxed;

use etcd_client::{Error, GetOptions, GetResponse, KeyValue};
use tonic::{Code, Status};

use super::members::Link;

/// Returns a page's keys, and the response that has its header and count. A member that cannot stream is not asked
/// again on this link, which an upgrade would end. A page of more than `max_bytes` fails, and is not received in full.
pub(super) async fn read_page(
    link: &Link,
    from: &[u8],
    options: &GetOptions,
    max_bytes: usize,
    may_stream: bool,
) -> Result<(Vec<KeyValue>, GetResponse), Error> {
    if may_stream && !link.lacks_range_stream.load(Relaxed) {
        match stream(link, from, options, max_bytes).await {
            Err(Error::GRpcStatus(status)) if status.code() == Code::Unimplemented => {
                link.lacks_range_stream.store(true, Relaxed);
            }
            streamed => return streamed,
        }
    }
    let mut answer = link.kv.clone().max_decoding_message_size(max_bytes).get(from, Some(options.clone())).await?;
    Ok((answer.take_kvs(), answer))
}

async fn stream(
    link: &Link,
    from: &[u8],
    options: &GetOptions,
    max_bytes: usize,
) -> Result<(Vec<KeyValue>, GetResponse), Error> {
    let mut chunks =
        link.kv.clone().max_decoding_message_size(max_bytes).get_stream(from, Some(options.clone())).await?;
    let (mut keys, mut last, mut bytes) = (Vec::new(), None, 0);
    while let Some(mut chunk) = chunks.message().await? {
        bytes += chunk.kvs().iter().map(|kv| kv.value().len()).sum::<usize>();
        if bytes > max_bytes {
            // This is how gRPC refuses a single message.
            return Err(Status::out_of_range("the range is too large").into());
        }
        keys.extend(chunk.take_kvs());
        last = Some(chunk);
    }
    match last.filter(|last| last.header().is_some()) {
        Some(last) => Ok((keys, last)),
        None => Err(Status::unavailable("a range stream ended without a revision").into()),
    }
}
