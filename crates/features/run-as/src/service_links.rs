//! The variables that a kubelet gives a container for the API server, and for the Services of its namespace.

use std::collections::BTreeMap;

use apimachinery::{
    Value,
    fields::{items, text},
};

use crate::{api::Api, output::note};

/// The name of the API server's Service.
const API: &str = "kubernetes";

/// Returns the variables for a pod. The API server has the address at which this program reaches it.
pub(crate) async fn variables(api: &Api, pod: &Value) -> BTreeMap<String, String> {
    let mut all = BTreeMap::new();
    if pod.at(&["spec", "enableServiceLinks"]) != Some(&Value::Bool(false)) {
        // Few programs read these, and a developer may not be allowed to list Services.
        let services = api.get(&api.collection("api/v1", "services")).await.unwrap_or_else(|error| {
            note(&format!("Warning: the program gets no variables for the namespace's Services: {error:#}"));
            Value::Null
        });
        for service in items(&services, &["items"]).iter().filter(|it| text(it, &["metadata", "name"]) != API) {
            let ports: Vec<_> = items(service, &["spec", "ports"]).iter().filter_map(Port::of).collect();
            add(&mut all, text(service, &["metadata", "name"]), text(service, &["spec", "clusterIP"]), &ports);
        }
    }
    // No Service's address leads anywhere here, so the developer may have a better value.
    for (name, value) in &mut all {
        if let Ok(own) = std::env::var(name) {
            *value = own;
        }
    }
    let (host, number) = api.address();
    add(&mut all, API, host, &[Port { name: "https", protocol: "TCP", number: number.into() }]);
    all
}

struct Port<'a> {
    name: &'a str,
    protocol: &'a str,
    number: i64,
}

impl<'a> Port<'a> {
    fn of(port: &'a Value) -> Option<Self> {
        let number = port.get("port")?.as_i64()?;
        Some(Port { name: text(port, &["name"]), protocol: text(port, &["protocol"]), number })
    }
}

/// Adds a Service's variables, unless it has no address.
fn add(all: &mut BTreeMap<String, String>, service: &str, host: &str, ports: &[Port<'_>]) {
    let Some(first) = ports.first().filter(|_| !matches!(host, "" | "None")) else { return };
    let mut set = |name: &str, value: String| {
        all.insert(format!("{service}_{name}").replace('-', "_").to_uppercase(), value);
    };
    let authority = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
    let url = |port: &Port<'_>| format!("{}://{authority}:{}", port.protocol.to_lowercase(), port.number);
    set("SERVICE_HOST", host.to_owned());
    set("SERVICE_PORT", first.number.to_string());
    set("PORT", url(first));
    for port in ports {
        if !port.name.is_empty() {
            set(&format!("SERVICE_PORT_{}", port.name), port.number.to_string());
        }
        let link = format!("PORT_{}_{}", port.number, port.protocol);
        set(&link, url(port));
        set(&format!("{link}_PROTO"), port.protocol.to_lowercase());
        set(&format!("{link}_PORT"), port.number.to_string());
        set(&format!("{link}_ADDR"), host.to_owned());
    }
}
