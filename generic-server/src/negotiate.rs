//! Content negotiation: which media type, and which form of an object, a client accepts.

use apimachinery::{
    codec::Media,
    compatibility::Change,
    meta::{GvkRef, status::Status},
};
use http::Extensions;

/// A request extension indicating that CBOR is enabled (the CBORServingAndStorage feature gate).
#[derive(Clone, Copy, Debug)]
pub(crate) struct ServesCbor;

impl ServesCbor {
    /// Returns whether the server serves CBOR.
    pub(crate) fn is_in(extensions: &Extensions) -> bool {
        extensions.get::<ServesCbor>().is_some()
    }
}

/// The encodings that every server supports.
const BASE_MEDIA: &[Media] = &[Media::Json, Media::Yaml, Media::Protobuf];
const ALL_MEDIA: &[Media] = &[Media::Json, Media::Yaml, Media::Protobuf, Media::Cbor];

/// Returns the encodings that the body of a request with these extensions may have.
pub(crate) fn readable_media(extensions: &Extensions) -> &'static [Media] {
    if ServesCbor::is_in(extensions) { ALL_MEDIA } else { BASE_MEDIA }
}

/// Returns the encoding that a Content-Type names, if it is allowed. A missing header means JSON.
pub(crate) fn request_media(header: Option<&str>, allowed: &[Media]) -> Option<Media> {
    let header = header.unwrap_or("");
    if header.is_empty() {
        return Some(Media::Json);
    }
    let name = media_type::name(header)?;
    allowed.iter().copied().find(|m| m.name() == name)
}

/// The response formats that an endpoint supports.
#[derive(Clone, Copy, Debug)]
pub struct Offer {
    /// The encodings; the first is the default.
    pub media: &'static [Media],
    /// The encodings of the whole object; other forms support all.
    pub whole: &'static [Media],
    /// Whether CBOR is added to both lists when the server supports it.
    pub cbor: bool,
    /// Whether a router checks the media types first, before any parameters.
    pub routed: bool,
    /// Whether objects can also be sent as metadata alone, and as tables.
    pub transforms: bool,
    /// Whether the objects have no table form.
    pub tableless: bool,
    /// Whether the response is streamed text, which the router accepts but negotiation never selects.
    pub streamed: bool,
    /// The kinds of this endpoint's own aggregated form, current version first.
    pub aggregated: &'static [GvkRef<'static>],
}

impl Offer {
    /// The offer for stored built-in objects.
    pub const OBJECTS: Offer = Offer {
        media: BASE_MEDIA,
        whole: BASE_MEDIA,
        cbor: true,
        routed: true,
        transforms: true,
        tableless: false,
        streamed: false,
        aggregated: &[],
    };
    /// The offer for custom resources. Only their metadata and errors have a protobuf form, so a clause that requests
    /// the objects as protobuf is skipped.
    pub const CUSTOM: Offer = Offer { whole: &[Media::Json, Media::Yaml], routed: false, ..Offer::OBJECTS };
    /// The offer for posted documents that are never stored and for parts of objects, which have no tables.
    pub const TABLELESS: Offer = Offer { tableless: true, ..Offer::OBJECTS };
    /// The offer for text that is requested like an object.
    pub const STREAM: Offer = Offer { streamed: true, ..Offer::TABLELESS };
    /// The offer for documents with no other form.
    pub const PLAIN: Offer = Offer { transforms: false, ..Offer::OBJECTS };
    /// The offer for aggregated discovery.
    pub const DISCOVERY: Offer = Offer {
        routed: false,
        aggregated: &[GvkRef::new("apidiscovery.k8s.io", "v2", "APIGroupDiscoveryList")],
        ..Offer::WITHOUT_CBOR
    };
    /// The offer for aggregated discovery, including its old version.
    pub const OLD_DISCOVERY: Offer = Offer {
        aggregated: &[
            Offer::DISCOVERY.aggregated[0],
            GvkRef::new("apidiscovery.k8s.io", "v2beta1", "APIGroupDiscoveryList"),
        ],
        ..Offer::DISCOVERY
    };
    /// The offer for documents of servers that never support CBOR.
    pub const WITHOUT_CBOR: Offer = Offer { cbor: false, ..Offer::PLAIN };
    /// A JSON-only offer.
    pub const JSON: Offer = Offer { media: &[Media::Json], whole: &[Media::Json], ..Offer::WITHOUT_CBOR };

    /// Returns the offer outside a resource's handler, where only later releases have CBOR.
    pub(crate) fn outside_resources(self) -> Offer {
        Offer { cbor: Change::CBOROutsideResources.applies(), ..self }
    }

    /// Returns the offer for a request with these extensions.
    pub(crate) fn to(&self, extensions: &Extensions) -> Offer {
        Offer { cbor: self.cbor && ServesCbor::is_in(extensions), ..*self }
    }

