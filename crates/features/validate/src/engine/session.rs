//! One run: loads the context, takes the documents in order, and gives each its verdict.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use apimachinery::{
    Str, Value,
    codec::json,
    meta::{GroupKind, GroupVersionKind, Meta, Status, kind_of},
};
use auth::User;

use super::{
    Cluster, Inputs, Options, Surroundings,
    apply::Applied,
    cause::{Found, plain, reported},
    cluster,
    context::{Context, Earlier, Source},
    controllers::Controllers,
    doubts::Doubt,
    expressions::Policies,
    findings::{self, error, has_error},
    gaps::Gaps,
    library,
    order::{ADMISSION, Parameters, Stage, configures_admission},
    owners::{self, Lifetime},
    partial_export::PartialExport,
    printed,
    services::Services,
    unknown::Unknown,
    unserved::{self, Unserved},
    user,
};
use crate::{
    document::{ApplyMode, Delivery, Document},
    outcome::{Finding, Identity, Origin, Outcome, Rule, Severity, Verdict},
};

/// Returns the outcome of each document, and of each object of the context that is needed but invalid. `progress` is
/// told how many documents are done, and of how many.
///
/// # Errors
/// The control plane has failed.
pub(crate) async fn run(
    surroundings: Surroundings<'_>,
    cluster: Cluster,
    inputs: Inputs,
    options: &Options,
    progress: impl Fn(usize, usize),
) -> Result<Vec<Outcome>, Status> {
    let Inputs { documents, with, snapshot, against } = inputs;
    let mut session = Session::new(surroundings, cluster, options, &documents, !snapshot.is_empty());
    let of = |source| move |Document { value, origin, .. }| Context { value, origin: Some(origin), source };
    let snapshot = snapshot.into_iter().map(|value| Context { value, origin: None, source: Source::With });
    let mut context: Vec<Context> = snapshot
        .chain(with.into_iter().map(of(Source::With)))
        .chain(against.into_iter().map(of(Source::Against)))
        .collect();
    context.sort_by_cached_key(|context| Stage::of(&context.value));

    let values: Vec<&Value> = documents.iter().map(|document| &document.value).collect();
    library::retain_needed(&mut context, &values);
    session.borrow_definitions(&context, &values).await?;
    if !session.knows_cluster {
        session.export = PartialExport::of(&context, &options.namespace);
    }
    let all = || context.iter().map(|context| &context.value).chain(values.iter().copied());
    let stages = Parameters::of(all()).stages(&values, &options.namespace);
    session.policies = Policies::of(all());
    let is_default_range =
        |object: &Value| kind_of(object).kind == "ServiceCIDR" && Meta::of(object).name() == "kubernetes";
    session.services.knows_range =
        options.knows_service_range || context.iter().any(|context| is_default_range(&context.value));
    let is_applied = |context: &Context| {
        let mode = options
            .apply_mode
            .or_else(|| session.delivery(context.origin)?.mode)
            .or_else(|| owners::mode_of(&context.value));
        matches!(mode, Some(ApplyMode::ServerSide(_)))
    };
    if all().any(configures_admission) || context.iter().any(is_applied) {
        session.cluster.collector.keep_managed_fields();
    }
    session.services.hold(&session.cluster, all()).await;
    let mut documents: Vec<_> = stages.into_iter().zip(documents).collect();
    documents.sort_by_key(|(stage, _)| *stage);

    let (total, mut done) = (context.len() + documents.len(), 0);
    let mut advance = || {
        done += 1;
        progress(done, total);
    };
    for context in context {
        session.load(context).await?;
        advance();
    }
    for (stage, document) in documents {
        session.judge(stage, document).await?;
        advance();
    }
    for (document, applied) in std::mem::take(&mut session.early) {
        session.review(document, applied).await?;
    }
    session.outcomes.sort_by_key(|outcome| outcome.origin);
    Ok(session.outcomes)
}

