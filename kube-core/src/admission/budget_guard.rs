//! Guards the annotation that holds a namespace's budget of stored bytes.

use std::sync::Arc;

use apimachinery::{
    Value,
    meta::{FieldError, GroupKind, GvrRef, Meta, status::Status},
    request::resource_info,
};
use async_trait::async_trait;
use auth::Authorizer;
use registry::{
    admission::{Admission, Attributes, Operation, Steps},
    budgets::{ANNOTATION, Budgets, Limit},
};

/// The admission of namespaces: the server's chain, within checks that no flag turns off.
pub(crate) struct BudgetGuard {
    pub(crate) chain: Arc<dyn Admission>,
    pub(crate) authorizer: Arc<dyn Authorizer>,
    pub(crate) budgets: Budgets,
}

fn budget_of(namespace: &Value) -> Option<&str> {
    Meta::of(namespace).annotation(ANNOTATION)
}

fn changes_budget(a: &Attributes<'_>, new: &Value) -> bool {
    a.operation != Operation::Delete && budget_of(new) != a.old.and_then(budget_of)
}

#[async_trait]
impl Admission for BudgetGuard {
    fn steps(&self) -> Steps {
        Steps::Both
    }

    /// Authorizes the client's own change. A webhook or a policy may then give a budget to anybody's namespace.
    async fn mutate(&self, a: &Attributes<'_>, new: &mut Value, warnings: &mut Vec<String>) -> Result<(), Status> {
        if changes_budget(a, new) {
            // Without a name or a namespace, neither `resourceNames` nor a RoleBinding grants it.
            let wanted = resource_info("update", GvrRef::new("", "v1", "namespaces"));
            match auth::authorize_info(&*self.authorizer, &wanted, a.user).await {
                Err(refusal) if refusal.code == 403 => {
                    let why = format!(
                        "setting, changing or removing the annotation {ANNOTATION} needs the cluster-wide permission \
                         to update namespaces"
                    );
                    return Err(a.forbidden(new, why));
                }
                verdict => verdict?,
            }
        }
        self.chain.mutate(a, new, warnings).await
    }

    async fn validate(&self, a: &Attributes<'_>, new: &Value, warnings: &mut Vec<String>) -> Result<(), Status> {
        if let Some(text) = budget_of(new) {
            let fault = if self.budgets.are_unsupported() {
                Some("a budget is enforced only on the embedded store, and this server uses etcd")
            } else if Limit::of(text) == Limit::Malformed {
                Some("must be a quantity that is not negative, such as 100Mi")
            } else {
                None
            };
            match fault {
                Some(fault) if changes_budget(a, new) => {
                    let error = FieldError::invalid(format_args!("metadata.annotations[{ANNOTATION}]"), text, fault);
                    return Err(Status::invalid(&GroupKind::new("", "Namespace"), Meta::of(new).name(), vec![error]));
                }
                // It was stored by another server, and the namespace must stay writable.
                Some(fault) => warnings.push(format!("metadata.annotations[{ANNOTATION}]: {fault}")),
                None => {}
            }
        }
        self.chain.validate(a, new, warnings).await
    }
}
