//! ComponentStatuses: the health of the other control plane components, probed on request and never stored.

use std::{sync::Arc, time::Duration};

use apimachinery::{
    Value, array,
    meta::{gvk::GroupResource, status::Status},
    object,
};
use async_trait::async_trait;
use futures_util::future::join_all;
use generic_server::{
    endpoint::Endpoint,
    handlers::computed::{Computed, ComputedSource},
};
use outbound::{Call, Fetched, Trust};
use storage::Store;

/// Components that listen on their own local port.
const NEIGHBOURS: [(&str, u16); 2] = [("scheduler", 10259), ("controller-manager", 10257)];
const STORE: &str = "etcd-0";
/// The timeout for probing a component.
const TIMEOUT: Duration = Duration::from_secs(20);
/// The most bytes of a response that are read, and that are reported.
const MAX_RESPONSE: usize = 1 << 20;
const MAX_MESSAGE: usize = 10 << 10;

/// The handler for `componentstatuses`.
pub(crate) struct ComponentStatuses {
    pub(crate) store: Arc<dyn Store>,
}

#[async_trait]
impl ComputedSource for ComponentStatuses {
    async fn all(&self) -> Vec<Value> {
        let names = NEIGHBOURS.iter().map(|(name, _)| *name).chain([STORE]);
        let probes: Vec<_> = names.map(|name| self.component(name)).collect();
        join_all(probes).await.into_iter().flatten().collect()
    }

    async fn one(&self, name: &str) -> Result<Value, Status> {
        let none = || Status::not_found(&GroupResource::new("", "componentstatus"), name);
        self.component(name).await.ok_or_else(none)
    }
}

impl ComponentStatuses {
    /// Builds the endpoint.
    pub(crate) fn endpoint(self) -> Arc<dyn Endpoint> {
        Arc::new(Computed::new(super::component_statuses().build(), self))
    }

    /// Returns a component's status, or `None` for an unknown name.
    async fn component(&self, name: &str) -> Option<Value> {
        let (status, member, text) = match NEIGHBOURS.iter().find(|(known, _)| *known == name) {
            Some((_, port)) => match probe(*port).await {
                Ok(body) => ("True", "message", body),
                Err(why) => ("False", "message", why),
            },
            None if name == STORE => match self.store.health().await {
                Ok(()) => ("True", "message", "ok".to_owned()),
                Err(error) => ("False", "error", error.to_string()),
            },
            None => return None,
        };
        Some(object! {
            "kind" => "ComponentStatus", "apiVersion" => "v1", "metadata" => object! { "name" => name },
            "conditions" => array![object! { "type" => "Healthy", "status" => status, member => text }],
        })
    }
}

/// Requests a local component's `/healthz` on a new connection, and returns the body. As upstream, its certificate is
/// not verified.
async fn probe(port: u16) -> Result<String, String> {
    let client = outbound::client(Trust::Anybody, None, None).map_err(|error| error.to_string())?;
    let (url, call) = (format!("https://127.0.0.1:{port}/healthz"), Call { timeout: TIMEOUT, limit: MAX_RESPONSE });
    let Fetched { status, body, .. } = outbound::get(&client, &url, None, call).await.map_err(|why| why.to_string())?;
    if !(200..300).contains(&status) {
        return Err(format!("HTTP probe failed with statuscode: {status}"));
    }
    Ok(String::from_utf8_lossy(&body[..body.len().min(MAX_MESSAGE)]).into_owned())
}

#[cfg(test)]
mod tests {
    use apimachinery::codec::json;
    use auth::Mode;
    use generic_server::request::{Request, RequestParts};
    use http::{HeaderMap, HeaderValue, Method, header};
    use http_body_util::BodyExt as _;
    use storage::memory::Memory;

    use super::*;

    async fn ask(path: &str, accept: &str) -> Result<Value, Status> {
        let uri: http::Uri = path.parse().expect("a path");
        let headers = HeaderMap::from_iter([(header::ACCEPT, HeaderValue::from_str(accept).expect("a header"))]);
        let request = Request::from(RequestParts::new(Method::GET, uri, headers, Arc::new(Mode::AlwaysAllow)));
        let statuses = ComponentStatuses { store: Memory::new() };
        let response = statuses.endpoint().serve(request).await?;
        let bytes = response.into_body().collect().await.expect("a body").to_bytes();
        Ok(json::decode(&bytes).expect("JSON"))
    }

