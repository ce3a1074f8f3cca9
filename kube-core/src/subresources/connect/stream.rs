//! `pods/exec`, `pods/attach`, and `pods/portforward`: streaming connections between a client and a kubelet.

use std::sync::Arc;

use apimachinery::{
    meta::{
        GroupResource,
        status::{Quotes, Status},
    },
    request::{Query, RequestInfo, Verb},
};
use async_trait::async_trait;
use generic_server::{
    audit::Party,
    endpoint::Endpoint,
    proxy::{ForwardError, forward_at, headers_of, refuse_dry_run, wants_upgrade},
    request::Request,
    response::Response,
};
use http::{HeaderMap, Uri};
use streaming::{
    remote_command, tunnel,
    websocket::{asked_protocols, is_websocket},
};

use super::{
    Outlets, Websockets, admit, container, kubelet::Kubelet, local_forward, local_ports::has_local_ports,
    metrics::StreamMetrics, simulated, target::with_query, warned, websocket,
};

/// The kind of stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Streamed {
    /// A command in a container.
    Exec,
    /// A container's own process.
    Attach,
    /// Ports of the pod.
    PortForward,
}

/// Serves streams.
pub(super) struct Stream {
    pub(super) what: Streamed,
    pub(super) outlets: Arc<Outlets>,
    /// Whether the AuthorizePodWebsocketUpgradeCreatePermission gate is enabled.
    pub(super) needs_create: bool,
    pub(super) websockets: Websockets,
    pub(super) metrics: StreamMetrics,
}

#[async_trait]
impl Endpoint for Stream {
    async fn serve(&self, mut request: Request) -> Result<Response, Status> {
        refuse_dry_run(&request)?;
        let mut warnings = Vec::new();
        let answer = self.connect(&mut request, &mut warnings).await;
        warned(answer, &request, &warnings)
    }
}

impl Stream {
    async fn connect(&self, request: &mut Request, warnings: &mut Vec<String>) -> Result<Response, Status> {
        let outlets = &self.outlets;
        if let Some(mutated) = admit(&outlets.pods, request, self.options_kind(), warnings).await? {
            request.query = super::options::query(&mutated);
        }
        if self.needs_create {
            may_create(request).await?;
        }
        let (namespace, name) = (request.info.namespace.clone(), request.info.name.clone());
        let pod = outlets.pods.get_value(&namespace, &name).await?;
        let path = match self.what {
            Streamed::PortForward => format!("/portForward/{namespace}/{name}"),
            what => {
                let container = container::chosen(&pod, request.query.get("container").unwrap_or_default())?;
                let verb = if what == Streamed::Exec { "exec" } else { "attach" };
                format!("/{verb}/{namespace}/{name}/{container}")
            }
        };
        let node = pod.str_at(&["spec", "nodeName"]).unwrap_or_default();
        if node.is_empty() {
            return Err(Status::bad_request(format!("pod {name} does not have a host assigned")));
        }
        if self.what == Streamed::PortForward && has_local_ports(&pod) && simulated::has_simulated_containers(&pod) {
            return local_forward::serve(request, outlets.pods.lister(), pod, outlets.rate);
        }
        simulated::refuse_pod(&outlets.kubelets.nodes, &pod).await?;
        let kubelet = outlets.kubelets.find(node, &outlets.pods.group_resource()).await?;
        let path = with_query(&path, parameters(self.what, &request.query));
        let url = format!("https://{}{path}", kubelet.authority());
        let target = generic_server::proxy::target_of(request, &url)?;
        request.audit.blame(Party::Kubelet);
        if self.speaks_websocket(&kubelet) && self.is_asked_for(&request.headers) {
            return self.websocket(request, target).await;
        }
        if !wants_upgrade(&request.headers) {
            return Err(Status::bad_request("Upgrade request required"));
        }
        let headers = headers_of(request);
        let client = outlets.kubelets.client.current();
        let forwarded = forward_at(&client, request, target, headers, outlets.rate);
        forwarded.await.map_err(failed)
    }

