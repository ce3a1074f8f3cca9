//! Handles malformed HTTP/1.1 request heads, to which hyper responds with a bare 400. This layer sits between hyper and
//! the connection and substitutes the responses of Go's server, which clients expect. Input that Go accepts but hyper
//! rejects is rewritten so that both accept it ([`FirstLine`], [`RequestLine`]).

use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::{
    header_names::HeaderNames,
    long_target::RequestLine,
    refuse::{MAX_HEADERS, max_header_lines},
    target::FirstLine,
    usage::Hold,
};
use crate::activity::Activity;

/// The number of request head bytes retained to diagnose errors.
const KEPT: usize = 16 * 1024;

/// The most bytes read at once. hyper doubles its buffer whenever a read fills it, so every connection that has brought
/// a large body would otherwise hold a megabyte or two.
const MAX_READ: usize = 60 * 1024;

/// A connection wrapper that inspects request heads.
pub(super) struct Heads<S> {
    stream: S,
    usage: Arc<Activity>,
    /// The bytes of the current head read so far.
    head: Vec<u8>,
    line: FirstLine,
    long_line: RequestLine,
    position: Position,
    /// Absent if the limit on lines is low enough to limit the names too.
    names: Option<Box<HeaderNames>>,
    has_too_many_names: bool,
    /// Bytes that did not fit in the caller's buffer because the request line grew.
    rest: Vec<u8>,
    /// The response that replaces hyper's, and the number of bytes sent.
    refusal: Option<(Vec<u8>, usize)>,
    /// It is kept here because an upgraded stream outlives the task of its connection.
    _hold: Option<Hold>,
}

impl<S> Heads<S> {
    pub(super) fn new(stream: S, usage: Arc<Activity>) -> Self {
        let (line, long_line, position) = Default::default();
        Heads {
            stream,
            usage,
            head: Vec::new(),
            line,
            long_line,
            position,
            names: (max_header_lines() > MAX_HEADERS).then(Box::default),
            has_too_many_names: false,
            rest: Vec::new(),
            refusal: None,
            _hold: None,
        }
    }

    /// Keeps a client's hold for as long as the stream is open.
    pub(super) fn holding(self, hold: Hold) -> Self {
        Heads { _hold: Some(hold), ..self }
    }
}

/// Finds the end of a head, and counts the bytes after it.
#[derive(Clone, Copy, Default)]
enum Position {
    #[default]
    BeforeHead,
    InLine,
    AtLineStart,
    PastHead(u64),
}

impl Position {
    fn after(mut self, mut bytes: &[u8]) -> Self {
        loop {
            (self, bytes) = match (self, bytes) {
                (Position::PastHead(count), _) => return Position::PastHead(count + bytes.len() as u64),
                (_, []) => return self,
                (Position::InLine, _) => match bytes.iter().position(|byte| *byte == b'\n') {
                    Some(end) => (Position::AtLineStart, &bytes[end + 1..]),
                    None => return self,
                },
                (Position::AtLineStart, [b'\n', rest @ ..]) => (Position::PastHead(0), rest),
                (_, [b'\r' | b'\n', rest @ ..]) => (self, rest),
                _ => (Position::InLine, bytes),
            };
        }
    }
}

