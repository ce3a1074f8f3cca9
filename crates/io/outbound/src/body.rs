//! Request and response bodies.

use std::{error::Error, io::Read as _};

use bytes::Bytes;
use flate2::read::MultiGzDecoder;
use http::{Response, header};
use http_body_util::{BodyExt as _, Full, combinators::UnsyncBoxBody};

pub(crate) type BoxError = Box<dyn Error + Send + Sync>;

/// The type-erased body of an outbound request.
pub type OutboundBody = UnsyncBoxBody<Bytes, Box<dyn Error + Send + Sync>>;

/// Creates a fully buffered body.
pub fn full(bytes: impl Into<Bytes>) -> OutboundBody {
    Full::new(bytes.into()).map_err(|never| match never {}).boxed_unsync()
}

/// Erases the type of a response's body.
pub(crate) fn boxed(body: impl http_body::Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static) -> OutboundBody {
    body.map_err(Into::into).boxed_unsync()
}

/// An error reading a response's body.
#[derive(Debug)]
pub(crate) enum ReadError {
    TooLarge,
    Failed(BoxError),
}

/// Reads a body and undoes gzip encoding. `limit` applies before and after.
pub(crate) async fn read(response: Response<OutboundBody>, limit: usize) -> Result<Bytes, ReadError> {
    let (head, mut body) = response.into_parts();
    let mut received = Vec::new();
    while let Some(frame) = body.frame().await {
        let data = frame.map_err(ReadError::Failed)?.into_data().unwrap_or_default();
        if data.len() > limit - received.len() {
            return Err(ReadError::TooLarge);
        }
        received.extend_from_slice(&data);
    }
    let encoding = head.headers.get(header::CONTENT_ENCODING);
    if received.is_empty() || !encoding.is_some_and(|name| name.as_bytes().eq_ignore_ascii_case(b"gzip")) {
        return Ok(received.into());
    }
    let mut plain = Vec::new();
    let mut decoder = MultiGzDecoder::new(received.as_slice()).take((limit as u64).saturating_add(1));
    decoder.read_to_end(&mut plain).map_err(|error| ReadError::Failed(format!("gzip: {error}").into()))?;
    if plain.len() > limit { Err(ReadError::TooLarge) } else { Ok(plain.into()) }
}

#[cfg(test)]
mod tests {
    use flate2::{Compression, read::GzEncoder};

    use super::*;

    #[tokio::test]
    async fn gzip_is_decoded_within_limit() {
        let mut packed = Vec::new();
        GzEncoder::new(&[7; 1000][..], Compression::fast()).read_to_end(&mut packed).expect("packed");
        let response = |body: &[u8]| {
            Response::builder().header("content-encoding", "GZIP").body(full(body.to_vec())).expect("a response")
        };
        assert_eq!(read(response(&packed), 1000).await.expect("it fits"), [7; 1000][..]);
        assert!(matches!(read(response(&packed), 999).await, Err(ReadError::TooLarge)));
        assert!(matches!(read(response(b"plain"), 4).await, Err(ReadError::TooLarge)));
        assert!(matches!(read(response(b"plain"), 5).await, Err(ReadError::Failed(_))));
    }
}
