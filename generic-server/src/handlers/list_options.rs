//! ListOptions: selectors, revision, and limit.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use apimachinery::{
    Str, Value,
    compatibility::Change,
    meta::{
        field_error::FieldError,
        gvk::GroupKind,
        selector::{FieldSelector, LabelSelector, Operator},
        status::Status,
    },
};
use registry::{
    features::{FeatureGate, Features},
    metadata,
    options::parse_int,
    resource::Resource,
};
use storage::{
    Revision,
    cache::{Fields, Filter, Labels, Object, ReadAt, Term},
};

use super::{continue_token::ContinueToken, point_in_time, shard::Shard};
use crate::request::Request;

/// The options of a list, watch or collection delete.
pub(super) struct ListOptions {
    /// The selection.
    pub selection: Arc<Selection>,
    /// The resourceVersion as sent.
    pub resource_version: Str,
    /// `Exact`, `NotOlderThan` or empty.
    pub version_match: Str,
    /// The point in time to list at.
    pub at: Option<SystemTime>,
    /// The maximum objects per response; 0 means unlimited.
    pub limit: usize,
    /// The position where a list resumes.
    pub continuation: Option<ContinueToken>,
    /// Whether a watch requests bookmarks.
    pub bookmarks: bool,
    /// Whether a watch starts with the current state.
    pub send_initial_events: Option<bool>,
    /// How long a watch lasts.
    pub timeout: Option<Duration>,
}

/// Label and field selectors, resolved against a row.
#[derive(Debug)]
pub(super) struct Selection {
    labels: LabelSelector,
    /// Terms on metadata.name, metadata.namespace and the row's selectable fields.
    fields: Vec<(Place, Str, bool)>,
    /// The requested shard, if any.
    shard: Option<Shard>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    Name,
    Namespace,
    Field(usize),
}

impl Selection {
    /// Returns whether everything is selected.
    pub(super) fn is_everything(&self) -> bool {
        self.labels.is_everything() && self.fields.is_empty() && self.shard.is_none()
    }

    /// Returns the shard selector for the list metadata, if any.
    pub(super) fn shard(&self) -> Option<String> {
        self.shard.as_ref().map(Shard::text)
    }

    /// Returns whether the selection is valid in a request for this one name: it pins that name or has no field terms.
    pub(super) fn is_of(&self, name: &str) -> bool {
        self.fields.is_empty() || self.name() == Some(name)
    }

    /// Returns the pinned name, if any.
    pub(super) fn name(&self) -> Option<&str> {
        self.fields.iter().find(|(place, _, equal)| *place == Place::Name && *equal).map(|(_, value, _)| value.as_str())
    }

    /// Returns whether the selection depends on more than name and namespace, which are the same in all versions of an
    /// object.
    pub(super) fn looks_into_objects(&self) -> bool {
        !self.labels.is_everything() || self.fields.iter().any(|(place, ..)| matches!(place, Place::Field(_)))
    }

    /// Returns the version-independent part of the selection.
    pub(super) fn of_names(&self) -> Selection {
        let fields = self.fields.iter().filter(|(place, ..)| !matches!(place, Place::Field(_)));
        Selection { labels: LabelSelector::default(), fields: fields.cloned().collect(), shard: self.shard.clone() }
    }

    /// Returns whether an object matches, given its labels and fields in the requested version.
    pub(super) fn matches_with(&self, object: &Object, labels: &Labels, fields: &Fields) -> bool {
        let namespace = object.namespace().unwrap_or("");
        self.matches_parts(object.name(), namespace, |i| fields.get(i).unwrap_or_default(), |key| labels.get(key))
            && self.shard.as_ref().is_none_or(|shard| shard.matches(object))
    }

    /// Returns whether an object matches by its stored metadata, whatever its other fields are.
    pub(super) fn matches_metadata(&self, object: &Object) -> bool {
        self.of_names().matches(object) && self.labels.matches_with(|key| object.labels().get(key))
    }

    /// Returns whether an uncached object matches. Its row has no selectable fields of its own.
    pub(super) fn matches_value(&self, object: &Value) -> bool {
        let metadata = |member: &str| object.str_at(&["metadata", member]).unwrap_or_default();
        let label = |key: &str| object.str_at(&["metadata", "labels", key]);
        self.matches_parts(metadata("name"), metadata("namespace"), |_| "", label)
            && self.shard.as_ref().is_none_or(|shard| shard.matches_value(object))
    }

