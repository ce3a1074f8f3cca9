//! The networking that clients and servers share.

pub mod dns;
pub mod grpc;
pub mod http2;

use std::{future::Future, io, pin::Pin, sync::Arc};

use tokio::io::{AsyncRead, AsyncWrite};

/// A connection.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

type Dialed = Pin<Box<dyn Future<Output = io::Result<Box<dyn Stream>>> + Send>>;

/// A custom dialer that connects to `host:port`.
pub type Dial = Arc<dyn Fn(String) -> Dialed + Send + Sync>;
