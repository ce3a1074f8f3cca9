//! Reads every stored object through the listers that a server would use, a page at a time.

use std::{
    collections::{BTreeSet, HashMap},
    fmt::Display,
    sync::Arc,
};

use apiextensions::impact::{CrdChange, Impact, StoredPages, decode_stored};
use apimachinery::{
    Value,
    codec::{json, protobuf},
    meta::{GroupResource, GvkRef, ip},
    schema::{self, builtin},
};
use auth::User;
use configuration::config::Config;
use registry::{Backing, Lister, Listers, resource::WriteContext};
use storage::{Error, KeyValue, Range, compressed, embedded};

use super::{
    quota::Sizes,
    release::ClusterRelease,
    report::{Report, counted},
};
use crate::commands::progress::Progress;

/// The number of errors that are listed for one resource, and of unknown key prefixes.
const MAX_LISTED: usize = 100;
/// The prefixes of the keys that servers keep for themselves.
const INTERNAL: [&str; 5] = ["deletedkinds", "masterleases", "peerserverleases", "ranges", "revocations"];

/// What the objects tell about the cluster as a whole.
#[derive(Default)]
pub(super) struct Survey {
    pub(super) release: ClusterRelease,
    pub(super) sizes: HashMap<GroupResource, Sizes>,
}

/// A pass over all keys.
struct Scan<'a> {
    backing: &'a Backing,
    report: Report,
    survey: Survey,
    progress: Progress,
    /// The key prefixes that have an owner.
    known: BTreeSet<String>,
    /// The number of resources that have objects.
    resources: usize,
    /// The number of errors in the current resource.
    errors: usize,
    /// The listers of the custom resources that the current page defines, and what their CRDs erase.
    custom: Vec<(Arc<Lister>, CrdChange)>,
}

/// Reads all objects. `source` names the store in the summary.
pub(super) async fn check(config: &Config, backing: &Backing, source: &str) -> (Report, Survey) {
    let mut scan = Scan {
        backing,
        report: Report::default(),
        survey: Survey::default(),
        progress: Progress::start("reading", "objects"),
        known: INTERNAL.iter().map(|name| format!("{}/{name}/", backing.root)).collect(),
        resources: 0,
        errors: 0,
        custom: Vec::new(),
    };
    if let Err(error) = scan.all(config).await {
        scan.report.outage(format!("cannot read all objects from {source}: {error}"));
        scan.report.is_incomplete = true;
    }
    let (objects, resources) = (counted(scan.report.objects, "object"), counted(scan.resources, "resource"));
    scan.report.coverage = format!("Read {objects} of {resources} from {source}.");
    (scan.report, scan.survey)
}

