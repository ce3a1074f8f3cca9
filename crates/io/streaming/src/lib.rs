//! The multiplexed streaming protocols used by kubelets and their clients.
//!
//! `spdy` implements both ends of SPDY/3.1, and `websocket` the server end of WebSockets. `remote_command` translates a
//! WebSocket carrying a command's channels (`v5.channel.k8s.io`) into the SPDY streams kubelets support. `tunnel`
//! carries SPDY itself over a WebSocket, and `reader` streams a reader's output to one. `throttle` limits the byte
//! rate. The crate knows nothing of HTTP clients or pods: callers supply the connections.
//!
//! Memory use is bounded by constants, whatever the peer sends: messages and frames are forwarded in pieces of at most
//! a few times [`PIECE`] bytes, queues are short, and a slow receiver applies backpressure to the sender.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), streaming::spdy::SpdyError> {
//! use streaming::spdy::{Connection, Headers};
//!
//! let (here, there) = tokio::io::duplex(1024);
//! let client = Connection::client(here);
//! let (_server, mut opened) = Connection::server(there);
//! let accepted = async {
//!     let stream = opened.next().await.expect("a stream");
//!     stream.accept().await.map(|()| stream)
//! };
//! let (own, other) = tokio::join!(client.open(Headers::of([("streamtype", "data")])), accepted);
//! let ((_, sending), (mut receiving, _)) = (own?.split(), other?.split());
//! sending.write("hello".into()).await?;
//! assert_eq!(receiving.next().await.as_deref(), Some(&b"hello"[..]));
//! # Ok(())
//! # }
//! ```

mod linger;
pub mod reader;
pub mod remote_command;
pub mod spdy;
pub mod throttle;
pub mod tunnel;
pub mod websocket;

/// The number of bytes read, forwarded, or sent at a time.
pub const PIECE: usize = 16 * 1024;
