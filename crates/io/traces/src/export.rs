//! Exports spans to a collector in batches. If the collector is unavailable, spans are dropped and nothing else is
//! affected.

use std::{collections::BTreeMap, io, time::Duration};

use hyper_util::rt::TokioIo;
use net::{Dial, Stream, dns, grpc};
use tokio::{
    net::{TcpStream, UnixStream},
    sync::mpsc,
    time::{Instant, timeout},
};
use tokio_util::sync::CancellationToken;
use tonic::{
    codec::CompressionEncoding,
    metadata::MetadataMap,
    transport::{Channel, Endpoint, Uri},
};

use crate::{
    options::{Destination, ExportOptions},
    otlp::{self, Any, ExportRequest, ExportResponse, KeyValue, Resource, ResourceSpans, Scope, ScopeSpans},
    queue::{Ended, Losses},
};

/// gRPC's port for an address without one.
const PORT: u16 = 443;
/// Minimum interval between log messages about a failing collector.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// The schema URL for the resource's attribute names.
const SCHEMA: &str = "https://opentelemetry.io/schemas/1.12.0";

/// An exporter for the spans that a tracer collects.
pub struct Exporter {
    waiting: mpsc::Receiver<Ended>,
    losses: Losses,
    options: ExportOptions,
}

impl Exporter {
    pub(crate) fn new(waiting: mpsc::Receiver<Ended>, losses: Losses, options: ExportOptions) -> Self {
        Exporter { waiting, losses, options }
    }

    /// Takes the next queued span, if any.
    #[cfg(test)]
    pub(crate) fn next(&mut self) -> Option<Ended> {
        self.waiting.try_recv().ok()
    }

    /// Exports spans until canceled, then flushes the rest. `service` and `instance` identify their source.
    #[boxed::future]
    pub async fn run(
        mut self,
        destination: Destination,
        dial: Option<Dial>,
        (service, instance): (&str, &str),
        ended: CancellationToken,
    ) {
        let mut attributes = std::mem::take(&mut self.options.resource);
        attributes.insert("service.name".to_owned(), service.to_owned());
        attributes.insert("service.instance.id".to_owned(), instance.to_owned());
        let attributes = attributes.into_iter().map(|(key, value)| KeyValue::new(&key, Any::Text(value))).collect();
        let resource = Resource { attributes };
        let channel = destination.channel(dial, &self.options);
        let mut supervisor = supervisor::Supervisor::new("trace-export");
        while let Err(panic) = supervisor.run(self.export(&channel, &resource, &ended)).await {
            if ended.run_until_cancelled(tokio::time::sleep(supervisor.failed(&panic))).await.is_none() {
                return;
            }
        }
    }

    async fn export(&mut self, channel: &Channel, resource: &Resource, ended: &CancellationToken) {
        let mut complained: Option<Instant> = None;
        loop {
            let mut spans = Vec::new();
            let is_over = ended.run_until_cancelled(self.gather(&mut spans)).await.is_none_or(|goes_on| !goes_on);
            if is_over {
                while let Ok(span) = self.waiting.try_recv() {
                    spans.push(span);
                }
            }
            while !spans.is_empty() {
                let mut batch: Vec<Ended> = spans.drain(..spans.len().min(self.options.batch)).collect();
                batch.iter_mut().for_each(|ended| self.options.limits.apply(&mut ended.span));
                let count = batch.len();
                if let Err(error) = send(channel, &self.options, resource, batch).await {
                    self.losses.not_taken(count);
                    if complained.is_none_or(|at| at.elapsed() > LOG_INTERVAL) {
                        complained = Some(Instant::now());
                        tracing::error!(
                            error,
                            lost = self.losses.total(),
                            "failed to export traces; check the OTLP collector named in --tracing-config-file"
                        );
                    }
                    if is_over {
                        return self.losses.not_taken(spans.len());
                    }
                }
            }
            if is_over {
                return;
            }
        }
    }

    /// Waits for a batch. Returns false once all span producers are gone.
    async fn gather(&mut self, spans: &mut Vec<Ended>) -> bool {
        let Some(first) = self.waiting.recv().await else { return false };
        spans.push(first);
        let ExportOptions { batch, linger, .. } = self.options;
        let fill =
            async { while spans.len() < batch && self.waiting.recv_many(spans, batch - spans.len()).await > 0 {} };
        let _ = timeout(linger, fill).await;
        true
    }
}

impl Destination {
    fn channel(mut self, dial: Option<Dial>, options: &ExportOptions) -> Channel {
        let mut endpoint = Endpoint::from_static("http://localhost").connect_timeout(options.timeout);
        // A gateway in front of the collector routes by the request's authority.
        if let Destination::Tcp(address) = &mut self
            && let Ok(origin) =
                format!("{}://{address}", if options.uses_tls() { "https" } else { "http" }).parse::<Uri>()
        {
            if origin.port().is_none() {
                *address = format!("{address}:{PORT}");
            }
            endpoint = endpoint.origin(origin);
        }
        // The connector knows the destination and ignores the URI.
        let connector = tower::service_fn(move |_: Uri| {
            let (destination, dial) = (self.clone(), dial.clone());
            async move { destination.connect(dial).await.map(TokioIo::new) }
        });
        endpoint.connect_with_connector_lazy(connector)
    }

    async fn connect(self, dial: Option<Dial>) -> io::Result<Box<dyn Stream>> {
        Ok(match (self, dial) {
            (Destination::Tcp(address), Some(dial)) => return dial(address).await,
            (Destination::Tcp(address), None) => {
                let (host, port) = address.rsplit_once(':').ok_or(io::ErrorKind::InvalidInput)?;
                let addresses =
                    dns::lookup(host.trim_matches(['[', ']']), port.parse().map_err(io::Error::other)?).await?;
                let stream = TcpStream::connect(&*addresses).await?;
                stream.set_nodelay(true)?;
                Box::new(stream)
            }
            (Destination::Unix(path), _) => Box::new(UnixStream::connect(path).await?),
        })
    }
}

/// Groups spans by instrumentation scope.
fn by_scope(spans: Vec<Ended>) -> Vec<ScopeSpans> {
    let mut scopes: BTreeMap<(&str, &str), Vec<otlp::Span>> = BTreeMap::new();
    for Ended { instrument, span } in spans {
        scopes.entry((instrument.name, instrument.version)).or_default().push(span);
    }
    let scopes = scopes.into_iter().map(|((name, version), spans)| ScopeSpans {
        scope: Some(Scope { name: name.to_owned(), version: version.to_owned() }),
        spans,
    });
    scopes.collect()
}

async fn send(
    channel: &Channel,
    options: &ExportOptions,
    resource: &Resource,
    spans: Vec<Ended>,
) -> Result<(), String> {
    let spans =
        ResourceSpans { resource: Some(resource.clone()), scope_spans: by_scope(spans), schema_url: SCHEMA.to_owned() };
    let mut request = tonic::Request::new(ExportRequest { resource_spans: vec![spans] });
    *request.metadata_mut() = MetadataMap::from_headers(options.headers.clone());
    let mut client = tonic::client::Grpc::new(channel.clone());
    if options.gzip {
        // grpc-go compresses its reply like the request. tonic stops decompressing it at 4 MiB.
        client = client.send_compressed(CompressionEncoding::Gzip).accept_compressed(CompressionEncoding::Gzip);
    }
    let sent: Result<ExportResponse, _> = grpc::unary(client, otlp::EXPORT, request, options.timeout).await;
    sent.map(drop).map_err(|status| grpc::rpc_error(&status))
}
