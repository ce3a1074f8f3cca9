//! Runs a client's WebSocket session.

use std::error::Error;

use apimachinery::go_text::quote;
use bytes::Bytes;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    sync::mpsc,
    time::{sleep, timeout},
};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use super::{
    CommandOptions, ERROR, LAST_WORDS, MAX_FRAME, RESIZE, STDERR, STDIN, STDOUT,
    channels::{Channels, Input, Sizes},
    command::{Inputs, run, version_of},
    status::Outcome,
};
use crate::{
    spdy::Connection,
    websocket::{Frame, IDLE, Idle, NORMAL, WebSocketReader, WebSocketSink, close, sink},
};

/// A kubelet connection that has been upgraded to SPDY.
pub struct Kubelet<T> {
    /// The connection.
    pub io: T,
    /// The protocol the kubelet selected (`X-Stream-Protocol-Version`).
    pub protocol: String,
}

/// Translates traffic on `client`, an established WebSocket, until the command ends. `kubelet` yields the connection
/// that runs the command, or an error that is reported to the client. Returns the HTTP status code for metrics.
pub async fn translate<C, K, F, E>(client: C, options: CommandOptions, kubelet: F) -> u16
where
    C: AsyncRead + AsyncWrite + Send + 'static,
    K: AsyncRead + AsyncWrite + Send + 'static,
    F: Future<Output = Result<Kubelet<K>, E>>,
    E: Error + Send + 'static,
{
    let (mut read_half, write_half) = tokio::io::split(client);
    let (idle, gone) = (Idle::default(), CancellationToken::new());
    let (sink, writer) = sink(write_half, idle.clone(), gone.clone());
    let writer = AbortOnDropHandle::new(tokio::spawn(writer));
    let reader = WebSocketReader::new(&mut read_half, sink.clone(), idle.clone(), MAX_FRAME);
    let (stdin, typed) = mpsc::channel(1);
    let (sizes, resized) = mpsc::channel(1);
    let outcome = command(options, kubelet, Inputs { stdin: typed, sizes: resized }, &sink, &gone);
    let listening = async {
        listen(reader, options, stdin, sizes, &gone).await;
        // This also ends the other direction. Give up if the client does not read the close frame in time.
        let _ = timeout(LAST_WORDS, sink.close(NORMAL)).await;
        let _ = timeout(LAST_WORDS, gone.cancelled()).await;
        gone.cancel();
        std::future::pending::<!>().await
    };
    let watching = async {
        idle.lasted(IDLE).await;
        gone.cancel();
        std::future::pending::<!>().await
    };
    let outcome = tokio::select! {
        outcome = outcome => outcome,
        never = listening => match never {},
        never = watching => match never {},
    };
    close(Some(Frame::Channel(ERROR, outcome.to_json().into())), sink, writer, read_half).await;
    outcome.code()
}

/// Timeout for a kubelet's response once no client is waiting for it.
const NOBODY_WAITS: std::time::Duration = std::time::Duration::from_secs(30);

async fn command<K, F, E>(
    options: CommandOptions,
    kubelet: F,
    inputs: Inputs,
    sink: &WebSocketSink,
    gone: &CancellationToken,
) -> Outcome
where
    K: AsyncRead + AsyncWrite + Send + 'static,
    F: Future<Output = Result<Kubelet<K>, E>>,
    E: Error + Send + 'static,
{
    // An empty message tells the client that it is connected.
    let first = match options {
        CommandOptions { stdout: true, .. } => STDOUT,
        CommandOptions { stderr: true, .. } => STDERR,
        _ => ERROR,
    };
    let _ = sink.send(Frame::Channel(first, Bytes::new())).await;
    let in_vain = async {
        gone.cancelled().await;
        sleep(NOBODY_WAITS).await;
    };
    let kubelet = tokio::select! {
        kubelet = kubelet => kubelet,
        () = in_vain => return Outcome::Failed("the client is gone".to_owned()),
    };
    let kubelet = match kubelet {
        Ok(kubelet) => kubelet,
        Err(why) => return Outcome::Failed(why.to_string()),
    };
    let Some(version) = version_of(&kubelet.protocol) else {
        return Outcome::Failed(format!("unable to upgrade connection: unknown protocol {}", quote(&kubelet.protocol)));
    };
    let connection = Connection::client(kubelet.io);
    run(&connection, version, options, inputs, sink).await
}

/// Forwards the client's input until it closes the WebSocket or violates the protocol.
async fn listen<R: AsyncRead + Unpin>(
    mut reader: WebSocketReader<R>,
    options: CommandOptions,
    stdin: mpsc::Sender<Bytes>,
    sizes: mpsc::Sender<super::channels::Size>,
    gone: &CancellationToken,
) {
    let mut stdin = options.stdin.then_some(stdin);
    let mut sizes = options.tty.then_some(sizes);
    let (mut channels, mut sizes_read) = (Channels::default(), Sizes::default());
    let listening = async {
        while let Some(message) = reader.next().await {
            match channels.read(message) {
                Input::Data(STDIN, bytes) => {
                    if let Some(stdin) = &stdin {
                        // Input is dropped if the command has stopped reading.
                        let _ = stdin.send(bytes).await;
                    }
                }
                Input::Data(RESIZE, bytes) => {
                    for size in sizes_read.read(&bytes) {
                        if let Some(sizes) = &sizes {
                            let _ = sizes.send(size).await;
                        }
                    }
                }
                Input::Close(STDIN) => stdin = None,
                Input::Close(RESIZE) => sizes = None,
                // Ignore channels that the client only reads or that do not exist.
                Input::Data(..) | Input::Close(_) | Input::Nothing => {}
                Input::Violation => return,
            }
        }
    };
    gone.run_until_cancelled(listening).await;
}

#[cfg(test)]
mod tests;
