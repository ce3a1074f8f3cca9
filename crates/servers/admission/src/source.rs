//! The compiled policies and bindings currently in effect.
//!
//! They are read from the watch caches, so a policy takes effect on the first request after its creation. A policy is
//! compiled on first use and cached while its spec is unchanged and a binding references it.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use apimachinery::{
    Str, Value,
    codec::scan,
    meta::{Meta, status::Status},
};
use arc_swap::ArcSwapOption;
use cel::SelectorSupport;
use generic_server::offload;
use histograms::owned::{Owner, Owners};
use registry::{Derived, Lister, features::FeatureGate, resource::Resource};
use storage::cache::{Object, Snapshot};
use tokio::sync::Mutex;

use crate::{
    activation::Variable,
    compile::Compiler,
    conditions::Conditions,
    manifest::{self, Loaded, Static},
    matching::{Matches, is_of_policies},
    params::{ParamKind, ParamRef},
};

/// The program that one policy kind runs on matching writes.
pub(crate) trait PolicyProgram: Send + Sync + Sized {
    /// Compiles the program.
    fn of(spec: &Value, compiler: &mut Compiler) -> Self;
}

/// A compiled policy.
pub(crate) struct Policy<W> {
    pub(crate) name: Str,
    /// Whether evaluation errors reject the write.
    pub(crate) fail: bool,
    pub(crate) matches: Matches,
    pub(crate) param_kind: Option<ParamKind>,
    pub(crate) conditions: Conditions,
    pub(crate) variables: Vec<Variable>,
    pub(crate) work: W,
    _series: Owner,
}

impl<W: PolicyProgram> Policy<W> {
    /// Compiles a policy, with or without selector support in its expressions.
    pub(crate) fn of(policy: &Value, selectors: SelectorSupport, owners: &Owners) -> Self {
        let spec = policy.get("spec").unwrap_or(&Value::Null);
        let param_kind = ParamKind::of(spec);
        let mut compiler = Compiler::new(param_kind.is_some(), true).with_selectors(selectors);
        let variables = Variable::all_of(spec, &mut compiler);
        Policy {
            name: Meta::of(policy).name().into(),
            fail: spec.str_at(&["failurePolicy"]) != Some("Ignore"),
            matches: Matches::of(spec.get("matchConstraints").unwrap_or(&Value::Null)),
            conditions: Conditions::of(spec, param_kind.is_some(), selectors),
            param_kind,
            variables,
            work: W::of(spec, &mut compiler),
            _series: owners.add(&[Meta::of(policy).name()]),
        }
    }
}

/// A binding.
#[derive(Debug)]
pub(crate) struct Binding {
    pub(crate) name: Str,
    policy: Str,
    pub(crate) matches: Option<Matches>,
    pub(crate) param_ref: Option<ParamRef>,
    /// The validation actions; empty for mutations.
    pub(crate) actions: Vec<Str>,
    _series: Owner,
}

impl Binding {
    pub(crate) fn of(binding: &Value, owners: &Owners) -> Self {
        let spec = binding.get("spec").unwrap_or(&Value::Null);
        let actions = spec.get("validationActions").and_then(Value::as_array).unwrap_or_default();
        let (name, policy) = (Meta::of(binding).name(), spec.str_at(&["policyName"]).unwrap_or_default());
        Binding {
            name: name.into(),
            policy: policy.into(),
            matches: spec.get("matchResources").filter(|m| !m.is_null()).map(Matches::of),
            param_ref: ParamRef::of(spec),
            actions: actions.iter().filter_map(Value::as_shared_str).cloned().collect(),
            _series: owners.add(&[policy, name]),
        }
    }
}

/// A policy with its bindings, by name.
pub(crate) struct Hook<W> {
    pub(crate) policy: Arc<Policy<W>>,
    pub(crate) bindings: Vec<Arc<Binding>>,
}

impl<W> Clone for Hook<W> {
    fn clone(&self) -> Self {
        Hook { policy: self.policy.clone(), bindings: self.bindings.clone() }
    }
}

impl<W: PolicyProgram> Hook<W> {
    /// Compiles the manifest policies, with their bindings.
    pub(crate) fn all_of(loaded: Loaded, selectors: SelectorSupport, owners: &Owners) -> Vec<Self> {
        let mut bindings = by_policy(loaded.bindings.iter().map(|binding| Arc::new(Binding::of(binding, owners))));
        let hooks = loaded.objects.iter().map(|policy| {
            let policy = Arc::new(Policy::of(policy, selectors, owners));
            Hook { bindings: bindings.remove(&policy.name).unwrap_or_default(), policy }
        });
        hooks.collect()
    }
}

/// Returns whether expressions in a lister's objects can authorize with selectors.
pub(crate) fn selector_support(lister: &Lister) -> SelectorSupport {
    SelectorSupport::of(lister.settings().features.enabled(FeatureGate::AuthorizeWithSelectors))
}

fn by_policy(bindings: impl Iterator<Item = Arc<Binding>>) -> BTreeMap<Str, Vec<Arc<Binding>>> {
    let mut by_policy: BTreeMap<Str, Vec<Arc<Binding>>> = BTreeMap::new();
    for binding in bindings {
        by_policy.entry(binding.policy.clone()).or_default().push(binding);
    }
    by_policy
}