impl<S> Heads<S> {
    /// Notes bytes from the client. Returns what hyper is to read in their place, or `None` if they are unchanged.
    fn inspect(&mut self, read: &[u8]) -> Option<Vec<u8>> {
        if self.usage.read() {
            self.usage.body_arrived(if let Position::PastHead(count) = self.position { count } else { 0 });
            self.head.clear();
            (self.line, self.long_line, self.position) = Default::default();
        }
        self.position = self.position.after(read);
        if self.names.as_mut().is_some_and(|names| names.exceed_limit(read)) {
            self.has_too_many_names = true;
            return Some(Vec::new());
        }
        if !self.usage.in_head() {
            self.head = Vec::new();
            return None;
        }
        let room = KEPT.saturating_sub(self.head.len());
        self.head.extend_from_slice(&read[..read.len().min(room)]);
        // The remainder of a body must keep its announced length.
        if !self.usage.is_certainly_head() {
            return None;
        }
        let escaped = self.line.escaped(read);
        self.long_line.moved(escaped.as_deref().unwrap_or(read)).or(escaped)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for Heads<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        while self.rest.is_empty() {
            if self.has_too_many_names {
                if self.usage.in_head() {
                    ready!(self.poll_refusal(cx, b"HTTP/1.1 431"))?;
                    ready!(Pin::new(&mut self.stream).poll_shutdown(cx))?;
                }
                return Poll::Ready(Err(io::Error::other("too many header names")));
            }
            if buf.remaining() <= MAX_READ {
                ready!(Pin::new(&mut self.stream).poll_read(cx, buf))?;
            } else {
                let mut part = ReadBuf::new(buf.initialize_unfilled_to(MAX_READ));
                ready!(Pin::new(&mut self.stream).poll_read(cx, &mut part))?;
                let length = part.filled().len();
                buf.advance(length);
            }
            let read = Some(&buf.filled()[before..]).filter(|read| !read.is_empty());
            let Some(replacement) = read.and_then(|read| self.inspect(read)) else { return Poll::Ready(Ok(())) };
            buf.set_filled(before);
            self.rest = replacement;
        }
        let fits = self.rest.len().min(buf.remaining());
        buf.put_slice(&self.rest[..fits]);
        self.rest = self.rest.split_off(fits);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> Heads<S> {
    /// Discards hyper's own response and sends the replacement.
    fn poll_refusal(&mut self, cx: &mut Context<'_>, bare: &[u8]) -> Poll<io::Result<usize>> {
        let head = &self.head;
        let (text, sent) = self.refusal.get_or_insert_with(|| (refusal(bare, head), 0));
        while *sent < text.len() {
            *sent += ready!(Pin::new(&mut self.stream).poll_write(cx, &text[*sent..]))?;
        }
        Poll::Ready(Ok(bare.len()))
    }

    fn is_bare(&self, buf: &[u8]) -> bool {
        buf.starts_with(b"HTTP/1.1 4") && self.usage.in_head()
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Heads<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        if self.is_bare(buf) {
            return self.poll_refusal(cx, buf);
        }
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if let Some(first) = bufs.iter().find(|buf| !buf.is_empty())
            && self.is_bare(first)
        {
            return self.poll_refusal(cx, first);
        }
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

/// Builds Go's response to replace hyper's bare one.
fn refusal(bare: &[u8], head: &[u8]) -> Vec<u8> {
    let (status, body) = match bare.get(9..12) {
        Some(b"431") => ("431 Request Header Fields Too Large", "431 Request Header Fields Too Large"),
        Some(b"414") => ("414 URI Too Long", "414 URI Too Long"),
        _ if has_strange_coding(head) => ("501 Not Implemented", "Unsupported transfer encoding"),
        _ if is_another_version(head) => {
            let status = "505 HTTP Version Not Supported: unsupported protocol version";
            (status, status)
        }
        _ => ("400 Bad Request", "400 Bad Request"),
    };
    format!("HTTP/1.1 {status}\r\nContent-Type: text/plain; charset=utf-8\r\nConnection: close\r\n\r\n{body}")
        .into_bytes()
}

/// Returns whether a header specifies a transfer encoding other than chunked.
fn has_strange_coding(head: &[u8]) -> bool {
    let codings = head.split(|b| *b == b'\n').filter_map(|line| {
        let (name, value) = line.split_at(line.iter().position(|b| *b == b':')?);
        name.eq_ignore_ascii_case(b"transfer-encoding").then(|| value[1..].trim_ascii())
    });
    codings.enumerate().any(|(i, coding)| i > 0 || !coding.eq_ignore_ascii_case(b"chunked"))
}

/// Returns whether the request line has an unsupported HTTP version.
fn is_another_version(head: &[u8]) -> bool {
    let line = head.split(|b| *b == b'\n').next().unwrap_or_default().trim_ascii_end();
    let version = line.rsplit(|b| *b == b' ').next().unwrap_or_default();
    matches!(version.strip_prefix(b"HTTP/"), Some([major, b'.', minor])
        if major.is_ascii_digit() && minor.is_ascii_digit() && *major != b'1')
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    #[tokio::test]
    async fn a_target_is_escaped_where_it_cannot_be_the_rest_of_a_body() {
        let (mut client, server) = tokio::io::duplex(64);
        let usage = Activity::new(false, Duration::from_secs(1));
        let mut heads = Heads::new(server, usage.clone());
        let mut read = [0; 32];
        client.write_all(b"GET /<<\n").await.expect("room");
        // Read into a buffer that is too small.
        let first = heads.read(&mut read[..8]).await.expect("bytes");
        let rest = heads.read(&mut read[first..]).await.expect("bytes");
        assert_eq!(&read[..first + rest], b"GET /%3C%3C\n");
        drop(usage.begin());
        client.write_all(b"GET /<\n").await.expect("room");
        let next = heads.read(&mut read).await.expect("bytes");
        assert_eq!(&read[..next], b"GET /%3C\n");
        usage.brings_body(None);
        drop(usage.begin());
        client.write_all(b"GET /<\n").await.expect("room");
        let last = heads.read(&mut read).await.expect("bytes");
        assert_eq!(&read[..last], b"GET /<\n");
    }

    #[tokio::test]
    async fn a_head_follows_only_a_body_that_has_arrived() {
        for (body, expect) in [("ab", "GET /%3C\n"), ("a", "GET /<\n"), ("abc", "GET /<\n")] {
            let (mut client, server) = tokio::io::duplex(64);
            let usage = Activity::new(false, Duration::from_secs(1));
            let (mut heads, mut read) = (Heads::new(server, usage.clone()), [0; 64]);
            let request = format!("PUT / HTTP/1.1\r\nA: b\r\n\r\n{body}");
            client.write_all(request.as_bytes()).await.expect("room");
            heads.read_exact(&mut read[..request.len()]).await.expect("bytes");
            usage.brings_body(Some(2));
            drop(usage.begin());
            client.write_all(b"GET /<\n").await.expect("room");
            let next = heads.read(&mut read).await.expect("bytes");
            assert_eq!(&read[..next], expect.as_bytes(), "{body}");
        }
    }

    #[test]
    fn refusals_are_those_of_gos_server() {
        let bare = b"HTTP/1.1 400 Bad Request\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";
        let check = |bare: &[u8], head: &str, first: &str, body: &str| {
            let text = String::from_utf8(refusal(bare, head.as_bytes())).expect("text");
            let wanted = format!(
                "HTTP/1.1 {first}\r\nContent-Type: text/plain; charset=utf-8\r\nConnection: close\r\n\r\n{body}"
            );
            assert_eq!(text, wanted, "{head}");
        };
        let unsupported = "Unsupported transfer encoding";
        check(bare, "GET / HTTP/1.1\r\nHost: x\r\n: y\r\n\r\n", "400 Bad Request", "400 Bad Request");
        check(bare, "POST / HTTP/1.1\r\ntransfer-encoding: gzip\r\n\r\n", "501 Not Implemented", unsupported);
        check(
            bare,
            "POST / HTTP/1.1\r\nTransfer-Encoding:chunked\r\nTransfer-Encoding: chunked\r\n\r\n",
            "501 Not Implemented",
            unsupported,
        );
        check(
            bare,
            "POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\nContent-Length: x\r\n\r\n",
            "400 Bad Request",
            "400 Bad Request",
        );
        let version = "505 HTTP Version Not Supported: unsupported protocol version";
        check(bare, "GET / HTTP/3.0\r\n\r\n", version, version);
        let large = "431 Request Header Fields Too Large";
        check(b"HTTP/1.1 431 Request Header Fields Too Large\r\n\r\n", "GET", large, large);
    }
}