    fn matches_parts<'o>(
        &self,
        name: &'o str,
        namespace: &'o str,
        field: impl Fn(usize) -> &'o str,
        label: impl Fn(&str) -> Option<&'o str>,
    ) -> bool {
        let fields = self.fields.iter().all(|(place, value, equal)| {
            let found = match place {
                Place::Name => name,
                Place::Namespace => namespace,
                Place::Field(i) => field(*i),
            };
            (found == value.as_str()) == *equal
        });
        fields && (self.labels.is_everything() || self.labels.matches_with(label))
    }
}

impl Filter for Selection {
    fn matches(&self, object: &Object) -> bool {
        let namespace = object.namespace().unwrap_or("");
        self.matches_parts(object.name(), namespace, |i| object.field(i), |key| object.labels().get(key))
            && self.shard.as_ref().is_none_or(|shard| shard.matches(object))
    }

    fn terms(&self) -> Vec<Term> {
        let fields = self.fields.iter().filter_map(|(place, value, equal)| match place {
            Place::Field(i) if *equal => Some(Term::Field(*i, value.clone())),
            _ => None,
        });
        let labels = self.labels.requirements().iter().filter_map(|requirement| match requirement.operator() {
            Operator::In | Operator::Equals | Operator::DoubleEquals => match requirement.values() {
                [value] => Some(Term::Label(requirement.key().clone(), value.clone())),
                _ => None,
            },
            _ => None,
        });
        fields.chain(labels).collect()
    }
}

impl ListOptions {
    /// Reads and validates the query.
    pub(super) fn read(request: &Request, row: &Resource, watch: bool, features: &Features) -> Result<Self, Status> {
        let options = Self::read_whole(request, row, watch, features)?;
        if watch { Ok(options) } else { options.continued(request) }
    }

    /// Adds the continue token. Upstream leaves it to the storage, so a request's other mistakes are reported first.
    pub(super) fn continued(mut self, request: &Request) -> Result<Self, Status> {
        let token = request.query.get("continue").unwrap_or("");
        if !token.is_empty() {
            self.continuation = Some(ContinueToken::open(token)?);
            if !matches!(self.resource_version.as_str(), "" | "0") {
                return Err(Status::bad_request("specifying resource version is not allowed when using continue"));
            }
        }
        Ok(self)
    }

    /// Reads the options without pagination, ignoring any continue token.
    pub(super) fn read_whole(
        request: &Request,
        row: &Resource,
        watch: bool,
        features: &Features,
    ) -> Result<Self, Status> {
        let query = &request.query;
        let text = |key: &str| Str::from(query.get(key).unwrap_or(""));
        let limit = query.get("limit").map_or(Ok(0), parse_int)?;
        let timeout = query.get("timeoutSeconds").map(parse_int).transpose()?;
        let labels = LabelSelector::parse(query.get("labelSelector").unwrap_or(""))
            .map_err(|e| Status::bad_request(e.to_string()))?;
        let fields = FieldSelector::parse(query.get("fieldSelector").unwrap_or(""))
            .map_err(|e| Status::bad_request(e.to_string()))?;
        let send_initial_events = query.has("sendInitialEvents").then(|| query.flag("sendInitialEvents"));
        let (version, version_match, token) = (text("resourceVersion"), text("resourceVersionMatch"), text("continue"));
        let mut errors = Vec::new();
        validate(watch, &version, &version_match, &token, send_initial_events, &mut errors);
        if watch && send_initial_events.is_some() && !features.enabled(FeatureGate::WatchList) {
            let why = "sendInitialEvents is forbidden for watch unless the WatchList feature gate is enabled";
            errors.push(FieldError::forbidden("sendInitialEvents", why));
        }
        if !errors.is_empty() {
            return Err(Status::invalid(&GroupKind::new("meta.k8s.io", "ListOptions"), "", errors));
        }
        let fields = resolve_fields(&fields, row)?;
        Ok(ListOptions {
            selection: Arc::new(Selection { labels, fields, shard: shard(request, features)? }),
            resource_version: version,
            version_match,
            at: point_in_time::moment(request)?,
            limit: usize::try_from(limit).unwrap_or(0),
            continuation: None,
            bookmarks: query.flag("allowWatchBookmarks"),
            send_initial_events,
            timeout: timeout.filter(|t| *t != 0).map(seconds),
        })
    }

    /// Returns the state that a list requests.
    pub(super) fn read_at(&self) -> Result<ReadAt, Status> {
        if let Some(continuation) = &self.continuation {
            return Ok(continuation.revision.map_or(ReadAt::Latest, ReadAt::Exact));
        }
        let version = self.resource_version.as_str();
        Ok(match (version, self.version_match.as_str()) {
            ("", _) => ReadAt::Latest,
            ("0", _) => ReadAt::Any,
            (version, "Exact") => ReadAt::Exact(parse_resource_version(version)?),
            (version, "") if self.limit > 0 => ReadAt::Exact(parse_resource_version(version)?),
            (version, _) => ReadAt::NotOlderThan(parse_resource_version(version)?),
        })
    }
}

