//! Asks a proxy for a tunnel with `CONNECT` (RFC 9110).

use std::io;

use apimachinery::meta::go_text::quote;
use net::Stream;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

/// The maximum size of a response head, in bytes (same as Go).
const MAX_HEAD: usize = 1 << 20;
/// The maximum bytes quoted from a malformed response.
const MAX_SHOWN: usize = 256;

/// A proxy's response.
pub(crate) struct Reply {
    pub(crate) code: u16,
    /// The code and the reason phrase.
    pub(crate) status: String,
    /// The number of bytes received after the head.
    pub(crate) excess: usize,
}

/// Requests a tunnel to `address`. `headers` are lines that end in CRLF.
///
/// # Errors
/// No well-formed response arrives. Returns Go's message.
pub(crate) async fn request(stream: &mut Box<dyn Stream>, address: &str, headers: &str) -> Result<Reply, String> {
    let exchange = async {
        stream.write_all(format!("CONNECT {address} HTTP/1.1\r\n{headers}\r\n").as_bytes()).await?;
        stream.flush().await?;
        read_head(stream).await
    };
    let (head, excess) = exchange.await.map_err(|error| match error.kind() {
        io::ErrorKind::UnexpectedEof => "unexpected EOF".to_owned(),
        _ => error.to_string(),
    })?;
    let (code, status) = status_of(&head)?;
    Ok(Reply { code, status, excess })
}

/// Reads a response head. Also returns the number of bytes received after it.
async fn read_head(stream: &mut Box<dyn Stream>) -> io::Result<(Vec<u8>, usize)> {
    let mut read = Vec::with_capacity(512);
    loop {
        let looked_at = read.len();
        if stream.read_buf(&mut read).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        // A line may end in a bare line feed (RFC 9112, section 2.2).
        let ends_head = |end: &usize| read[..*end].ends_with(b"\n\r\n") || read[..*end].ends_with(b"\n\n");
        if let Some(end) = (looked_at..=read.len()).find(ends_head) {
            let rest = read.len() - end;
            read.truncate(end);
            return Ok((read, rest));
        }
        if read.len() > MAX_HEAD {
            return Err(io::Error::other("the header is too long"));
        }
    }
}

/// Returns a response's code, and its status as Go formats it.
fn status_of(head: &[u8]) -> Result<(u16, String), String> {
    let line = head.split(|byte| matches!(byte, b'\r' | b'\n')).next().unwrap_or_default();
    let line = String::from_utf8_lossy(&line[..line.len().min(MAX_SHOWN)]);
    let malformed = || format!("malformed HTTP response {}", quote(&line));
    let (_, status) =
        line.split_once(' ').filter(|(protocol, _)| protocol.starts_with("HTTP/")).ok_or_else(malformed)?;
    let code = status.split(' ').next().unwrap_or_default();
    let number = code.parse().ok().filter(|_| code.len() == 3);
    let number = number.ok_or_else(|| format!("malformed HTTP status code {}", quote(code)))?;
    Ok((number, status.trim().to_owned()))
}
