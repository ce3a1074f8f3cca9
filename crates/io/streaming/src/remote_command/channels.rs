//! Decodes client messages into channel data and channel close signals.

use apimachinery::{Value, config};
use bytes::{Bytes, BytesMut};

use super::{CLOSE, RESIZE};
use crate::websocket::Message;

/// A decoded piece of a message.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Input {
    /// Data on a channel.
    Data(u8, Bytes),
    /// The client will send nothing more on a channel.
    Close(u8),
    /// Nothing of interest.
    Nothing,
    /// A protocol violation.
    Violation,
}

/// Demultiplexes messages by their first byte, the channel number.
#[derive(Default)]
pub(super) struct Channels {
    /// The current message's channel, or `None` before its first byte.
    channel: Option<u8>,
    /// The channel that the current message closes.
    closes: Option<u8>,
}

impl Channels {
    /// Decodes the next piece of a message.
    pub(super) fn read(&mut self, mut message: Message) -> Input {
        if message.begins {
            *self = Channels::default();
        }
        if self.channel.is_none() {
            self.channel = message.take_first();
        }
        match self.channel {
            None => Input::Nothing,
            Some(CLOSE) => self.close(message),
            Some(_) if message.bytes.is_empty() => Input::Nothing,
            Some(channel) => Input::Data(channel, message.bytes),
        }
    }

    /// Decodes a close message, in which exactly one more byte names an existing channel.
    fn close(&mut self, mut message: Message) -> Input {
        if self.closes.is_none() {
            self.closes = message.take_first();
        }
        match self.closes {
            _ if !message.bytes.is_empty() => Input::Violation,
            None if !message.ends => Input::Nothing,
            Some(channel) if channel <= RESIZE => {
                if message.ends {
                    Input::Close(channel)
                } else {
                    Input::Nothing
                }
            }
            _ => Input::Violation,
        }
    }
}

/// The size of a terminal, in characters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Size {
    width: u16,
    height: u16,
}

impl Size {
    /// Encodes the size as the JSON that kubelets expect.
    pub(super) fn to_json(self) -> String {
        format!("{{\"Width\":{},\"Height\":{}}}\n", self.width, self.height)
    }

    fn read(document: &[u8]) -> Option<Self> {
        let shape = config::object("remotecommand.TerminalSize", ["Width", "Height"].map(config::int32));
        let (size, _) = config::unmarshal(&shape, document).ok()?;
        let side = |name: &str| u16::try_from(size.get(name).and_then(Value::as_i64).unwrap_or(0)).ok();
        Some(Size { width: side("Width")?, height: side("Height")? })
    }
}

/// Maximum length of an encoded size, in bytes.
const MAX_SIZE: usize = 4096;

/// A decoder for a JSON stream of terminal sizes.
#[derive(Default)]
pub(super) struct Sizes {
    text: BytesMut,
    broken: bool,
}

impl Sizes {
    /// Returns the sizes completed by these bytes. Invalid input stops decoding permanently.
    pub(super) fn read(&mut self, bytes: &[u8]) -> Vec<Size> {
        let mut sizes = Vec::new();
        for byte in bytes {
            if self.broken {
                break;
            }
            if self.text.is_empty() && byte.is_ascii_whitespace() {
                continue;
            }
            self.text.extend_from_slice(&[*byte]);
            // Sizes are flat objects, so the first closing brace ends one.
            if *byte == b'}' {
                let size = Size::read(&self.text);
                self.text.clear();
                sizes.extend(size);
                self.broken = size.is_none();
            }
            self.broken |= self.text.len() > MAX_SIZE || self.text.first().is_some_and(|first| *first != b'{');
        }
        sizes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn piece(begins: bool, ends: bool, bytes: &'static [u8]) -> Message {
        Message { begins, ends, is_text: false, bytes: Bytes::from_static(bytes) }
    }

    #[test]
    fn the_first_byte_is_the_channel() {
        let check = |pieces: Vec<Message>, expect: &[Input]| {
            let mut channels = Channels::default();
            let found: Vec<Input> = pieces.into_iter().map(|piece| channels.read(piece)).collect();
            assert_eq!(found, expect);
        };
        let data = |channel, bytes: &'static [u8]| Input::Data(channel, Bytes::from_static(bytes));
        let whole = |bytes| vec![piece(true, true, bytes)];
        check(whole(b"\x00abc"), &[data(0, b"abc")]);
        check(whole(b"\x00"), &[Input::Nothing]);
        check(whole(b""), &[Input::Nothing]);
        check(whole(b"\x09abc"), &[data(9, b"abc")]);
        check(whole(b"\xff\x00"), &[Input::Close(0)]);
        check(whole(b"\xff\x04"), &[Input::Close(4)]);
        check(whole(b"\xff\x05"), &[Input::Violation]);
        check(whole(b"\xff"), &[Input::Violation]);
        check(whole(b"\xff\x00\x00"), &[Input::Violation]);
        let parts = vec![piece(true, false, b""), piece(false, false, b"\x00a"), piece(false, true, b"\xff\x01")];
        check(parts, &[Input::Nothing, data(0, b"a"), data(0, b"\xff\x01")]);
        let parts = vec![piece(true, false, b"\xff"), piece(false, false, b"\x00"), piece(false, true, b"")];
        check(parts, &[Input::Nothing, Input::Nothing, Input::Close(0)]);
        let next = vec![piece(true, true, b"\xff\x00"), piece(true, true, b"\x00b")];
        check(next, &[Input::Close(0), data(0, b"b")]);
    }

    #[test]
    fn sizes_come_in_whatever_parts() {
        let check = |parts: &[&str], expect: &[(u16, u16)]| {
            let mut sizes = Sizes::default();
            let found: Vec<(u16, u16)> =
                parts.iter().flat_map(|part| sizes.read(part.as_bytes())).map(|s| (s.width, s.height)).collect();
            assert_eq!(found, expect, "{parts:?}");
        };
        check(&[r#"{"Width":80,"Height":24}"#], &[(80, 24)]);
        check(&[r#" {"width":80,"#, "\"HEIGHT\":24}\n{}", r#"{"Width":1}"#], &[(80, 24), (0, 0), (1, 0)]);
        check(&[r#"{"Width":65536,"Height":1}{"Width":1}"#], &[]);
        check(&[r#"{"Width":-1}"#, r#"{"Width":1}"#], &[]);
        check(&["[1]", r#"{"Width":1}"#], &[]);
        check(&[&format!("{{\"x\":\"{}", "x".repeat(MAX_SIZE)), "\"}", "{}"], &[]);
        assert_eq!(Size { width: 80, height: 24 }.to_json(), "{\"Width\":80,\"Height\":24}\n");
    }
}
