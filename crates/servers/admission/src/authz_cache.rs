//! Caches the authorizer queries that expressions make.
//!
//! Evaluation is synchronous, but an authorizer may need a remote call. In that case the expression sees a pending
//! decision, and is evaluated again once it is known.

use std::sync::Arc;

use apimachinery::{
    meta::GvrRef,
    request::{RequestInfo, field_terms, label_requirements, resource_info},
};
use auth::{Attributes, Authorizer, User, Verdict};
use cel::{Authorize, AuthorizerError, AuthorizerVerdict, Question};
use futures_util::FutureExt;
use parking_lot::Mutex;

/// The maximum number of re-evaluations for pending decisions.
const MAX_ROUNDS: usize = 64;

type Answer = Result<AuthorizerVerdict, AuthorizerError>;

/// An authorizer for one write that runs each query once.
pub(crate) struct CachingAuthorizer {
    user: User,
    authorizer: Arc<dyn Authorizer>,
    answers: Mutex<Answers>,
}

#[derive(Default)]
struct Answers {
    known: Vec<(Question, Answer)>,
    open: Vec<Question>,
}

impl std::fmt::Debug for CachingAuthorizer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Asker({})", self.user.name)
    }
}

impl CachingAuthorizer {
    pub(crate) fn new(user: &User, authorizer: &Arc<dyn Authorizer>) -> Arc<Self> {
        Arc::new(CachingAuthorizer { user: user.clone(), authorizer: authorizer.clone(), answers: Mutex::default() })
    }

    /// Evaluates with all required authorization decisions resolved.
    pub(crate) async fn with_answers<T>(&self, evaluate: impl Fn() -> T) -> T {
        for _ in 0..MAX_ROUNDS {
            let result = evaluate();
            let open = std::mem::take(&mut self.answers.lock().open);
            if open.is_empty() {
                return result;
            }
            for question in open {
                let answer = self.ask(&question).await;
                self.answers.lock().known.push((question, answer));
            }
        }
        evaluate()
    }

    async fn ask(&self, question: &Question) -> Answer {
        let other = question.service_account.as_ref().map(|(namespace, name)| service_account(namespace, name));
        let user = other.as_ref().unwrap_or(&self.user);
        let decision = self.authorizer.authorize(&Attributes { user, info: &info_of(question) }).await;
        match decision.error {
            Some(error) if decision.verdict != Verdict::Allow => Err(AuthorizerError(error.to_string())),
            _ => Ok(AuthorizerVerdict { allowed: decision.verdict == Verdict::Allow, reason: decision.reason }),
        }
    }
}

impl Authorize for CachingAuthorizer {
    fn authorize(&self, question: &Question) -> Answer {
        if let Some((_, answer)) = self.answers.lock().known.iter().find(|(known, _)| known == question) {
            return answer.clone();
        }
        match self.ask(question).now_or_never() {
            Some(answer) => {
                self.answers.lock().known.push((question.clone(), answer.clone()));
                answer
            }
            None => {
                self.answers.lock().open.push(question.clone());
                Err(AuthorizerError("not known yet".into()))
            }
        }
    }
}

fn service_account(namespace: &str, name: &str) -> User {
    User {
        name: format!("system:serviceaccount:{namespace}:{name}").into(),
        groups: vec!["system:serviceaccounts".into(), format!("system:serviceaccounts:{namespace}").into()],
        ..User::default()
    }
}

fn info_of(question: &Question) -> RequestInfo {
    if let Some(path) = &question.path {
        return RequestInfo { path: path.clone(), method: question.verb.clone(), ..RequestInfo::default() };
    }
    RequestInfo {
        namespace: question.namespace.clone(),
        name: question.name.clone(),
        subresource: question.subresource.clone(),
        field_selector: field_terms(&question.field_selector),
        label_selector: label_requirements(&question.label_selector),
        ..resource_info(&question.verb, GvrRef::new(&question.group, "*", &question.resource))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use async_trait::async_trait;
    use auth::Decision;

    use super::*;

    /// A slow authorizer.
    struct Slow(AtomicUsize);

    #[async_trait]
    impl Authorizer for Slow {
        async fn authorize(&self, attributes: &Attributes<'_>) -> Decision {
            self.0.fetch_add(1, Ordering::Relaxed);
            tokio::task::yield_now().await;
            match &*attributes.info.resource {
                "pods" => Decision::allow("because"),
                _ => Decision::no_opinion(""),
            }
        }
    }

    fn told(allowed: bool, reason: &'static str) -> Answer {
        Ok(AuthorizerVerdict { allowed, reason: reason.into() })
    }

    #[tokio::test]
    async fn an_evaluation_is_repeated_until_all_answers_are_there_and_nothing_is_asked_twice() {
        let slow = Arc::new(Slow(AtomicUsize::new(0)));
        let authorizer: Arc<dyn Authorizer> = slow.clone();
        let asker = CachingAuthorizer::new(&User::anonymous(), &authorizer);
        let question =
            |resource: &str| Question { resource: resource.into(), verb: "get".into(), ..Question::default() };
        let evaluate = || [asker.authorize(&question("pods")), asker.authorize(&question("secrets"))];
        let answers = asker.with_answers(evaluate).await;
        assert_eq!(answers, [told(true, "because"), told(false, "")]);
        // Each query starts once on first use and again when awaited.
        assert_eq!(slow.0.load(Ordering::Relaxed), 4);
        assert_eq!(evaluate()[0], told(true, "because"));
        assert_eq!(slow.0.load(Ordering::Relaxed), 4);
    }
}
