//! Binds the default scheduler's pods to simulated nodes, preempts for them, or says why none fits.

mod claims;
mod cluster;
mod fit;
mod node;
mod preemption;
mod shape;
mod state;
mod topology;
mod verdict;

use std::sync::Arc;

use apimachinery::{
    Value,
    meta::{Meta, MetaMut, status::Status},
    object,
};
use auth::User;
use claims::ClaimBinding;
use cluster::Pod;
use controllers::framework::{
    About, Backoff, Client, ControllerContext, Deletion, Events, Outcome, Queue, Ready,
    objects::{self, Key, written},
};
pub(crate) use fit::misfit;
use kube_core::simulated::{condition, put_condition};
pub(crate) use node::{Load, Node};
use parking_lot::Mutex;
use preemption::Nomination;
use registry::Lister;
pub(crate) use shape::Shape;
pub(crate) use state::SCHEDULER_NAME;
use state::State;
use verdict::Verdict;

use crate::{
    controller::{PODS, Sources, cached, named, new_condition, work},
    events::{Allowance, NOT_ENFORCED},
    volumes::{BOUND_BY_CONTROLLER, CLAIMS, SELECTED_NODE, VOLUMES, is_open_to, reference},
};

const AGENT: &str = concat!("kube-scheduler/v", env!("CARGO_PKG_VERSION"), " (simulated)");

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Step {
    Schedule(Key),
    /// Something has changed that may let waiting pods fit.
    Reconsider,
}

struct Scheduler {
    context: Arc<ControllerContext>,
    pods: Arc<Lister>,
    client: Client,
    events: Events,
    allowance: Allowance,
    queue: Queue<Step>,
    state: Mutex<State>,
}

pub(crate) async fn run(context: Arc<ControllerContext>, ready: Ready) {
    let groups = vec!["system:authenticated".into()];
    let user = User { name: "system:kube-scheduler".into(), groups, ..User::default() };
    let client = context.client().acting_as(user, AGENT);
    let this = Arc::new(Scheduler {
        context: context.clone(),
        pods: context.lister("", "pods").clone(),
        events: Events::new(client.clone(), SCHEDULER_NAME),
        client,
        allowance: Allowance::new(),
        queue: Queue::new("simulated_scheduler", Backoff::default(), &context.metrics),
        state: Mutex::default(),
    });
    let mut sources = Sources::new()
        .follow(context.lister("", "nodes"), |key, _, new| this.change(|state| state.set_node(&key.name, new)))
        .follow(context.lister("", "namespaces"), |key, _, new| this.change(|state| state.set_namespace(key.name, new)))
        .follow(context.lister("policy", "poddisruptionbudgets"), |_, _, _| {})
        .follow(context.lister("", CLAIMS.resource), |key, _, _| {
            this.enqueue(this.change(|state| state.claim_changed(&context, &key)));
        });
    for (group, resource) in claims::RESOURCES {
        sources = sources.follow(context.lister(group, resource), |_, _, _| this.change(State::invalidate));
    }
    let sources = sources.follow(&this.pods, |key, _, new| {
        if this.change(|state| state.set_pod(&key, new)) {
            this.queue.add(Step::Schedule(key));
        }
    });
    sources.run(work(&this, &this.queue, ready, Scheduler::sync)).await;
}