impl Scan<'_> {
    async fn all(&mut self, config: &Config) -> Result<(), Error> {
        let settings = &self.backing.settings;
        apimachinery::compatibility::set_release(settings.versions.binary());
        let range = config.services.cluster_ip_ranges.first();
        let mut rows = kube_core::resources_for(settings, range.map_or(ip::Family::V4, |r| ip::family(r.network)));
        rows.extend([apiextensions::row(), aggregator::api_services()]);
        let mut listers: Vec<Arc<Lister>> = Listers::idle(&rows, self.backing).values().cloned().collect();
        listers.sort_by(|a, b| a.prefix().cmp(b.prefix()));
        for lister in listers {
            let count = self.resource(&lister, None).await?;
            let is_served = rows.iter().any(|row| row.storage_path == lister.row.storage_path && settings.serves(row));
            if count > 0 && !is_served {
                self.unserved(count, lister.prefix());
            }
        }
        self.unknown_keys().await
    }

    /// Reads one resource's objects, and those of the custom resources that they define. Returns their number.
    async fn resource(&mut self, lister: &Lister, pending: Option<&CrdChange>) -> Result<usize, Error> {
        self.known.insert(lister.prefix().to_owned());
        let (mut pages, mut impact, mut count, mut errors) = (StoredPages::new(lister), Impact::default(), 0, 0);
        while let Some(page) = pages.next_page().await? {
            self.errors = errors;
            page.iter().for_each(|stored| self.object(lister, stored));
            errors = self.errors;
            if let Some(pending) = pending {
                for object in page.iter().filter_map(|stored| decode_stored(&stored.value)) {
                    impact.add(&object, pending.effects(&object));
                }
            }
            count += page.len();
            self.report.objects += page.len();
            self.progress.advance(page.len() as u64);
            for (custom, pending) in std::mem::take(&mut self.custom) {
                Box::pin(self.resource(&custom, Some(&pending))).await?;
            }
        }
        for sentence in impact.sentences(&format!("{}: at their next write, ", lister.group_resource())) {
            self.report.warning(sentence);
        }
        if errors > MAX_LISTED {
            let more = errors - MAX_LISTED;
            self.report.omit(more, format!("{}: {} not listed", lister.prefix(), counted(more, "further error")));
        }
        self.resources += usize::from(count > 0);
        Ok(count)
    }

    fn object(&mut self, lister: &Lister, stored: &KeyValue) {
        let (row, key) = (&lister.row, &*stored.key);
        if embedded::is_damaged(&stored.value) {
            // The store lists all of these itself.
            return;
        }
        let served = match lister.served_json(stored) {
            Ok(served) => served,
            Err(error) => return self.error(key, format_args!("unreadable: {}", error.0)),
        };
        // The events of both groups are stored with those of the core group.
        let group = if row.group == "events.k8s.io" { "" } else { row.group.as_str() };
        self.survey.sizes.entry(GroupResource::new(group, row.plural.as_str())).or_default().count(stored, &served);
        if !row.built_in {
            return;
        }
        let path = key.strip_prefix(self.backing.root.as_str()).unwrap_or(key);
        self.survey.release.observe(path, &served);
        if path == "/services/specs/default/kubernetes" {
            self.report.service_addresses = assembly::cluster_ips(&json::decode(&served).unwrap_or_default());
        }
        let lost = compressed::unpack(&stored.value).map(|plain| unknown_fields(&plain)).unwrap_or_default();
        if !lost.is_empty() {
            self.error(key, format_args!("has fields that this server would drop: {}", lost.join(", ")));
        }
        if !["apiextensions.k8s.io", "admissionregistration.k8s.io"].contains(&row.group.as_str()) {
            return;
        }
        let object = match json::decode(&served) {
            Ok(object) => object,
            Err(error) => return self.error(key, format_args!("unreadable: {error}")),
        };
        self.expressions(lister, key, &object);
        if row.group == "apiextensions.k8s.io" {
            let inspection = apiextensions::inspect(&object, self.backing);
            inspection.rule_errors.iter().for_each(|error| self.error(key, error));
            let pending = |lister| (lister, CrdChange::pending(&object, &self.backing.settings.features));
            self.custom.extend(inspection.lister.map(pending));
        }
    }

    /// Reports the expressions of policies and webhooks, and the patterns of schemas, that do not compile. A stored
    /// object may break other rules for new objects, and still work.
    fn expressions(&mut self, lister: &Lister, key: &str, object: &Value) {
        let (row, user, features) = (&lister.row, &User::loopback(), &self.backing.settings.features);
        let cx =
            WriteContext { group: &row.group, version: &row.version, namespace: "", subresource: "", user, features };
        let is_definition = row.group == "apiextensions.k8s.io";
        let is_compiled = |field: &str| match is_definition {
            true => field.ends_with(".pattern"),
            false => field.ends_with(".expression") || field.ends_with("Expression"),
        };
        for error in row.strategy.validate(&cx, object).iter().filter(|error| is_compiled(&error.field)) {
            self.error(key, error);
        }
    }

    fn error(&mut self, key: &str, what: impl Display) {
        self.errors += 1;
        if self.errors <= MAX_LISTED {
            self.report.error(format!("{key}: {what}"));
        }
    }

    fn unserved(&mut self, count: usize, prefix: &str) {
        self.report.warning(format!(
            "{prefix}: {} would be kept but not served; the API is disabled (see --runtime-config and \
             --feature-gates), was removed, or belongs to another program",
            counted(count, "key")
        ));
    }

    /// Finds the keys that belong to no resource. It reads one key of each prefix, and skips the rest.
    async fn unknown_keys(&mut self) -> Result<(), Error> {
        let (store, root) = (&self.backing.store, format!("{}/", self.backing.root));
        let (mut start, mut listed) = (None, 0);
        while listed < MAX_LISTED {
            let page = store.range(Range { prefix: root.clone(), start, limit: 1, at: None }).await?;
            let Some(KeyValue { key, .. }) = page.items.first() else { return Ok(()) };
            let prefix = self.prefix_of(key, root.len());
            // `0` follows `/`.
            start = Some(prefix.strip_suffix('/').map_or(format!("{key}\0"), |stem| format!("{stem}0")));
            if !self.known.contains(prefix) {
                let count = if prefix.ends_with('/') { store.count(prefix).await? } else { 1 };
                self.unserved(count, prefix);
                listed += 1;
            }
        }
        self.report.warning(format!("only the first {MAX_LISTED} key prefixes that are not served are listed"));
        Ok(())
    }

    /// Returns the prefix of a key that stands for its resource, or the whole key if it has none.
    fn prefix_of<'k>(&self, key: &'k str, root: usize) -> &'k str {
        let mut prefixes = key[root..].match_indices('/').map(|(at, _)| &key[..=root + at]).enumerate();
        let found = prefixes.find(|(depth, prefix)| {
            let next = self.known.range((*prefix).to_owned()..).next();
            let is_group = *depth == 0 && prefix[root..].contains('.');
            next.is_some_and(|known| known == prefix)
                || !is_group && next.is_none_or(|known| !known.starts_with(prefix))
        });
        found.map_or(key, |(_, prefix)| prefix)
    }
}

/// Returns the fields of a readable built-in object that its type does not have here, as after a newer release.
fn unknown_fields(stored: &[u8]) -> Vec<String> {
    if stored.starts_with(protobuf::MAGIC) {
        return protobuf::unknown_fields(stored).unwrap_or_default();
    }
    let of_json = || {
        let object = json::decode(stored).ok()?;
        let (api_version, kind) = (object.str_at(&["apiVersion"])?, object.str_at(&["kind"])?);
        let (group, version) = api_version.rsplit_once('/').unwrap_or(("", api_version));
        let shape = builtin::schema_of(GvkRef::new(group, version, kind))?;
        Some(schema::decode(shape, object).ok()?.1)
    };
    of_json().unwrap_or_default()
}
