//! Spans for requests to etcd, and propagation of their trace context.

use std::{
    future::Future,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::Bytes;
use http::{HeaderMap, Request, Response};
use http_body::{Frame, SizeHint};
use tonic::body::Body;
use tower::{BoxError, Service, util::BoxCloneSyncService};
use traces::{Instrument, Span};

use super::address::Place;

/// Upstream's instrumentation scope for etcd request spans.
static GRPC: Instrument = Instrument {
    name: "go.opentelemetry.io/contrib/instrumentation/google.golang.org/grpc/otelgrpc",
    version: "0.65.0",
};

type Answering<T> = Pin<Box<dyn Future<Output = Result<T, BoxError>> + Send>>;
type Inner = BoxCloneSyncService<Request<Body>, Response<Body>, BoxError>;

/// A service that records each request as a span of its trace.
#[derive(Clone)]
pub(super) struct Traced {
    pub(super) service: Inner,
    pub(super) server: Arc<Place>,
}

impl Service<Request<Body>> for Traced {
    type Response = Response<Body>;
    type Error = BoxError;
    type Future = Answering<Response<Body>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.service.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let span = self.span(&request);
        {
            let _entered = span.enter();
            traces::inject(request.headers_mut());
        }
        let answering = self.service.call(request);
        if !span.is_kept() {
            return answering;
        }
        Box::pin(async move {
            match answering.await {
                Ok(response) => Ok(response.map(|body| Body::new(Answer { body, span, received: 0 }))),
                Err(error) => {
                    span.failed(&error.to_string());
                    Err(error)
                }
            }
        })
    }
}

impl Traced {
    fn span(&self, request: &Request<Body>) -> Span {
        let method = request.uri().path().trim_start_matches('/');
        let span = GRPC.call(method.to_owned(), |a| {
            a.text("rpc.method", method);
            a.text("rpc.system.name", "grpc");
            if let Place::Tcp(host, port) = &*self.server {
                a.text("server.address", host.as_str());
                a.int("server.port", *port);
            }
        });
        span.event("message", |a| {
            a.text("rpc.message.type", "SENT");
            a.int("rpc.message.id", 1);
        });
        span
    }
}

/// The size of the gRPC message prefix: a compression flag and a length.
const PREFIX: u64 = 5;

/// A response body that ends the span when it completes.
struct Answer {
    body: Body,
    span: Span,
    /// The number of messages received, inferred from frames.
    received: u64,
}

impl Answer {
    fn note(&mut self, frame: &Frame<Bytes>) {
        if let Some(data) = frame.data_ref() {
            self.received += 1;
            let (id, size) = (self.received, (data.len() as u64).saturating_sub(PREFIX));
            self.span.event("message", |a| {
                a.text("rpc.message.type", "RECEIVED");
                a.int("rpc.message.id", id);
                a.int("rpc.message.uncompressed_size", size);
            });
        }
        if let Some(trailers) = frame.trailers_ref() {
            let (code, message) = status(trailers);
            self.span.describe(|a| a.text("rpc.response.status_code", code));
            if code != "OK" {
                self.span.failed(message);
            }
        }
    }
}

impl http_body::Body for Answer {
    type Data = Bytes;
    type Error = tonic::Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, tonic::Status>>> {
        let polled = Pin::new(&mut self.body).poll_frame(cx);
        if let Poll::Ready(Some(Ok(frame))) = &polled {
            self.note(frame);
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// Returns a response's status code, by its Go name, and its message.
fn status(trailers: &HeaderMap) -> (&'static str, &str) {
    const NAMES: [&str; 17] = [
        "OK",
        "Canceled",
        "Unknown",
        "InvalidArgument",
        "DeadlineExceeded",
        "NotFound",
        "AlreadyExists",
        "PermissionDenied",
        "ResourceExhausted",
        "FailedPrecondition",
        "Aborted",
        "OutOfRange",
        "Unimplemented",
        "Internal",
        "Unavailable",
        "DataLoss",
        "Unauthenticated",
    ];
    let text = |name: &str| trailers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let code = text("grpc-status").parse().ok().and_then(|code: usize| NAMES.get(code));
    (code.unwrap_or(&"Unknown"), text("grpc-message"))
}
