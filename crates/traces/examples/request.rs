//! Starts a request span and a child span, and prints what an outgoing call would propagate.

use std::{pin::pin, time::SystemTime};

use http::HeaderMap;
use traces::{Losses, Parent, Tracer};

#[tokio::main(flavor = "current_thread")]
async fn main() {
    // A million per million: every trace is sampled.
    let (tracer, _exporter) = Tracer::new(1_000_000, Losses::default());
    let request =
        tracer.request(Parent::None, ("GET", "3f0d6ad5"), SystemTime::now(), |a| a.text("url.path", "/api/v1/pods"));
    let work = pin!(async {
        let _list = traces::span("List", |a| a.int("limit", 500)).enter();
        let mut headers = HeaderMap::new();
        traces::inject(&mut headers);
        headers
    });
    let headers = request.within(work).await;
    println!("{:?}", headers.get("traceparent"));
}