/// Returns the requested shard, if the feature is enabled.
fn shard(request: &Request, features: &Features) -> Result<Option<Shard>, Status> {
    let text = request.query.get("shardSelector").filter(|text| !text.is_empty());
    let Some(text) = text.filter(|_| features.enabled(FeatureGate::ShardedListAndWatch)) else { return Ok(None) };
    let refused = |why: String| {
        let message = format!("invalid shard selector: {why}");
        if features.enabled(Change::ShardSelectorBadRequest) {
            Status::bad_request(message)
        } else {
            request.audit.client_error(Status::unknown_error(message))
        }
    };
    Shard::parse(text).map(Some).map_err(refused)
}

/// Converts seconds to a duration as Go does, wrapping beyond 292 years. Negative results become zero.
fn seconds(seconds: i64) -> Duration {
    let nanoseconds = seconds.wrapping_mul(1_000_000_000);
    Duration::from_nanos(u64::try_from(nanoseconds).unwrap_or(0))
}

/// Parses a resourceVersion, returning a 400 if it is invalid.
pub(super) fn parse_resource_version(text: &str) -> Result<Revision, Status> {
    parse_revision(text).map_err(|error| Status::bad_request(format!("invalid resource version: {error}")))
}

/// Parses a resourceVersion, returning a field error if it is invalid.
pub(super) fn parse_revision(text: &str) -> Result<Revision, FieldError> {
    metadata::parse_version(text).map_err(|why| FieldError::invalid("resourceVersion", text, why.to_string()))
}

fn validate(
    watch: bool,
    version: &str,
    version_match: &str,
    token: &str,
    initial: Option<bool>,
    errors: &mut Vec<FieldError>,
) {
    let forbidden = |field: &str, why: &str| FieldError::forbidden(field, why);
    if !version_match.is_empty() {
        if watch {
            if initial.is_none() {
                errors.push(forbidden(
                    "resourceVersionMatch",
                    "resourceVersionMatch is forbidden for watch unless sendInitialEvents is provided",
                ));
            }
        } else {
            if version.is_empty() {
                errors.push(forbidden(
                    "resourceVersionMatch",
                    "resourceVersionMatch is forbidden unless resourceVersion is provided",
                ));
            }
            if !token.is_empty() {
                errors.push(forbidden(
                    "resourceVersionMatch",
                    "resourceVersionMatch is forbidden when continue is provided",
                ));
            }
            if !matches!(version_match, "Exact" | "NotOlderThan") {
                let known = ["Exact", "NotOlderThan", ""];
                errors.push(FieldError::not_supported("resourceVersionMatch", version_match, known));
            }
            if version_match == "Exact" && version == "0" {
                errors.push(forbidden(
                    "resourceVersionMatch",
                    "resourceVersionMatch \"exact\" is forbidden for resourceVersion \"0\"",
                ));
            }
        }
    }
    match (watch, initial) {
        (false, Some(_)) => errors.push(forbidden("sendInitialEvents", "sendInitialEvents is forbidden for list")),
        (true, Some(_)) if version_match != "NotOlderThan" => errors.push(forbidden(
            "resourceVersionMatch",
            "sendInitialEvents requires setting resourceVersionMatch to NotOlderThan",
        )),
        _ => {}
    }
    if watch && !matches!(version_match, "" | "NotOlderThan") {
        errors.push(FieldError::not_supported("resourceVersionMatch", version_match, ["NotOlderThan"]));
    }
    if watch && !version_match.is_empty() && !token.is_empty() {
        errors.push(forbidden("resourceVersionMatch", "resourceVersionMatch is forbidden when continue is provided"));
    }
}

fn resolve_fields(selector: &FieldSelector, row: &Resource) -> Result<Vec<(Place, Str, bool)>, Status> {
    selector
        .terms()
        .iter()
        .map(|term| {
            if let Some(why) = row.refuse_field(&term.field) {
                return Err(Status::bad_request(why));
            }
            let place = match term.field.as_str() {
                "metadata.name" => Place::Name,
                "metadata.namespace" => Place::Namespace,
                field => match row.selectable_fields.iter().position(|f| f.name == field) {
                    Some(i) => Place::Field(i),
                    None => return Err(Status::bad_request(format!("field label not supported: {field}"))),
                },
            };
            Ok((place, term.value.clone(), term.equal))
        })
        .collect()
}
