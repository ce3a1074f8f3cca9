//! Remote commands in containers: translates a client's WebSocket channels to kubelet streams.
//!
//! The client speaks `v5.channel.k8s.io`, and the kubelet speaks SPDY with whichever older protocol it selected.
//! Failures after the WebSocket upgrade are reported on the error channel.

mod channels;
mod command;
mod session;
mod status;

use std::time::Duration;

pub use session::{Kubelet, translate};

use crate::throttle::Rate;

/// The protocol that clients speak.
pub const PROTOCOL: &str = "v5.channel.k8s.io";

/// The protocols that a kubelet may choose from, best first.
pub const KUBELET_PROTOCOLS: [&str; 5] =
    [PROTOCOL, "v4.channel.k8s.io", "v3.channel.k8s.io", "v2.channel.k8s.io", "channel.k8s.io"];

/// The streams of a command and their per-stream rate limit.
#[derive(Clone, Copy, Debug, Default)]
pub struct CommandOptions {
    /// Whether stdin is attached.
    pub stdin: bool,
    /// Whether stdout is attached.
    pub stdout: bool,
    /// Whether stderr is attached. With a terminal, it is merged into stdout.
    pub stderr: bool,
    /// Whether the command has a terminal.
    pub tty: bool,
    /// `--max-connection-bytes-per-sec`.
    pub rate: Option<Rate>,
}

/// Timeout for the client to receive the final message.
const LAST_WORDS: Duration = Duration::from_secs(10);
/// Interval between pings to the kubelet.
const PING: Duration = Duration::from_secs(5);
/// Maximum size of a client frame in bytes (same as upstream's library).
const MAX_FRAME: u64 = 32 << 20;
/// Maximum size of the outcome a kubelet reports, in bytes.
const MAX_ERROR: usize = 1 << 20;

const STDIN: u8 = 0;
const STDOUT: u8 = 1;
const STDERR: u8 = 2;
const ERROR: u8 = 3;
const RESIZE: u8 = 4;
/// The close signal, followed by the channel that the client closes.
const CLOSE: u8 = 255;