    const ALL: &str = "/api/v1/componentstatuses";
    const STORE_ONLY: &str = "/api/v1/componentstatuses?fieldSelector=metadata.name=etcd-0";

    #[tokio::test]
    async fn they_are_selected_as_stored_objects_are() {
        let names = |list: Value| -> Vec<String> {
            let items = list.get("items").and_then(Value::as_array).unwrap_or_default().to_vec();
            items.iter().filter_map(|item| item.str_at(&["metadata", "name"]).map(str::to_owned)).collect()
        };
        let all = ask(ALL, "application/json").await.expect("a list");
        assert_eq!(all.str_at(&["kind"]), Some("ComponentStatusList"));
        assert_eq!(names(all), ["scheduler", "controller-manager", "etcd-0"]);
        let one = ask(STORE_ONLY, "application/json").await.expect("a list");
        assert_eq!(
            one.at(&["items"]).and_then(Value::as_array).map(|items| items[0].get("kind").is_none()),
            Some(true),
            "items of built-in lists have no kind"
        );
        assert_eq!(names(one), ["etcd-0"]);
        let labelled = ask(&format!("{ALL}?labelSelector=a"), "application/json").await.expect("a list");
        assert!(names(labelled).is_empty());
        let refused = ask(&format!("{ALL}?fieldSelector=a=b"), "application/json").await.expect_err("no such field");
        assert_eq!(refused.code, 400);
    }

    #[tokio::test]
    async fn they_come_as_tables_and_as_metadata() {
        let table = ask(STORE_ONLY, "application/json;as=Table;v=v1;g=meta.k8s.io").await.expect("a table");
        let cells = table.get("rows").and_then(Value::as_array).and_then(|rows| rows[0].get("cells").cloned());
        assert_eq!(cells, Some(array!["etcd-0", "Healthy", "ok", ""]));
        let form = "application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io";
        let list = ask(STORE_ONLY, form).await.expect("a list");
        let item = object! {
            "kind" => "PartialObjectMetadata", "apiVersion" => "meta.k8s.io/v1",
            "metadata" => object! { "name" => "etcd-0" },
        };
        assert_eq!(list.get("items"), Some(&array![item.clone()]));
        let form = "application/json;as=PartialObjectMetadata;v=v1;g=meta.k8s.io";
        assert_eq!(ask(&format!("{ALL}/etcd-0"), form).await.expect("an object"), item);
        assert_eq!(ask(ALL, form).await.expect_err("a list").code, 406);
    }

    /// Answers one request over TLS with this status line, and returns the port.
    fn component(status: &'static str) -> u16 {
        use std::io::{Read as _, Write as _};
        let own = rcgen::generate_simple_self_signed(["component".to_owned()]).expect("a certificate");
        let key = rustls::pki_types::PrivatePkcs8KeyDer::from(own.signing_key.serialize_der());
        let config = rustls::ServerConfig::builder_with_provider(Arc::new(x509::provider()));
        let config = config.with_safe_default_protocol_versions().expect("versions").with_no_client_auth();
        let config = config.with_single_cert(vec![own.cert.der().clone()], key.into()).expect("a pair");
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        let port = listener.local_addr().expect("bound").port();
        std::thread::spawn(move || {
            let tls = rustls::ServerConnection::new(Arc::new(config)).expect("a session");
            let mut stream = rustls::StreamOwned::new(tls, listener.accept()?.0);
            let mut request = [0; 4096];
            let length = stream.read(&mut request)?;
            assert!(request[..length].starts_with(b"GET /healthz "));
            stream.write_all(format!("HTTP/1.1 {status}\r\nContent-Length: 2\r\n\r\nok").as_bytes())?;
            stream.flush()
        });
        port
    }

    #[tokio::test]
    async fn health_endpoint_decides() {
        assert_eq!(probe(component("200 OK")).await.as_deref(), Ok("ok"));
        let failed = probe(component("500 Internal Server Error")).await;
        assert_eq!(failed, Err("HTTP probe failed with statuscode: 500".to_owned()));
    }
}