/// The state of a run. Objects are identified by their keys in the store.
pub(super) struct Session<'a> {
    pub(super) surroundings: Surroundings<'a>,
    pub(super) cluster: Cluster,
    pub(super) options: &'a Options,
    pub(super) user: Arc<User>,
    pub(super) administrator: Arc<User>,
    /// Whether an object that is missing here is missing in the real cluster.
    pub(super) knows_cluster: bool,
    pub(super) controllers: Controllers,
    pub(super) services: Services,
    pub(super) gaps: Gaps,
    /// The objects that the input describes, by kind, namespace and name.
    pub(super) described: HashSet<(GroupKind, Str, Str)>,
    /// The objects that have been loaded.
    pub(super) earlier: HashMap<String, Earlier>,
    /// The objects to load once their CRD is there.
    pub(super) waiting: HashMap<GroupKind, Vec<Context>>,
    /// For each object, the first of its documents that last longest.
    pub(super) seen: HashMap<String, (Origin, Lifetime)>,
    /// The kinds whose schemas the input changes, with their CRDs.
    pub(super) changed: HashMap<GroupKind, Origin>,
    /// The kinds that have a conversion webhook.
    pub(super) converted: HashSet<GroupKind>,
    /// The namespaces whose quotas have come with their usage.
    pub(super) with_usage: HashSet<Str>,
    /// The kinds that JSON schemas define, each with the note on what its CRD lacks.
    pub(super) from_schemas: HashMap<GroupKind, Option<Finding>>,
    export: PartialExport,
    /// The documents that have stand-ins.
    pub(super) unknown: HashMap<Origin, Unknown>,
    policies: Policies,
    /// The number of generated names.
    pub(super) generated: usize,
    /// Whether a ClusterRole has been applied.
    pub(super) has_roles: bool,
    /// Whether a document has been invalid.
    has_failed: bool,
    /// The documents that were applied before all policies were.
    early: Vec<(Document, Applied)>,
    pub(super) outcomes: Vec<Outcome>,
}

impl<'a> Session<'a> {
    fn new(
        surroundings: Surroundings<'a>,
        cluster: Cluster,
        options: &'a Options,
        documents: &[Document],
        knows_cluster: bool,
    ) -> Self {
        let administrator = Arc::new(user("kubernetes-admin", &[User::MASTERS.to_owned()]));
        let mut described = HashSet::new();
        for Document { value, .. } in documents {
            let meta = Meta::of(value);
            let namespace = if meta.namespace().is_empty() { &options.namespace } else { meta.namespace() };
            // Whether the kind has namespaces is not known yet.
            described.extend([namespace, ""].map(|at| (kind_of(value).group_kind(), at.into(), meta.name().into())));
        }
        Session {
            cluster,
            options,
            user: options.user.clone().map_or_else(|| administrator.clone(), Arc::new),
            administrator,
            knows_cluster,
            controllers: Controllers::default(),
            services: Services::default(),
            gaps: Gaps::default(),
            described,
            earlier: HashMap::new(),
            waiting: HashMap::new(),
            seen: HashMap::new(),
            changed: HashMap::new(),
            converted: HashSet::new(),
            with_usage: HashSet::new(),
            surroundings,
            from_schemas: HashMap::new(),
            export: PartialExport::default(),
            unknown: HashMap::new(),
            policies: Policies::default(),
            generated: 0,
            has_roles: false,
            has_failed: false,
            early: Vec::new(),
            outcomes: Vec::new(),
        }
    }

