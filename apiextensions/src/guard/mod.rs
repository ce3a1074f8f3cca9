//! Warns of what a write to a CRD does to its objects, and refuses an update that is proven to destroy users' values.
//! Strict protection also refuses other losses, an incomplete check, and a deletion.
//!
//! Differs: upstream does none of this.

mod scan;

use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
    time::Duration,
};

use apimachinery::{
    Str, Value,
    codec::json,
    fields::items,
    meta::{Meta, kind_of, status::Status},
    request::{RequestInfo, Verb},
};
use async_trait::async_trait;
use auth::Authorizer;
use generic_server::offload;
use registry::{
    Lister,
    admission::{Admission, Attributes, Operation, OperationOptions, Steps},
};

use self::scan::{Deadline, Judgment, judge, scan};
use crate::{
    definition::{Definition, PROTECT},
    impact::{Checks, CrdChange, Impact, Webhooks, is_additive},
    serving::{Dependencies, idle_lister, is_migrated, unserved_webhook},
};

/// The longest time that a request reads objects. It passes afterwards, with a warning.
const MAX_CHECK_TIME: Duration = Duration::from_secs(10);
/// The longest time that it reads strictly protected objects. It is refused afterwards.
const MAX_PROTECTION_TIME: Duration = Duration::from_secs(30);
/// How long an additive change waits for the conversion webhook, before it is checked without it.
const ADDITIVE_WAIT: Duration = Duration::from_secs(3);
/// The size that an object's annotations may have together, in bytes.
const ANNOTATIONS_SIZE: usize = 256 << 10;
/// A write through another version would erase the fields which that version lacks, and a patch may erase managers.
const REWRITE: &str = "rewrite them with an empty apply through the storage version and no other, then ";
const LOSES_DATA: &str = "the change loses data";
const NOT_LISTED: &str = "you may not list them";
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// How a server looks after custom resources when their CRD is changed or deleted.
pub struct Safeguards {
    /// Decides who is told about objects: those who may list them in all namespaces.
    pub authorizer: Arc<dyn Authorizer>,
    /// `--crd-change-warnings`.
    pub warns: bool,
    /// `--protect-custom-resources`.
    pub protects_all: bool,
}

impl Safeguards {
    /// Returns the defaults: warnings, and strict protection only for the CRDs that ask for it.
    pub fn new(authorizer: Arc<dyn Authorizer>) -> Self {
        Safeguards { authorizer, warns: true, protects_all: false }
    }
}

/// The admission of CRDs: the server's chain, and then the safeguards.
pub(crate) struct Guard {
    pub(crate) dependencies: Dependencies,
    pub(crate) safeguards: Safeguards,
}

#[async_trait]
impl Admission for Guard {
    fn steps(&self) -> Steps {
        Steps::Both
    }

    /// Explains the refusals of validation, which comes between the two steps.
    async fn mutate(&self, a: &Attributes<'_>, new: &mut Value, warnings: &mut Vec<String>) -> Result<(), Status> {
        self.dependencies.admission.mutate(a, new, warnings).await?;
        if !self.safeguards.warns || !a.subresource.is_empty() || a.operation == Operation::Delete {
            return Ok(());
        }
        if Meta::of(new).annotation(LAST_APPLIED).is_some_and(|copy| LAST_APPLIED.len() + copy.len() > ANNOTATIONS_SIZE)
            && !applies_server_side(a, new)
        {
            warnings.push(too_large(new));
        }
        if let Some(old) = a.old {
            warnings.extend(self.dropped_versions(a, old, new).await);
            warnings.extend(removed_while_served(Definition(old), Definition(new)));
        }
        Ok(())
    }

    async fn validate(&self, a: &Attributes<'_>, new: &Value, warnings: &mut Vec<String>) -> Result<(), Status> {
        self.dependencies.admission.validate(a, new, warnings).await?;
        if !a.subresource.is_empty() {
            return Ok(());
        }
        let is_large = |crd: &Value| crd.get("spec").is_some_and(|spec| json::is_longer_than(spec, ANNOTATIONS_SIZE));
        if self.safeguards.warns && is_large(new) && !a.old.is_some_and(is_large) && !applies_server_side(a, new) {
            warnings.push(too_large(new));
        }
        match (a.operation, a.old) {
            (Operation::Update, Some(old)) => self.update(a, old, new, warnings).await,
            (Operation::Delete, Some(old)) => self.delete(a, old, warnings).await,
            _ => Ok(()),
        }
    }
}