    /// Returns the encodings; the first is the default.
    pub fn media(&self) -> impl Iterator<Item = Media> {
        self.media.iter().copied().chain(self.cbor.then_some(Media::Cbor))
    }

    /// Returns the media types that the router accepts.
    pub(crate) fn routed_names(&self) -> impl Iterator<Item = &'static str> {
        self.streamed.then_some(TEXT).into_iter().chain(self.media().map(Media::name))
    }

    /// Builds the 406 for a client that accepts none of the encodings.
    pub(crate) fn not_acceptable(&self) -> Status {
        Status::not_acceptable(&self.media().map(Media::name).collect::<Vec<_>>())
    }

    /// Returns whether an Accept header names the CBOR event stream type, if CBOR is offered. The router accepts it for
    /// lists and watches, although it has no effect.
    pub(crate) fn has_sequence(&self, accept: &str) -> bool {
        let mut names = accept.split(',').map(|clause| clause.split(';').next().unwrap_or("").trim());
        self.cbor && names.any(|name| Media::Cbor.stream_name() == Some(name))
    }

    /// Returns whether an Accept header names any of the media types as the router matches them: literally, ignoring
    /// parameters, and with only the full wildcard. An empty header accepts everything.
    pub fn has_media(&self, accept: &str) -> bool {
        let mut names = accept.split(',').map(|clause| clause.split(';').next().unwrap_or("").trim());
        accept.is_empty()
            || usual_choice(accept, self).is_some()
            || names.any(|name| name == "*/*" || self.routed_names().any(|known| known == name))
    }
}

/// The media type of streams.
const TEXT: &str = "text/plain";

/// The representation of an object in a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Form {
    /// The object itself.
    Whole,
    /// `Table`
    Table {
        /// Whether to use the old version, v1beta1.
        beta: bool,
    },
    /// `PartialObjectMetadata`
    Metadata {
        /// Whether to use the old version, v1beta1.
        beta: bool,
    },
    /// `PartialObjectMetadataList`
    MetadataList {
        /// Whether to use the old version, v1beta1.
        beta: bool,
    },
    /// The endpoint's aggregated form.
    Aggregated {
        /// Whether to use the old version, v2beta1.
        beta: bool,
    },
}

/// The result of content negotiation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Accepted {
    /// The encoding.
    pub media: Media,
    /// The form.
    pub form: Form,
    /// Whether JSON is indented.
    pub pretty: bool,
}

impl Accepted {
    /// Compact JSON of the whole object, which is served from stored bytes.
    pub const JSON: Accepted = Accepted { media: Media::Json, form: Form::Whole, pretty: false };

    /// Returns the same encoding for a whole document.
    #[must_use]
    pub fn whole(self) -> Accepted {
        Accepted { form: Form::Whole, ..self }
    }
}

/// Matches an Accept header against an offer; returns `None` if nothing matches. JSON is indented if an Accept clause,
/// the `pretty` query parameter, or (absent that parameter) the User-Agent calls for it.
pub fn negotiate(accept: Option<&str>, pretty: Option<&str>, agent: Option<&str>, offer: &Offer) -> Option<Accepted> {
    let (media, form, asked_pretty) = match accept.unwrap_or("") {
        "" => (offer.media[0], Form::Whole, false),
        accept if let Some(media) = usual_choice(accept, offer) => (media, Form::Whole, false),
        accept => {
            let clauses = clauses(accept);
            // An aggregated form, if offered, wins wherever it appears in the header.
            let aggregated =
                (!offer.aggregated.is_empty()).then(|| agree(&clauses, offer, Clause::aggregated)).flatten();
            aggregated.or_else(|| agree(&clauses, offer, Clause::form))?
        }
    };
    let pretty = asked_pretty
        || match pretty {
            None | Some("") => {
                agent.is_some_and(|a| ["curl", "Wget", "Mozilla/5.0"].iter().any(|browser| a.starts_with(browser)))
            }
            Some(flag) => apimachinery::go_text::parse_bool(flag) == Some(true),
        };
    Some(Accepted { media, form, pretty: pretty && media == Media::Json })
}

/// The Accept headers of common clients, each with the media type that it prefers (`None` for any).
const USUAL: [(&str, Option<Media>); 5] = [
    ("*/*", None),
    ("application/json", Some(Media::Json)),
    ("application/json, */*", Some(Media::Json)),
    ("application/vnd.kubernetes.protobuf, */*", Some(Media::Protobuf)),
    ("application/vnd.kubernetes.protobuf,application/json", Some(Media::Protobuf)),
];

/// Negotiates without parsing if the header is a common one and its first choice is offered.
fn usual_choice(accept: &str, offer: &Offer) -> Option<Media> {
    let media = USUAL.iter().find(|(header, _)| *header == accept)?.1.unwrap_or(offer.media[0]);
    offer.whole.contains(&media).then_some(media)
}

