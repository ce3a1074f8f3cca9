//! Server-side WebSockets (RFC 6455), without extensions. Libraries hold a whole message in memory; this streams it in
//! pieces.

mod close;
mod handshake;
mod idle;
mod reader;
mod sink;

pub(crate) use close::{IDLE, close};
pub use handshake::{Handshake, Refusal, asked_protocols, is_websocket};
pub use idle::Idle;
pub use reader::{Message, WebSocketReader};
pub use sink::{Frame, Gone, WebSocketSink, sink};

/// Frame opcodes.
const CONTINUATION: u8 = 0;
const TEXT: u8 = 1;
const BINARY: u8 = 2;
const CLOSE: u8 = 8;
const PING: u8 = 9;
const PONG: u8 = 10;

/// The close code for normal completion.
pub const NORMAL: u16 = 1000;
/// The close code for a protocol violation by the client.
pub(crate) const PROTOCOL_ERROR: u16 = 1002;