impl Guard {
    async fn update(
        &self,
        a: &Attributes<'_>,
        old: &Value,
        new: &Value,
        warnings: &mut Vec<String>,
    ) -> Result<(), Status> {
        // A manifest that merely lacks the annotation is still judged by the stored one.
        let (stored, sent) = (Definition(old).protection(), Definition(new).protection());
        let annotation = sent.or(stored);
        if stored == Some(true) && sent.is_none() && !self.safeguards.protects_all {
            warnings.push(format!(
                "{}: this update removes the annotation {PROTECT}, so its objects are no longer strictly protected; \
                 add it to the manifest to keep them so",
                a.name
            ));
        }

        let allows_loss = [new, old].into_iter().any(|crd| Definition(crd).allows_loss_of(Definition(old)));
        let is_exempt = annotation == Some(false) || allows_loss;
        if is_exempt && !self.safeguards.warns || old.get("spec") == new.get("spec") {
            return Ok(());
        }
        let prepare = || {
            let change = CrdChange::between(old, new, &self.dependencies.backing.settings.features)?;
            Some((change, idle_lister(Definition(old), &self.dependencies.backing)?))
        };
        let Some((change, lister)) = offload::once(usize::MAX, prepare) else { return Ok(()) };
        let may_list = self.may_list(a, old).await;
        if is_exempt && !may_list {
            if a.dry_run {
                warnings.push(not_listed(old));
            }
            return Ok(());
        }

        // The first pass looks only for what is refused, so that the warnings cannot use up its time.
        let is_strict = !is_exempt && annotation.unwrap_or(self.safeguards.protects_all);
        let checks = if is_strict { Checks::LOSSES } else { Checks::STORAGE };
        let deadline = Deadline::after(if is_strict { MAX_PROTECTION_TIME } else { MAX_CHECK_TIME });
        let user = &a.user.name;
        let mut impact = if is_strict {
            let impact = self.strict_losses(&lister, user, deadline, &change, Definition(old), Definition(new)).await;
            if impact.loses_data() || !impact.is_complete() {
                let harm = if impact.loses_data() { LOSES_DATA } else { "not all of them could be checked" };
                let details = if may_list { format!(": {}", impact.sentences("").join("; ")) } else { String::new() };
                return Err(refusal(a, old, &format!("its objects are protected, and {harm}{details}")));
            }
            impact
        } else {
            // No webhook is called, since installers stop it while they upgrade its CRDs.
            let Judgment { impact, proven_losses } = judge(&lister, user, deadline, &change, checks, None).await;
            if !is_exempt && proven_losses.loses_data() {
                let losses = if may_list {
                    proven_losses.sentences("")
                } else {
                    proven_losses.anonymous_losses(|field| change.declared_part(field))
                };
                return Err(refusal(a, old, &format!("{LOSES_DATA}: {}", losses.join("; "))));
            }
            impact
        };
        if !self.safeguards.warns {
            return Ok(());
        }

        if !impact.is_stopped() {
            let deadline = deadline.min(Deadline::after(MAX_CHECK_TIME));
            impact.merge(judge(&lister, user, deadline, &change, checks.remaining(), None).await.impact);
        }
        let prefix = format!("{}: ", a.name);
        if may_list {
            warnings.extend(impact.sentences(&prefix));
        } else {
            warnings.extend(impact.anonymous_gaps().iter().map(|gap| format!("{prefix}{gap}")));
            if a.dry_run {
                warnings.push(format!("{prefix}other effects on its objects are not shown, because {NOT_LISTED}"));
            }
        }
        Ok(())
    }

    /// Finds the losses that strict protection refuses, through the conversion webhook if there is one.
    async fn strict_losses(
        &self,
        lister: &Lister,
        user: &str,
        deadline: Deadline,
        change: &CrdChange,
        old: Definition<'_>,
        new: Definition<'_>,
    ) -> Impact {
        let webhooks = offload::once(usize::MAX, || {
            let new = unserved_webhook(new, &self.dependencies)?;
            Some(Webhooks { old: unserved_webhook(old, &self.dependencies), new })
        });
        if webhooks.is_none() || !offload::once(usize::MAX, || is_additive(old, new)) {
            return judge(lister, user, deadline, change, Checks::LOSSES, webhooks.as_ref()).await.impact;
        }
        let soon = Deadline::after(ADDITIVE_WAIT);
        let impact = judge(lister, user, soon, change, Checks::LOSSES, webhooks.as_ref()).await.impact;
        if impact.is_complete() || impact.loses_data() {
            return impact;
        }
        // Installers such as clusterctl stop the webhook while they upgrade its CRDs.
        judge(lister, user, deadline, change, Checks::LOSSES, None).await.impact
    }

