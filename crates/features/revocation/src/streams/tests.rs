//! The periodic questions, in virtual time.

use std::collections::{BTreeMap, HashMap};

use apimachinery::request::{Query, resolve};
use async_trait::async_trait;
use auth::{Attributes, Decision, Verdict};
use tokio::time::Instant;

use super::*;

const MINUTE: Duration = Duration::from_mins(1);

/// Allows all users but those in `answers`, and records when it was asked.
#[derive(Default)]
struct Scripted {
    /// By user. `None` never answers.
    answers: Mutex<HashMap<&'static str, Option<Decision>>>,
    asked: Mutex<Vec<Instant>>,
}

#[async_trait]
impl Authorizer for Scripted {
    async fn authorize(&self, attributes: &Attributes<'_>) -> Decision {
        self.asked.lock().push(Instant::now());
        let answer = self.answers.lock().get(attributes.user.name.as_str()).cloned();
        match answer {
            None => Decision::allow(""),
            Some(Some(decision)) => decision,
            Some(None) => std::future::pending().await,
        }
    }
}

fn start() -> (Arc<Scripted>, Arc<StreamPermissions>) {
    let authorizer = Arc::new(Scripted::default());
    let chain = ChainTraits { rbac: None, may_call_webhooks: true };
    let tracker = StreamPermissions::new(authorizer.clone(), chain, &prometheus::Registry::new());
    tokio::spawn(tracker.clone().ask_periodically());
    (authorizer, tracker)
}

fn open(tracker: &Arc<StreamPermissions>, user: &str) -> Arc<Grant> {
    let user = User { name: user.into(), ..User::default() };
    let info = resolve("GET", "/api/v1/namespaces/a/pods/b/log", &Query::default());
    tracker.clone().track(&user, &info, 0).expect("a grant")
}

#[tokio::test(start_paused = true)]
async fn questions_are_shared_and_spread() {
    let (authorizer, tracker) = start();
    let begun = Instant::now();
    let streams: Vec<_> = (0..30_000).map(|stream| open(&tracker, &(stream % 6000).to_string())).collect();
    sleep(2 * MINUTE - Duration::from_millis(500)).await;

    let mut per_second = BTreeMap::<u64, usize>::new();
    for time in authorizer.asked.lock().drain(..) {
        *per_second.entry((time - begun).as_secs()).or_default() += 1;
    }
    assert_eq!(per_second.into_values().collect::<Vec<_>>(), [100; 120]);

    drop(streams);
    sleep(2 * MINUTE).await;
    assert!(authorizer.asked.lock().is_empty());
}

#[tokio::test(start_paused = true)]
async fn only_a_refusal_ends_a_stream() {
    let (authorizer, tracker) = start();
    let answers = [
        ("denied", Some(Decision::deny("")), true),
        ("unrelated", Some(Decision::no_opinion("")), true),
        ("allowed", Some(Decision::allow("")), false),
        ("failed", Some(Decision::failed(Verdict::Deny, "down")), false),
        ("undecided", Some(Decision::undecided("loading")), false),
        ("hanging", None, false),
    ];
    let streams = answers.each_ref().map(|(user, ..)| open(&tracker, user));
    sleep(MINUTE / 2).await;
    authorizer.answers.lock().extend(answers.iter().map(|(user, answer, _)| (*user, answer.clone())));

    sleep(MINUTE + DELAY).await;
    for ((user, _, is_ended), stream) in answers.iter().zip(&streams) {
        assert_eq!(stream.is_withdrawn(), *is_ended, "{user}");
    }
    // A client that does not read keeps its ended stream, and must be able to open another.
    assert!(!open(&tracker, "denied").is_withdrawn());
}
