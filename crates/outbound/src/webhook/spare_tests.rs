//! Tests webhooks against a server that takes one connection at a time. The clock is paused.

use std::io;

use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::time::sleep;
use traces::Stream;

use super::*;
use crate::client::tests::acceptor;

const SECOND: Duration = Duration::from_secs(1);

#[tokio::test(start_paused = true)]
async fn spare_blocks_no_webhook_of_serial_server() {
    let worker = Arc::new(tokio::sync::Mutex::new(()));
    let stall = worker.clone().lock_owned().await;
    let dial: Dial = Arc::new(move |_| {
        let (near, stream) = tokio::io::duplex(1 << 16);
        let worker = worker.clone();
        tokio::spawn(async move {
            let _busy = worker.lock().await;
            let Ok(stream) = acceptor().accept(stream).await else { return };
            let service = service_fn(|_| async { io::Result::Ok(Response::new("{}".to_owned())) });
            let mut server = hyper::server::conn::http1::Builder::new();
            let _ = server.keep_alive(false).serve_connection(TokioIo::new(stream), service).await;
        });
        Box::pin(async { Ok(Box::new(near) as Box<dyn Stream>) })
    });
    let [mutating, validating] = ["mutate", "validate"].map(|path| {
        let access = Access {
            bundle: Watched::fixed(Vec::new()),
            insecure: true,
            server_name: None,
            dial: Some(dial.clone()),
            proxy: None,
            allows_http2: false,
            accepts_gzip: false,
        };
        Webhook::with_access(WebhookTarget::Url(format!("https://localhost/{path}").into()), access)
    });
    let call = Call { timeout: SECOND, limit: 100 };
    for _ in 0..3 {
        assert!(validating.call("", call).await.is_err());
    }
    drop(stall);
    for webhook in [&mutating, &validating].repeat(3) {
        sleep(SECOND).await;
        webhook.call("", call).await.expect("an answer");
    }
}
