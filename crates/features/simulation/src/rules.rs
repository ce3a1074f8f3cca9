//! `--simulation-rules-file`: gives containers the behavior of annotations, for suites that cannot annotate their pods.

use apimachinery::{
    Str, Value,
    config::{Untyped, field, list, object, text, text_map},
    fields::items,
    meta::{LabelSelector, Meta},
    schema::Schema,
};
use regex_automata::meta::Regex;

use crate::annotations::Behavior;

/// The rules that choose how containers behave. The default has none.
#[derive(Default)]
pub struct Rules(Vec<Rule>);

/// Why a rules file is invalid, with the line if it has one.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct RulesError(String);

struct Rule {
    namespace: Regex,
    labels: LabelSelector,
    image: Regex,
    command: Regex,
    /// The names of annotations without their prefix, and values that may refer to the groups of `command`.
    settings: Vec<(Str, Str)>,
}

fn schema() -> Schema {
    let matching = object("Match", [text("image"), text("command"), text("namespace"), text_map("labels")]);
    object("Rules", [list("rules", object("Rule", [field("match", matching), text_map("behavior")]))])
}

impl Rules {
    /// Parses a file in YAML or JSON.
    ///
    /// # Errors
    /// Any part of it is invalid, or would be skipped.
    pub fn parse(content: &[u8]) -> Result<Self, RulesError> {
        let (file, schema) = (Untyped::parse_yaml(content).map_err(|why| RulesError(why.to_string()))?, schema());
        let document = file.clone().folded(&schema).shaped(&schema).map_err(|why| RulesError(why.to_string()))?;
        if let Some(lost) = file.warnings().first() {
            return Err(RulesError(lost.to_string()));
        }
        let rules = items(&document, &["rules"]).iter().enumerate().map(|(index, rule)| {
            Rule::parse(rule).map_err(|(member, why)| {
                let path = format!("rules[{index}].{member}");
                RulesError(file.warning(&path, format!("{path}: {why}")).to_string())
            })
        });
        rules.collect::<Result<_, _>>().map(Rules)
    }

    /// Returns the behavior that a pod's annotations give, and below them, the rules that match any of these containers.
    pub(crate) fn behavior(&self, pod: &Value, containers: &[&Value]) -> Behavior {
        let (mut behavior, namespace) = (Behavior::default(), Meta::of(pod).namespace());
        // An earlier rule wins, so it comes later.
        for (index, rule) in self.0.iter().enumerate().rev() {
            if rule.namespace.is_match(namespace) && rule.labels.matches_object(pod) {
                let settings = containers.iter().find_map(|container| rule.settings_for(container)).unwrap_or_default();
                let refused = behavior.overlay(settings.iter().map(|(name, value)| (*name, value.as_str())));
                let complaints =
                    refused.into_iter().map(|(name, why)| format!("rules[{index}].behavior.{name} is ignored: {why}"));
                behavior.complaints.extend(complaints);
            }
        }
        behavior.with_annotations_of(pod)
    }
}

impl Rule {
    /// Fails with the path of the member at fault, and the reason.
    fn parse(rule: &Value) -> Result<Self, (String, String)> {
        let pattern = |member| {
            let text = rule.str_at(&["match", member]).unwrap_or_default();
            Regex::new(text).map_err(|error| {
                let why = error.syntax_error().map_or_else(|| error.to_string(), ToString::to_string);
                let why = why.rsplit("error: ").next().unwrap_or_default();
                (format!("match.{member}"), format!("{text:?} is not a regular expression: {why}"))
            })
        };
        let settings = rule.get("behavior").and_then(Value::as_object).into_iter().flatten();
        let rule = Rule {
            namespace: pattern("namespace")?,
            labels: rule
                .at(&["match", "labels"])
                .and_then(Value::as_object)
                .map_or_else(LabelSelector::everything, LabelSelector::from_labels),
            image: pattern("image")?,
            command: pattern("command")?,
            settings: settings.map(|(name, value)| (name.clone(), value.as_str().unwrap_or_default().into())).collect(),
        };
        if rule.settings.is_empty() {
            return Err(("behavior".to_owned(), "a rule needs at least one setting".to_owned()));
        }
        for (name, value) in &rule.settings {
            // Zero is both a number and a duration.
            let sample = expand(value, rule.command.captures_len(), |_| "0");
            if let Some((_, why)) = Behavior::default().overlay([(name.as_str(), sample.as_str())].into_iter()).pop() {
                let hint =
                    if sample.contains('$') { "; $1 to $9 stand for groups that match.command must have" } else { "" };
                return Err((format!("behavior.{name}"), format!("{why}{hint}")));
            }
        }
        Ok(rule)
    }

    fn settings_for(&self, container: &Value) -> Option<Vec<(&str, String)>> {
        self.image.find(container.str_at(&["image"]).unwrap_or_default())?;
        let words = items(container, &["command"]).iter().chain(items(container, &["args"]));
        let (line, mut groups) =
            (words.filter_map(Value::as_str).collect::<Vec<_>>().join(" "), self.command.create_captures());
        let line = line.trim_end();
        self.command.captures(line, &mut groups);
        let group = |number| groups.get_group(number).map_or("", |span| &line[span]);
        let settings =
            self.settings.iter().map(|(name, value)| (name.as_str(), expand(value, groups.group_len(), group)));
        groups.is_match().then(|| settings.collect())
    }
}

/// Replaces `$1` and so on, for a pattern with so many groups, of which the first is the whole match.
fn expand<'a>(value: &str, groups: usize, group: impl Fn(usize) -> &'a str) -> String {
    let mut parts = value.split('$');
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        match part.get(..1).and_then(|digit| digit.parse().ok()).filter(|number| (1..groups).contains(number)) {
            Some(number) => text.extend([group(number), &part[1..]]),
            None => text.extend(["$", part]),
        }
    }
    text
}