    pub(super) fn delivery(&self, origin: Option<Origin>) -> Option<&'a Delivery> {
        self.surroundings.deliveries.get(&origin?)
    }

    async fn judge(&mut self, stage: Stage, mut document: Document) -> Result<(), Status> {
        let variables = self.delivery(Some(document.origin)).map(|delivery| &delivery.unknown);
        self.unknown.extend(Unknown::take(&mut document.value, variables).map(|unknown| (document.origin, unknown)));
        let (kind, origin) = (kind_of(&document.value), document.origin);
        if self.has_failed && self.options.stops_at_error {
            self.skip(&document, Vec::new());
            return Ok(());
        }
        let is_rejected = is_listed(&self.options.rejected, &kind);
        if is_rejected || is_listed(&self.options.skipped, &kind) {
            if stage < Stage::Others {
                self.load(Context { value: document.value.clone(), origin: Some(origin), source: Source::Skipped })
                    .await?;
            }
            let rejection = error(Rule::Kind, "kind", format!("prohibited resource kind {}", kind.kind));
            if is_rejected {
                self.conclude(document, vec![rejection.into()], None)
            } else {
                self.skip(&document, Vec::new())
            }
            return Ok(());
        }
        let Some(entry) = self.cluster.entry(&kind) else { return self.judge_unserved(document, &kind).await };
        let mut applied = self.apply(&entry, &mut document.value, (origin, stage)).await?;
        // A repeated key may be only a warning, and must then leave no gap.
        let mut of_text = plain(std::mem::take(&mut document.findings));
        if !of_text.is_empty() {
            self.relax(&mut of_text);
            (self.surroundings.revise)(origin, &identity(&document.value), &mut of_text);
        }
        applied.findings.splice(0..0, of_text);
        self.relax(&mut applied.findings);
        self.excuse(origin, &mut applied.findings);
        // Neither of these keeps the object from governing others.
        let is_harmless = |finding: &Finding| matches!(finding.rule, Rule::Authorization | Rule::DuplicateObject);
        if applied.findings.iter().any(|finding| finding.severity == Severity::Error && !is_harmless(finding)) {
            self.add_gap(&document.value, Some(origin)).await?;
        }
        if stage.is_early() {
            self.has_failed |= has_error(&applied.findings);
            self.early.push((document, applied));
            return Ok(());
        }
        self.finish(document, applied).await
    }

    async fn judge_unserved(&mut self, mut document: Document, kind: &GroupVersionKind) -> Result<(), Status> {
        let meta = Meta::of(&document.value);
        let namespace = if meta.namespace().is_empty() { &self.options.namespace } else { meta.namespace() };
        let key = format!("{} {namespace}/{}", kind.group_kind(), meta.name());
        let duplicate = self.duplicate(key, &document.value, document.origin);
        let mut findings = plain(document.findings.drain(..).chain(duplicate));
        self.relax(&mut findings);
        let correction = self.surroundings.library.corrections.get(&kind.group_kind());
        let why = match (correction, self.from_schemas.get(&kind.group_kind())) {
            (Some(right), _) => Unserved::Other(unserved::misspelled(kind, right).into()),
            // The schema of one version does not tell which others there are.
            (None, Some(gap)) => {
                findings.extend(plain(gap.clone()));
                Unserved::WithoutDefinition(
                    Finding { severity: Severity::Error, ..unserved::without_definition(kind) }.into(),
                )
            }
            (None, None) => unserved::explain(&self.cluster, &self.gaps, kind).await?,
        };
        let finding = match why {
            Unserved::WithoutDefinition(_) if self.options.ignores_missing_schemas => {
                let note = Found::from(unserved::without_definition(kind));
                if !has_error(&findings) {
                    let gaps = findings
                        .iter()
                        .filter(|finding| matches!(finding.rule, Rule::Kind | Rule::Render | Rule::Syntax));
                    self.skip(&document, gaps.cloned().chain([note]).collect());
                    return Ok(());
                }
                note
            }
            Unserved::WithoutDefinition(finding) | Unserved::Other(finding) => finding,
        };
        self.add_gap(&document.value, Some(document.origin)).await?;
        findings.push(finding);
        self.conclude(document, findings, None);
        Ok(())
    }

    /// Judges a parameter, or what one needs, by the policies that came after it.
    async fn review(&mut self, document: Document, mut applied: Applied) -> Result<(), Status> {
        if let Some((entry, object)) = self.cluster.entry(&kind_of(&document.value)).zip(applied.admitted.as_ref()) {
            let notes = self.cluster.collector.review(&self.user, &entry.row, object, applied.old.as_ref()).await;
            applied.findings.extend(findings::of_notes(&entry.row, &notes));
        }
        self.finish(document, applied).await
    }

    async fn finish(&mut self, document: Document, applied: Applied) -> Result<(), Status> {
        let Applied { mut findings, breaks, admitted, old, stored, is_repeat } = applied;
        let stored = stored.filter(|_| {
            self.options.keeps_objects && !has_error(&findings) && !self.unknown.contains_key(&document.origin)
        });
        findings.extend(plain(breaks));
        if let Some(entry) = self.cluster.entry(&kind_of(&document.value)) {
            let gaps = self.gaps.of(&entry.row, Meta::of(&document.value).namespace());
            findings.extend(plain(gaps.into_iter().filter(|gap| gap.related != Some(document.origin))));
        }
        if let Some(admitted) = &admitted {
            self.check_pods(admitted, old.as_ref(), is_repeat, &mut findings).await?;
        }
        if is_repeat {
            Doubt::Repeat.apply(&mut findings);
        }
        Doubt::Parameters(&self.export).apply(&mut findings);
        if old.is_none() && self.export.may_lack(&document.value) {
            Doubt::Usage(&self.export, Meta::of(&document.value).namespace()).apply(&mut findings);
        }
        self.qualify_by_schema(&document, &mut findings);
        // A CRD with a conversion webhook was judged by a dry run, which has no response.
        let stored = stored
            .and_then(|stored| json::decode(&stored).ok().or(admitted))
            .map(|stored| printed::repeatable(stored, &document.value));
        self.conclude(document, findings, stored);
        Ok(())
    }

    /// Notes that an invalid object leaves those unchecked that it would govern.
    pub(super) async fn add_gap(&mut self, object: &Value, origin: Option<Origin>) -> Result<(), Status> {
        let kind = kind_of(object);
        let policies = kind.kind.strip_suffix("PolicyBinding").filter(|_| kind.group == ADMISSION);
        let policies = policies.map(|start| format!("{}policies", start.to_ascii_lowercase()));
        let policy = match policies.and_then(|plural| self.cluster.listers.get(ADMISSION, &plural)) {
            Some(policies) => cluster::find(policies, "", object.str_at(&["spec", "policyName"]).unwrap_or("")).await?,
            None => None,
        };
        self.gaps.add(object, policy.as_ref(), origin);
        Ok(())
    }

    /// Makes warnings of unknown and duplicate fields, if they are allowed.
    pub(super) fn relax(&self, findings: &mut [Found]) {
        for finding in findings.iter_mut().filter(|_| self.options.allows_unknown_fields) {
            if matches!(finding.rule, Rule::UnknownField | Rule::DuplicateField) {
                finding.severity = Severity::Warning;
            }
        }
    }

    fn excuse(&self, origin: Origin, findings: &mut Vec<Found>) {
        if let Some(unknown) = self.unknown.get(&origin) {
            for found in findings.iter_mut() {
                found.is_certain |= self.policies.refuse_regardless(found, &unknown.names);
            }
            unknown.excuse(findings);
        }
    }

    fn skip(&mut self, document: &Document, mut findings: Vec<Found>) {
        let outcome = self.outcome(document.origin, &document.value, Vec::new());
        (self.surroundings.revise)(document.origin, &outcome.identity, &mut findings);
        self.outcomes.push(Outcome { verdict: Verdict::Skipped, findings: reported(findings), ..outcome });
    }

    fn conclude(&mut self, document: Document, mut findings: Vec<Found>, stored: Option<Value>) {
        findings.splice(0..0, plain(document.findings));
        self.excuse(document.origin, &mut findings);
        let outcome = self.outcome(document.origin, &document.value, findings);
        self.has_failed |= outcome.verdict == Verdict::Invalid;
        self.outcomes.push(Outcome { stored: stored.map(|stored| json::encode(&stored).into()), ..outcome });
    }

    pub(super) fn outcome(&self, origin: Origin, object: &Value, mut findings: Vec<Found>) -> Outcome {
        let identity = identity(object);
        (self.surroundings.revise)(origin, &identity, &mut findings);
        let mut findings = reported(findings);
        findings::deduplicate(&mut findings);
        if self.options.treats_warnings_as_errors {
            findings.iter_mut().for_each(|finding| finding.severity = Severity::Error);
        }
        Outcome { origin, identity, verdict: Verdict::of(&findings), findings, stored: None }
    }
}

fn identity(object: &Value) -> Identity {
    let (meta, text) = (Meta::of(object), |field| object.str_at(&[field]).unwrap_or_default().to_owned());
    let name = if meta.name().is_empty() { meta.generate_name() } else { meta.name() }.to_owned();
    Identity { api_version: text("apiVersion"), kind: text("kind"), namespace: meta.namespace().into(), name }
}

/// Returns whether a list has a kind, as `Kind` or `apiVersion/Kind`.
pub(crate) fn is_listed(list: &[String], kind: &GroupVersionKind) -> bool {
    list.iter().any(|listed| match listed.rsplit_once('/') {
        Some((version, name)) => kind.kind == name && kind.api_version() == version,
        None => kind.kind == *listed,
    })
}