/// Returns the encoding and form of the first satisfiable clause, and whether it requests indentation.
fn agree<'a>(
    clauses: &[Clause<'a>],
    offer: &Offer,
    form: impl Fn(&Clause<'a>, Media, &Offer) -> Option<Form>,
) -> Option<(Media, Form, bool)> {
    clauses.iter().find_map(|clause| {
        let mut matching = offer.media().filter(|media| clause.matches(*media) && clause.knows_version(offer));
        let (media, form) = matching.find_map(|media| Some((media, form(clause, media, offer)?)))?;
        Some((media, form, clause.param("pretty") == Some("1")))
    })
}

/// The metrics exposition format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MetricsFormat<'a> {
    /// Whether to send length-prefixed `io.prometheus.client.MetricFamily` messages instead of text.
    pub(crate) protobuf: bool,
    /// The escaping scheme for characters that legacy metric names disallow. None occur, so all schemes are equivalent.
    escaping: &'a str,
}

impl<'a> MetricsFormat<'a> {
    /// Returns the client's preferred supported format, falling back to text.
    pub(crate) fn of(accept: &'a str) -> Self {
        let mut format = MetricsFormat { protobuf: false, escaping: "underscores" };
        for clause in clauses(accept) {
            let scheme = clause.params.iter().rev().find(|(key, _)| *key == "escaping").map(|(_, value)| *value);
            if let Some(scheme @ ("allow-utf-8" | "underscores" | "dots" | "values")) = scheme {
                format.escaping = scheme;
            }
            let (proto, encoding) = (clause.param("proto"), clause.param("encoding"));
            match (clause.main, clause.sub) {
                ("application", "vnd.google.protobuf")
                    if (proto, encoding) == (Some("io.prometheus.client.MetricFamily"), Some("delimited")) =>
                {
                    return MetricsFormat { protobuf: true, ..format };
                }
                ("text", "plain") if matches!(clause.param("version"), None | Some("" | "0.0.4")) => return format,
                _ => {}
            }
        }
        format
    }

    /// Returns the media type.
    pub(crate) fn name(self) -> String {
        let name = match self.protobuf {
            true => "application/vnd.google.protobuf; proto=io.prometheus.client.MetricFamily; encoding=delimited",
            false => "text/plain; version=0.0.4; charset=utf-8",
        };
        format!("{name}; escaping={}", self.escaping)
    }
}

/// A clause of an Accept header. Upstream's parser is lenient and skips what it does not understand.
struct Clause<'a> {
    main: &'a str,
    sub: &'a str,
    params: Vec<(&'a str, &'a str)>,
    quality: f32,
}

/// The maximum number of clauses that upstream sorts by insertion. This matters because its comparison is inconsistent:
/// a clause can sort both before and after another.
const FEW: usize = 12;

/// Returns whether an aggregated discovery client requests only what this server serves.
pub(crate) fn asks_for_one_server(accept: &str) -> bool {
    let mut clauses = clauses(accept).into_iter();
    let of_discovery =
        clauses.find(|clause| clause.kind().is_some_and(|kind| Offer::DISCOVERY.aggregated.contains(&kind)));
    of_discovery.is_some_and(|clause| clause.param("profile") == Some("nopeer"))
}

/// Parses the clauses, most preferred first.
fn clauses(accept: &str) -> Vec<Clause<'_>> {
    let mut clauses: Vec<Clause> = accept.split(',').filter_map(Clause::parse).collect();
    if clauses.len() > FEW {
        clauses.sort_by(|a, b| b.quality.total_cmp(&a.quality).then(a.wildcards().cmp(&b.wildcards())));
        return clauses;
    }
    for i in 1..clauses.len() {
        for j in (1..=i).rev() {
            if !clauses[j].before(&clauses[j - 1]) {
                break;
            }
            clauses.swap(j, j - 1);
        }
    }
    clauses
}