/// The policies of one kind.
pub(crate) struct PolicySource<W> {
    policies: Arc<Lister>,
    bindings: Arc<Lister>,
    /// The policies from manifests.
    files: Option<Arc<Static<Hook<W>>>>,
    state: ArcSwapOption<State<W>>,
    /// The parsed bindings. Also held while policies are compiled, so that each is compiled once.
    parsed: Mutex<Derived<Arc<Binding>>>,
    /// The owners of metric series.
    owners: Owners,
}

type Hooks<W> = Arc<Vec<Hook<W>>>;

/// A snapshot of the caches and manifests, and the policies compiled from it.
struct State<W> {
    policies: Snapshot,
    bindings: Snapshot,
    files: Option<Hooks<W>>,
    hooks: Hooks<W>,
    /// The compiled policies, by name.
    compiled: HashMap<Str, Compiled<W>>,
}

/// A policy with the last stored object that had its spec.
struct Compiled<W>(Arc<Object>, Arc<Policy<W>>);

/// Returns whether two objects have the same text in a top-level field.
pub(crate) fn agree_in(field: &str, a: &Arc<Object>, b: &Arc<Object>) -> bool {
    Arc::ptr_eq(a, b) || scan::field(&a.json(), &[field]) == scan::field(&b.json(), &[field])
}

impl<W: PolicyProgram> PolicySource<W> {
    pub(crate) fn new(
        policies: Arc<Lister>,
        bindings: Arc<Lister>,
        files: Option<Arc<Static<Hook<W>>>>,
        owners: Owners,
    ) -> Self {
        PolicySource { policies, bindings, files, state: ArcSwapOption::empty(), parsed: Mutex::default(), owners }
    }

    /// Returns the policies that may apply to writes of a row: manifest policies first, then bound policies by name;
    /// `None` if there are none. Only manifest policies apply to policies themselves, to prevent lockout.
    ///
    /// # Errors
    /// 503 until the caches have synced, and while a binding or its policy is unreadable.
    pub(crate) async fn hooks(&self, row: &Resource) -> Result<Option<Hooks<W>>, Status> {
        let files = manifest::current(self.files.as_ref());
        if is_of_policies(row) {
            return Ok(files);
        }
        let bindings = self.bindings.synced().await?;
        if bindings.is_empty() {
            // Release the policies compiled for deleted bindings.
            if self.state.load().is_some() {
                self.state.store(None);
                *self.parsed.lock().await = Derived::default();
            }
            return Ok(files);
        }
        let hooks = self.of(&bindings, &self.policies.synced().await?, files).await?;
        Ok((!hooks.is_empty()).then_some(hooks))
    }

    async fn of(&self, bindings: &Snapshot, policies: &Snapshot, files: Option<Hooks<W>>) -> Result<Hooks<W>, Status> {
        let as_pointer = |files: &Option<Hooks<W>>| files.as_ref().map(Arc::as_ptr);
        let shows = |state: &State<W>| {
            let same_files = as_pointer(&state.files) == as_pointer(&files);
            same_files && state.bindings.shares(bindings) && state.policies.shares(policies)
        };
        if let Some(state) = &*self.state.load()
            && shows(state)
        {
            return Ok(state.hooks.clone());
        }
        let mut parsed = self.parsed.lock().await;
        let before = self.state.load_full();
        if let Some(state) = before.as_ref().filter(|state| shows(state)) {
            return Ok(state.hooks.clone());
        }
        // Estimate the work per binding as an equivalent object size in bytes.
        let compile = || self.compile(&mut parsed, bindings, policies, files.clone(), before.as_deref());
        let state = offload::once(bindings.len() << 10, compile)?;
        let hooks = state.hooks.clone();
        self.state.store(Some(Arc::new(state)));
        Ok(hooks)
    }

    fn compile(
        &self,
        parsed: &mut Derived<Arc<Binding>>,
        bindings: &Snapshot,
        policies: &Snapshot,
        files: Option<Hooks<W>>,
        before: Option<&State<W>>,
    ) -> Result<State<W>, Status> {
        parsed.update(&self.bindings, bindings, |object, _| {
            Ok(Some(Arc::new(Binding::of(&self.bindings.decode(&object.json())?, &self.owners))))
        });
        let found: Vec<&Arc<Binding>> = parsed.values().collect::<Result<_, Status>>()?;
        let selectors = selector_support(&self.policies);
        let mut compiled = HashMap::new();
        let mut hooks = Vec::new();
        for (name, bindings) in by_policy(found.into_iter().cloned()) {
            let key = self.policies.key("", &name);
            let Some(entry) = policies.get(&key) else { continue };
            let object = self.policies.readable(entry)?;
            let known = before.and_then(|state| state.compiled.get(&name));
            let policy = match known.filter(|known| agree_in("spec", &known.0, object)) {
                Some(known) => known.1.clone(),
                None => {
                    let value = self.policies.decode(&object.json())?;
                    Arc::new(offload::once(object.json_len(), || Policy::of(&value, selectors, &self.owners)))
                }
            };
            compiled.insert(name, Compiled(object.clone(), policy.clone()));
            hooks.push(Hook { policy, bindings });
        }
        let hooks = files.iter().flat_map(|files| files.iter().cloned()).chain(hooks).collect();
        Ok(State { policies: policies.clone(), bindings: bindings.clone(), files, hooks: Arc::new(hooks), compiled })
    }
}
