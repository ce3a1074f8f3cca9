//! Binds the default scheduler's pods to simulated nodes, or says why none fits.

mod cluster;
mod fit;

use std::sync::{Arc, Mutex};

use apimachinery::{
    Str, Value,
    meta::{Meta, status::Status},
    object,
};
use auth::User;
use cluster::{Cluster, Verdict};
use controllers::framework::{
    About, Backoff, Client, ControllerContext, Events, Outcome, Queue, Ready,
    objects::{Key, written},
};
use kube_core::simulated::{condition, put_condition};
use registry::Lister;

use crate::{
    controller::{PODS, Sources, cached, lock, new_condition, work},
    events::{Allowance, about},
    volumes::{CLAIMS, Claims, SELECTED_NODE},
};

const AGENT: &str = concat!("kube-scheduler/v", env!("CARGO_PKG_VERSION"), " (simulated)");

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Step {
    Schedule(Key),
    /// Something has changed that may let waiting pods fit.
    Reconsider,
}

struct Scheduler {
    pods: Arc<Lister>,
    claims: Claims,
    client: Client,
    events: Events,
    allowance: Allowance,
    queue: Queue<Step>,
    cluster: Mutex<Cluster>,
}

pub(crate) async fn run(shared: Arc<ControllerContext>, ready: Ready) {
    let groups = vec!["system:authenticated".into()];
    let user = User { name: "system:kube-scheduler".into(), groups, ..User::default() };
    let client = shared.client().acting_as(user, AGENT);
    let this = Arc::new(Scheduler {
        pods: shared.lister("", "pods").clone(),
        claims: Claims::new(&shared),
        events: Events::new(client.clone(), cluster::SCHEDULER_NAME),
        client,
        allowance: Allowance::new(),
        queue: Queue::new("simulated_scheduler", Backoff::default(), &shared.metrics),
        cluster: Mutex::default(),
    });
    let sources = Sources::new()
        .follow(shared.lister("", "nodes"), |key, _, new| this.change(|cluster| cluster.set_node(&key.name, new)))
        .follow(&this.claims.claims, |_, _, _| this.change(Cluster::invalidate))
        .follow(&this.claims.classes, |_, _, _| this.change(Cluster::invalidate))
        .follow(&this.pods, |key, _, new| {
            if this.change(|cluster| cluster.set_pod(&key, new)) {
                this.queue.add(Step::Schedule(key));
            }
        });
    sources.run(work(&this, &this.queue, ready, Scheduler::sync)).await;
}

impl Scheduler {
    /// Changes the cluster, and has the waiting pods reconsidered if that may help them.
    fn change<T>(&self, change: impl FnOnce(&mut Cluster) -> T) -> T {
        let mut cluster = lock(&self.cluster);
        let result = change(&mut cluster);
        if let Some(delay) = cluster.take_retry() {
            self.queue.add_after(Step::Reconsider, delay);
        }
        result
    }

    async fn sync(self: Arc<Self>, step: Step) -> Result<Outcome, Status> {
        let Step::Schedule(key) = step else {
            let changed = lock(&self.cluster).reconsider(&self.claims);
            changed.into_iter().for_each(|key| self.queue.add(Step::Schedule(key)));
            return Ok(Outcome::Done);
        };
        let verdict = lock(&self.cluster).verdict(&key, &self.claims);
        match verdict {
            None => Ok(Outcome::Done),
            Some((uid, Verdict::Wait(why))) => self.report(&key, &uid, &why).await,
            Some((uid, Verdict::Bind { node, delayed })) => {
                let bound = self.bind(&key, &uid, &node, &delayed).await;
                let pod =
                    About { api_version: "v1", kind: "Pod", namespace: &key.namespace, name: &key.name, uid: &uid };
                match &bound {
                    Ok(()) if self.allowance.take() => {
                        let message = format!("Successfully assigned {}/{} to {node}", key.namespace, key.name);
                        self.events.make(&pod, "Normal", "Scheduled", &message).await;
                    }
                    Ok(()) => {}
                    Err(status) => {
                        self.change(|cluster| cluster.withdraw(&key));
                        if status.is_not_found() || status.is_conflict() {
                            return Ok(Outcome::Retry);
                        }
                        let message = format!("running Bind plugin \"DefaultBinder\": {}", status.message);
                        self.events.make(&pod, "Warning", "FailedScheduling", &message).await;
                    }
                }
                bound.map(|()| Outcome::Done)
            }
        }
    }

    /// Binds a pod, after telling the claims that wait for their first consumer where it will run.
    async fn bind(&self, key: &Key, uid: &str, node: &str, delayed: &[Str]) -> Result<(), Status> {
        for name in delayed {
            let claim = Key { namespace: key.namespace.clone(), name: name.clone() };
            let patch = object! { "metadata" => object! { "annotations" => object! { SELECTED_NODE => node } } };
            self.client.merge(&claim.path(CLAIMS), &patch).await?;
        }
        let binding = object! {
            "apiVersion" => "v1", "kind" => "Binding",
            "metadata" => object! { "name" => &key.name, "uid" => uid },
            "target" => object! { "kind" => "Node", "name" => node },
        };
        self.client.create(&format!("{}/binding", key.path(PODS)), &binding).await.map(drop)
    }

    async fn report(&self, key: &Key, uid: &str, why: &str) -> Result<Outcome, Status> {
        let is_news = |pod: &Value| {
            let said = condition(pod, "PodScheduled").and_then(|scheduled| scheduled.str_at(&["message"]));
            Meta::of(pod).uid() == uid && pod.at(&["spec", "nodeName"]).is_none() && said != Some(why)
        };
        let Some(mut pod) = cached(&self.pods, key).await?.filter(is_news) else { return Ok(Outcome::Done) };
        let mut unschedulable = new_condition("PodScheduled", false, "Unschedulable", why);
        unschedulable.set(&["observedGeneration"], Meta::of(&pod).generation());
        put_condition(&mut pod, unschedulable);
        let result = self.client.update(&format!("{}/status", key.path(PODS)), &pod).await;
        if result.is_ok() {
            self.events.make(&about("Pod", &pod), "Warning", "FailedScheduling", why).await;
        }
        written(result)
    }
}