impl<'a> Clause<'a> {
    fn parse(text: &'a str) -> Option<Clause<'a>> {
        let mut parts = text.split(';');
        let (main, sub) = match parts.next()?.trim() {
            "*" => ("*", "*"),
            name => name.split_once('/').map(|(main, sub)| (main.trim(), sub.trim()))?,
        };
        if sub.contains('/') {
            return None;
        }
        let (mut params, mut quality) = (Vec::new(), 1.0);
        for (key, value) in parts.filter_map(|part| part.split_once('=')) {
            match key.trim() {
                _ if value.is_empty() || value.contains('=') => {}
                "q" => quality = value.parse().unwrap_or(0.0),
                key => params.push((key, value.trim())),
            }
        }
        Some(Clause { main, sub, params, quality })
    }

    /// Returns a parameter's value; the last one wins if it is repeated.
    fn param(&self, key: &str) -> Option<&str> {
        self.params.iter().rev().find(|(k, _)| *k == key).map(|(_, v)| *v)
    }

    fn wildcards(&self) -> usize {
        usize::from(self.main == "*") + usize::from(self.sub == "*")
    }

    fn before(&self, other: &Clause<'_>) -> bool {
        self.quality > other.quality || (self.main != "*" && other.main == "*") || (self.sub != "*" && other.sub == "*")
    }

    fn matches(&self, media: Media) -> bool {
        let (main, sub) = media.name().split_once('/').expect("a media type has a slash");
        (self.main == main && (self.sub == sub || self.sub == "*")) || (self.main == "*" && self.sub == "*")
    }

    /// Returns whether the server version that the clause requests is supported. Objects support one.
    fn knows_version(&self, offer: &Offer) -> bool {
        match self.param("sv") {
            None | Some("") => true,
            Some(version) => offer.transforms && version == "v1",
        }
    }

    /// Returns the kind that the clause requests, if it names any part of one.
    fn kind(&self) -> Option<GvkRef<'_>> {
        let [kind, group, version] = ["as", "g", "v"].map(|key| self.param(key));
        let named = kind.is_some() || group.is_some() || version.is_some();
        named.then(|| GvkRef::new(group.unwrap_or(""), version.unwrap_or(""), kind.unwrap_or("")))
    }

    fn aggregated(&self, _: Media, offer: &Offer) -> Option<Form> {
        let kind = self.kind()?;
        let at = offer.aggregated.iter().position(|offered| *offered == kind)?;
        Some(Form::Aggregated { beta: at > 0 })
    }

    /// Returns the form that the clause requests, or `None` if it is unavailable.
    fn form(&self, media: Media, offer: &Offer) -> Option<Form> {
        match self.param("stream") {
            None | Some("") => {}
            Some("watch") if media.stream_name().is_some() => {}
            Some(_) => return None,
        }
        let Some(GvkRef { group, version, kind }) = self.kind() else {
            return (media == Media::Cbor || offer.whole.contains(&media)).then_some(Form::Whole);
        };
        if !offer.transforms || group != "meta.k8s.io" {
            return None;
        }
        let beta = match version {
            "v1" => false,
            "v1beta1" => true,
            _ => return None,
        };
        match kind {
            "Table" if !offer.tableless && matches!(media, Media::Json | Media::Yaml) => Some(Form::Table { beta }),
            "PartialObjectMetadata" => Some(Form::Metadata { beta }),
            "PartialObjectMetadataList" => Some(Form::MetadataList { beta }),
            _ => None,
        }
    }
}

/// Content-Type parsing that matches Go's mime package.
mod media_type {
    /// Returns the lowercase media type, or `None` if its parameters are malformed.
    pub(super) fn name(header: &str) -> Option<String> {
        let (name, _) = header.split_once(';').unwrap_or((header, ""));
        let mut rest = header[name.len()..].trim_start();
        let mut params = std::collections::HashMap::new();
        while !rest.is_empty() && rest.trim_end() != ";" {
            let (key, value, after) = param(rest)?;
            if params.insert(key, value.clone()).is_some_and(|other| other != value) {
                return None;
            }
            rest = after.trim_start();
        }
        Some(name.trim().to_ascii_lowercase())
    }

    /// Parses a parameter with its leading semicolon, and returns it with the remainder.
    fn param(text: &str) -> Option<(String, String, &str)> {
        let (key, rest) = token(text.strip_prefix(';')?.trim_start())?;
        let rest = rest.trim_start().strip_prefix('=')?.trim_start();
        let (value, rest) = match rest.strip_prefix('"') {
            Some(quoted) => unquoted(quoted)?,
            None => token(rest).map(|(value, rest)| (value.to_owned(), rest))?,
        };
        Some((key.to_ascii_lowercase(), value, rest))
    }

    fn is_special(c: char) -> bool {
        r#"()<>@,;:\"/[]?="#.contains(c)
    }

    fn token(text: &str) -> Option<(&str, &str)> {
        let end = text.find(|c: char| !c.is_ascii_graphic() || is_special(c)).unwrap_or(text.len());
        (end > 0).then(|| text.split_at(end))
    }

    /// Returns the unescaped string up to the closing quote, and the remainder.
    fn unquoted(text: &str) -> Option<(String, &str)> {
        let mut value = String::new();
        let mut chars = text.char_indices().peekable();
        while let Some((at, c)) = chars.next() {
            match c {
                '"' => return Some((value, &text[at + 1..])),
                '\r' | '\n' => return None,
                '\\' => match chars.next_if(|(_, next)| is_special(*next)) {
                    Some((_, escaped)) => value.push(escaped),
                    None => value.push(c),
                },
                c => value.push(c),
            }
        }
        None
    }
}

#[cfg(test)]
mod tests;
