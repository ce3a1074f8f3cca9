//! The kubelet's side of a command that echoes its input.

use anyhow::{Context as _, Result};
use http::{Request, Response, StatusCode, header};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use streaming::spdy::{self, Connection};

pub(crate) const VERSION: (&str, &str) = ("x-stream-protocol-version", "v4.channel.k8s.io");

/// Accepts the server's upgrade, as a kubelet.
pub(super) fn accept<B>(request: Request<Incoming>, empty: B) -> http::Result<Response<B>> {
    // The client notices a failure.
    tokio::spawn(echo(request));
    Response::builder()
        .status(StatusCode::SWITCHING_PROTOCOLS)
        .header(header::CONNECTION, "Upgrade")
        .header(header::UPGRADE, spdy::PROTOCOL)
        .header(VERSION.0, VERSION.1)
        .body(empty)
}

async fn echo(request: Request<Incoming>) -> Result<()> {
    let (_connection, mut opened) = Connection::server(TokioIo::new(hyper::upgrade::on(request).await?));
    let mut next = async |kind: &str| loop {
        let stream = opened.next().await.context("a stream is missing")?;
        stream.accept().await?;
        if stream.headers.get("streamtype") == Some(kind) {
            return anyhow::Ok(stream.split());
        }
    };
    let (mut input, _) = next("stdin").await?;
    let (_, output) = next("stdout").await?;
    while let Some(piece) = input.next().await {
        output.write(piece).await?;
    }
    Ok(())
}