    /// Returns whether this server, rather than the kubelet, handles WebSocket.
    fn speaks_websocket(&self, kubelet: &Kubelet) -> bool {
        let speaks =
            if self.what == Streamed::PortForward { self.websockets.tunnels } else { self.websockets.translates };
        let by_kubelet = self.websockets.extends && kubelet.has_websockets;
        if speaks {
            self.metrics.routed(self.what, by_kubelet);
        }
        speaks && !by_kubelet
    }

    /// Returns whether the client requests a protocol that this server implements. Others are left to the kubelet.
    fn is_asked_for(&self, headers: &HeaderMap) -> bool {
        let is_ours = |protocol: &str| match self.what {
            Streamed::PortForward => tunnel::carried(protocol).is_some(),
            _ => protocol == remote_command::PROTOCOL,
        };
        is_websocket(headers) && asked_protocols(headers).any(is_ours)
    }

    async fn websocket(&self, request: &mut Request, target: Uri) -> Result<Response, Status> {
        let (client, rate) = (&self.outlets.kubelets.client.current(), self.outlets.rate);
        if self.what == Streamed::PortForward {
            return websocket::ports(request, client, target, rate, &self.metrics).await.map_err(failed);
        }
        let flag = |name| request.query.flag(name);
        let options = remote_command::CommandOptions {
            stdin: flag("stdin"),
            stdout: flag("stdout"),
            stderr: flag("stderr"),
            tty: flag("tty"),
            rate,
        };
        websocket::command(request, client, target, options, &self.metrics)
    }

    fn options_kind(&self) -> &'static str {
        match self.what {
            Streamed::Exec => "PodExecOptions",
            Streamed::Attach => "PodAttachOptions",
            Streamed::PortForward => "PodPortForwardOptions",
        }
    }
}

/// Converts a forwarding error to a status for the client.
fn failed(why: ForwardError) -> Status {
    match why {
        ForwardError::Unreachable(why) => {
            Status::unknown_error(format!("error dialing backend: {why}")).quoting(Quotes::Names)
        }
        ForwardError::Protocol(why) | ForwardError::Broken(why) => Status::unknown_error(why),
    }
}

/// Requires the same permission for GET upgrades (WebSockets) as for POST upgrades, so read access cannot run commands.
async fn may_create(request: &Request) -> Result<(), Status> {
    if request.info.verb == Verb::Create {
        return Ok(());
    }
    let info = RequestInfo { verb: Verb::Create, ..request.info.clone() };
    let decision = auth::decide(&*request.authorizer, &info, &request.user).await?;
    match &decision.error {
        _ if decision.is_allowed() => Ok(()),
        Some(error) => Err(Status::internal_error(error)),
        None => {
            let resource = GroupResource::new(info.group.clone(), info.resource.clone());
            Err(Status::forbidden(&resource, &info.name, decision.reason))
        }
    }
}

/// Builds the query for the kubelet, which uses different stream names.
fn parameters(what: Streamed, asked: &Query) -> Vec<(&'static str, String)> {
    if what == Streamed::PortForward {
        let ports: Vec<&str> = asked.all("ports").collect();
        return if ports.is_empty() { Vec::new() } else { vec![("port", ports.join(","))] };
    }
    let streams = [("stdin", "input"), ("stdout", "output"), ("stderr", "error"), ("tty", "tty")];
    let streams = streams.into_iter().filter(|(flag, _)| asked.flag(flag)).map(|(_, name)| (name, "1".to_owned()));
    let commands = asked.all("command").filter(|_| what == Streamed::Exec).map(|part| ("command", part.to_owned()));
    commands.chain(streams).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kubelet_hears_which_streams_there_are() {
        let check = |what, asked: &str, expect: &str| {
            assert_eq!(with_query("", parameters(what, &Query::parse(asked))), expect);
        };
        check(
            Streamed::Exec,
            "command=ls&command=-l+x&stdin=true&stdout=true&stderr=false&container=c",
            "?command=ls&command=-l+x&input=1&output=1",
        );
        check(Streamed::Attach, "stdout=1&tty=true&command=x", "?output=1&tty=1");
        check(Streamed::PortForward, "ports=80&ports=81", "?port=80%2C81");
        check(Streamed::PortForward, "", "");
    }
}