impl Scheduler {
    /// Changes the state, and has the waiting pods reconsidered if that may help them.
    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state.lock();
        let result = change(&mut state);
        if let Some(delay) = state.take_retry() {
            self.queue.add_after(Step::Reconsider, delay);
        }
        result
    }

    fn enqueue(&self, pods: Vec<Key>) {
        pods.into_iter().for_each(|key| self.queue.add(Step::Schedule(key)));
    }

    async fn sync(self: Arc<Self>, step: Step) -> Result<Outcome, Status> {
        match step {
            Step::Schedule(key) => return self.schedule(&key).await,
            Step::Reconsider => self.enqueue(self.change(|state| state.reconsider(&self.context))),
        }
        Ok(Outcome::Done)
    }

    async fn schedule(&self, key: &Key) -> Result<Outcome, Status> {
        let (found, others) = self.change(|state| state.verdict(&self.context, key));
        self.enqueue(others);
        match found {
            None => Ok(Outcome::Done),
            Some((pod, Verdict::Wait { why, nomination: None })) => self.report(&pod, &why, None).await,
            Some((pod, Verdict::Wait { why, nomination: Some(nomination) })) => {
                match self.report(&pod, &why, Some(&nomination.node)).await? {
                    Outcome::Done => self.preempt(&pod, &nomination).await,
                    again => Ok(again),
                }
            }
            Some((pod, Verdict::Bind { node, delayed })) => {
                let outcome = match delayed.is_empty() {
                    true => self.bind(&pod, &node).await,
                    false => self.bind_claims(&pod, &node, &delayed).await,
                };
                if outcome != Ok(Outcome::Done) {
                    self.change(|state| state.withdraw(key));
                }
                outcome.or_else(|status| written::<()>(Err(status)).map(|_| Outcome::Retry))
            }
        }
    }

    async fn tell(&self, Pod { key, uid, .. }: &Pod, kind: &str, reason: &str, message: &str) {
        let pod = About { api_version: "v1", kind: "Pod", namespace: &key.namespace, name: &key.name, uid };
        self.events.make(&pod, kind, reason, message).await;
    }

    async fn bind(&self, pod: &Pod, node: &str) -> Result<Outcome, Status> {
        let key = &pod.key;
        let binding = object! {
            "apiVersion" => "v1", "kind" => "Binding",
            "metadata" => object! { "name" => &key.name, "uid" => &pod.uid },
            "target" => object! { "kind" => "Node", "name" => node },
        };
        if let Err(status) = self.client.create(&format!("{}/binding", key.path(PODS)), &binding).await {
            if !status.is_not_found() && !status.is_conflict() {
                let message = format!("running Bind plugin \"DefaultBinder\": {}", status.message);
                self.tell(pod, "Warning", "FailedScheduling", &message).await;
            }
            return Err(status);
        }
        self.change(|state| state.confirm(pod, node));
        for member in &pod.shape.unenforced {
            let message =
                format!("The simulated scheduler ignores spec.{member}, so a real one may leave this pod Pending");
            self.tell(pod, "Warning", NOT_ENFORCED, &message).await;
        }
        if self.allowance.take() {
            let message = format!("Successfully assigned {}/{} to {node}", key.namespace, key.name);
            self.tell(pod, "Normal", "Scheduled", &message).await;
        }
        Ok(Outcome::Done)
    }

    /// Reserves a volume for each claim, or tells its provisioner the node. The claims' changes bring the next verdict.
    async fn bind_claims(&self, pod: &Pod, node: &str, delayed: &[ClaimBinding]) -> Result<Outcome, Status> {
        let [claims, volumes] = [CLAIMS, VOLUMES].map(|of| self.context.lister("", of.resource));
        for (name, volume) in delayed {
            let key = Key { namespace: pod.key.namespace.clone(), name: name.clone() };
            let mut claim = claims.get_value(&key.namespace, name).await?;
            if let Some(name) = volume {
                let mut volume = volumes.get_value("", name).await?;
                if !is_open_to(&volume, &claim) {
                    return Ok(Outcome::Retry);
                } else if volume.at(&["spec", "claimRef"]).is_none() {
                    volume.set(&["spec", "claimRef"], reference(&claim));
                    MetaMut::of(&mut volume).set_annotation(BOUND_BY_CONTROLLER, "yes");
                    self.client.update(&named(name).path(VOLUMES), &volume).await?;
                }
            } else if Meta::of(&claim).annotation(SELECTED_NODE).is_none() {
                MetaMut::of(&mut claim).set_annotation(SELECTED_NODE, node);
                self.client.update(&key.path(CLAIMS), &claim).await?;
            }
        }
        Ok(Outcome::Done)
    }

    async fn preempt(&self, pod: &Pod, Nomination { node, victims, .. }: &Nomination) -> Result<Outcome, Status> {
        let is_alive = |found: &Value, pod: &Pod| Meta::of(found).uid() == pod.uid && !Meta::of(found).is_terminating();
        for victim in victims {
            let Some(mut found) = cached(&self.pods, &victim.key).await?.filter(|found| is_alive(found, victim)) else {
                continue;
            };
            let stored = self.pods.value_in_store(&pod.key.namespace, &pod.key.name).await?;
            if !stored.is_some_and(|stored| is_alive(&stored, pod) && stored.at(&["spec", "nodeName"]).is_none()) {
                break;
            }
            let message = format!("{SCHEDULER_NAME}: preempting to accommodate a higher priority pod");
            let mut target = new_condition("DisruptionTarget", true, "PreemptionByScheduler", &message);
            target.set(&["observedGeneration"], Meta::of(&found).generation());
            put_condition(&mut found, target);
            let path = victim.key.path(PODS);
            if written(self.client.update(&format!("{path}/status"), &found).await)? == Outcome::Retry {
                return Ok(Outcome::Retry);
            }
            objects::delete(&self.client, &path, Deletion::unchanged(&found).in_any_version()).await?;
            self.tell(victim, "Normal", "Preempted", &format!("Preempted by pod {} on node {node}", pod.uid)).await;
        }
        Ok(Outcome::Done)
    }

    async fn report(&self, pod: &Pod, why: &str, nominated: Option<&str>) -> Result<Outcome, Status> {
        const NOMINATED: &[&str] = &["status", "nominatedNodeName"];
        let is_news = |found: &Value| {
            let said = condition(found, "PodScheduled").and_then(|scheduled| scheduled.str_at(&["message"]));
            Meta::of(found).uid() == pod.uid
                && found.at(&["spec", "nodeName"]).is_none()
                && (said, found.str_at(NOMINATED)) != (Some(why), nominated)
        };
        let Some(mut found) = cached(&self.pods, &pod.key).await?.filter(is_news) else { return Ok(Outcome::Done) };
        let mut unschedulable = new_condition("PodScheduled", false, "Unschedulable", why);
        unschedulable.set(&["observedGeneration"], Meta::of(&found).generation());
        put_condition(&mut found, unschedulable);
        found.set(NOMINATED, nominated);
        let result = self.client.update(&format!("{}/status", pod.key.path(PODS)), &found).await;
        if result.is_ok() {
            self.tell(pod, "Warning", "FailedScheduling", why).await;
        }
        written(result)
    }
}