    async fn delete(&self, a: &Attributes<'_>, old: &Value, warnings: &mut Vec<String>) -> Result<(), Status> {
        let is_protected = Definition(old).is_deletion_protected(self.safeguards.protects_all);
        let warns = a.dry_run && self.safeguards.warns;
        if !is_protected && !warns {
            return Ok(());
        }
        let Some(lister) = offload::once(usize::MAX, || idle_lister(Definition(old), &self.dependencies.backing))
        else {
            return Ok(());
        };
        let (name, may_list) = (Meta::of(old).name(), self.may_list(a, old).await);
        if !may_list && !is_protected {
            warnings.push(not_listed(old));
            return Ok(());
        }
        let objects = match lister.count().await {
            Ok(0) => return Ok(()),
            Ok(_) if !may_list => "objects".to_owned(),
            Ok(1) => "1 object".to_owned(),
            Ok(count) => format!("{count} objects"),
            Err(error) => {
                let message = format!("{name}: its objects could not be counted: {error}");
                if is_protected {
                    return Err(Status::service_unavailable(message).with_retry_after(1));
                }
                warnings.push(message);
                return Ok(());
            }
        };
        if is_protected {
            return Err(refusal(a, old, &format!("its objects are protected, and deleting it also deletes {objects}")));
        }
        warnings.push(format!("{name}: deleting it also deletes {objects}"));
        Ok(())
    }

    /// Returns the way on for each version that validation will refuse to drop.
    async fn dropped_versions(&self, a: &Attributes<'_>, old: &Value, new: &Value) -> Vec<String> {
        let kept: HashSet<Str> = Definition(new).versions().map(|version| version.name()).collect();
        let stored = items(old, &["status", "storedVersions"]).iter().filter_map(Value::as_shared_str);
        let mut counts: BTreeMap<Str, usize> =
            stored.filter(|version| !kept.contains(*version)).map(|version| (version.clone(), 0)).collect();
        if counts.is_empty() || Definition(new).storage_version().is_none() {
            return Vec::new();
        }
        let (mut total, mut is_readable, mut is_scanned) = (0, true, false);
        if self.may_list(a, old).await
            && let Some(lister) = offload::once(usize::MAX, || idle_lister(Definition(old), &self.dependencies.backing))
        {
            let mut visit = |stored: Option<Value>| {
                total += 1;
                is_readable &= stored.is_some();
                if let Some(count) = stored.and_then(|stored| counts.get_mut(&kind_of(&stored).version)) {
                    *count += 1;
                }
            };
            is_scanned = scan(&lister, &a.user.name, MAX_CHECK_TIME, &mut visit).await.is_ok();
        }
        let is_counted = is_scanned && is_readable;
        let storage = Definition(old).storage_version().map(|version| version.name()).unwrap_or_default();
        let advice = |(version, count): (Str, usize)| {
            let found = if is_counted { format!("{count} of {total} objects are") } else { "objects may be".into() };
            let first = if version == storage { "make another version the storage version, then " } else { "" };
            let rewrite = if is_counted && count == 0 { "" } else { REWRITE };
            format!(
                "{}: {found} stored in {version}; {first}{rewrite}remove {version} from status.storedVersions, as a \
                 server with --migrate-custom-resources does by itself",
                a.name
            )
        };
        counts.into_iter().map(advice).collect()
    }

    async fn may_list(&self, a: &Attributes<'_>, definition: &Value) -> bool {
        let definition = Definition(definition);
        let info = RequestInfo {
            is_resource: true,
            verb: Verb::List,
            group: definition.group(),
            version: definition.storage_version().map(|version| version.name()).unwrap_or_default(),
            resource: definition.asked_names().plural,
            ..RequestInfo::default()
        };
        self.safeguards.authorizer.authorize(&auth::Attributes { user: a.user, info: &info }).await.is_allowed()
    }
}

fn refusal(a: &Attributes<'_>, definition: &Value, harm: &str) -> Status {
    let name = Meta::of(definition).name();
    let command = format!("kubectl annotate crd {name} {} --overwrite", Definition(definition).loss_override());
    a.forbidden(definition, format!("{harm}; to allow it, run: {command}"))
}

fn removed_while_served(old: Definition<'_>, new: Definition<'_>) -> Option<String> {
    if !is_migrated(old) || !old.has_conversion_webhook() {
        return None;
    }
    let kept: HashSet<Str> = new.versions().map(|version| version.name()).collect();
    let removed = old.versions().find(|version| version.is_served() && !kept.contains(&version.name()))?.name();
    Some(format!(
        "{}: field managers may still be in {removed}, and would lose their renamed fields; keep it with served: false \
         until the condition StorageMigrated is true again",
        Meta::of(old.0).name()
    ))
}

fn not_listed(definition: &Value) -> String {
    format!("{}: its objects were not checked, because {NOT_LISTED}", Meta::of(definition).name())
}

/// Returns whether the write's field manager uses server-side apply for this CRD.
fn applies_server_side(a: &Attributes<'_>, definition: &Value) -> bool {
    let OperationOptions::Write(options) = a.options else { return false };
    items(definition, &["metadata", "managedFields"]).iter().any(|entry| {
        entry.str_at(&["operation"]) == Some("Apply") && entry.str_at(&["manager"]) == Some(&options.field_manager)
    })
}

fn too_large(definition: &Value) -> String {
    format!(
        "{}: too large for client-side apply, which copies it into an annotation of at most 256 KiB; use kubectl apply \
         --server-side",
        Meta::of(definition).name()
    )
}
