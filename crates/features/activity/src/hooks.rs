//! The front of the server chain, where the log sees requests and their answers.

use std::sync::Arc;

use admission::RestMapper;
use apimachinery::{
    meta::Status,
    request::{RequestInfo, Verb},
};
use auth::Authorizer;
use generic_server::{
    async_trait,
    endpoint::{Endpoint, VersionEndpoints},
    request::Request,
    response::{Response, sent_status},
    server::{Builder, GenericServer, ServerScope},
    transport::Peer,
};
use registry::Listers;

use crate::{
    grants::Need,
    implied::{Cluster, is_streamed_list, second_verb},
    log::{ActivityLog, Client, ROUTINE_GROUPS},
    names::object_name,
    questions::OwnerQuestions,
};

/// The user agent of `run-as`, which does a kubelet's work under the test's name.
const KUBELET_AGENT: &str = "kube-apiserver-run-as";

impl ActivityLog {
    /// Returns a server that records the requests which it passes to `delegate`, and serves `/debug/activity`.
    pub fn in_front_of(
        self: &Arc<Self>,
        delegate: Arc<GenericServer>,
        listers: &Listers,
        kinds: RestMapper,
    ) -> Builder {
        let questions: Arc<dyn Authorizer> = Arc::new(OwnerQuestions(self.clone()));
        let cluster = Arc::new(Cluster::new(listers, kinds, &questions));
        self.attach(&cluster);
        let observer = Arc::new(Observer { log: self.clone(), delegate: delegate.clone(), cluster });
        let front = Builder::new("activity", ServerScope::Resources).versions(Arc::new(Claims(observer)));
        front.unlisted("/debug/activity", self.clone()).delegate(delegate)
    }
}

struct Claims(Arc<Observer>);

impl VersionEndpoints for Claims {
    fn endpoint(&self, request: &Request) -> Option<Arc<dyn Endpoint>> {
        // The server's own controllers have no connection.
        let is_client =
            request.extensions.get::<Peer>().is_some() && request.header("user-agent") != Some(KUBELET_AGENT);
        (is_client && request.info.is_resource).then(|| self.0.clone() as _)
    }
}

struct Observer {
    log: Arc<ActivityLog>,
    delegate: Arc<GenericServer>,
    cluster: Arc<Cluster>,
}

#[async_trait]
impl Endpoint for Observer {
    async fn serve(&self, request: Request) -> Result<Response, Status> {
        let (info, user) = (request.info.clone(), request.user.clone());
        let object = object_name(&info.group, &info.resource, &info.namespace, &info.name);
        let is_write =
            matches!(info.verb, Verb::Create | Verb::Update | Verb::Patch | Verb::Delete | Verb::DeleteCollection)
                && request.query.get("dryRun").is_none_or(str::is_empty);
        let is_routine = ROUTINE_GROUPS.contains(&info.group.as_str());
        let deprecation =
            self.cluster.kinds.0.iter().find_map(|table| table.load().get(info.gvr())?.row.deprecation.clone());
        let held = self.log.held_by(&user);
        self.log.register(&user, held.clone());
        self.log.update(&user.name, |client| {
            client.requests += 1;
            client.needs.add(&held, &info, Need::Allowed);
            if let Some((verb, need)) = second_verb(&request) {
                client.needs.add(&held, &RequestInfo { verb, ..info.clone() }, need);
            }
            if is_write && !is_routine {
                client.writes += 1;
                client.last_write = format!("{} {object}", info.verb_name());
            }
            record_read(client, &request, &object);
            if let Some(deprecation) = deprecation {
                client.deprecated.add(&deprecation.warning);
            }
        });
        let answer = self.delegate.serve(request).await;
        let (code, status) = match &answer {
            Ok(response) => (response.status().as_u16(), sent_status(response)),
            Err(status) => (status.code, Some(status)),
        };
        self.log.update(&user.name, |client| match code {
            409 if !is_routine => *client.conflicts.add(&object),
            // Candidates compete for a Lease, and a 429 asks for a retry.
            409 | 429 => {}
            400..500 if is_write => client.loops.reject(&info, code, status),
            _ => {}
        });
        answer
    }
}

fn record_read(client: &mut Client, request: &Request, target: &str) {
    let info = &request.info;
    let [labels, fields, page] =
        ["labelSelector", "fieldSelector", "continue"].map(|name| request.query.get(name).unwrap_or_default());
    let is_list = (info.verb == Verb::List || is_streamed_list(request)) && page.is_empty();
    // Other subresources cannot be watched.
    let is_get = info.verb == Verb::Get && matches!(info.subresource.as_str(), "" | "status" | "scale");
    if is_list && labels.is_empty() && fields.is_empty() {
        client.lists.add(target);
    } else if (is_list || is_get) && !ROUTINE_GROUPS.contains(&info.group.as_str()) {
        client.loops.read(target, &format!("{labels}&{fields}"));
    }
}
