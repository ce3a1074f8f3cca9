//! Detects conflicting paths within a volume: duplicates, or a file whose path is another file's directory.

use std::{collections::HashMap, iter::successors};

use apimachinery::{
    Value,
    fields::{has, items, text},
    meta::go_text::quote,
};

use super::validation::scope::name;

/// The most conflicts that are reported for a volume. It exceeds what fits in a response's warnings.
const MAX_CONFLICTS: usize = 200;
/// The most characters of a name or path that a warning repeats. A response cuts a warning of this length far shorter.
const MAX_QUOTED: usize = 4096;

/// Reports overlapping paths in a volume.
pub(super) fn in_volume(volume: &Value, mut note: impl FnMut(String)) {
    let shown = quoted(name(volume));
    let sources = [
        ("configMap", "ConfigMap", Some("name")),
        ("secret", "Secret", Some("secretName")),
        ("downwardAPI", "DownwardAPI", None),
    ];
    for (member, kind, named) in sources {
        let Some(source) = volume.get(member).filter(|source| has(source, &["items"])) else { continue };
        let of = named.map(|named| format!(" {}", quoted(text(source, &[named])))).unwrap_or_default();
        let paths = paths(source);
        Files::new(&paths).add(&paths, "", |what| {
            note(format!("volume {shown} ({kind}{of}): overlapping paths: {what}"));
        });
    }
    if let Some(projected) = volume.get("projected") {
        in_projection(projected, &shown, &mut note);
    }
}

fn paths(source: &Value) -> Vec<&str> {
    items(source, &["items"]).iter().map(|item| text(item, &["path"])).collect()
}

fn in_projection(projected: &Value, volume: &str, note: &mut impl FnMut(String)) {
    let sources: Vec<Option<Projected<'_>>> = items(projected, &["sources"]).iter().map(projection).collect();
    let all: Vec<&str> = sources.iter().flatten().flatten().flat_map(|(paths, _)| paths).copied().collect();
    let mut files = Files::new(&all);
    for source in &sources {
        let Some(source) = source else {
            note(format!("volume {volume} (Projected) has no sources provided"));
            continue;
        };
        for (paths, of) in source {
            files.add(paths, of, |what| note(format!("volume {volume} (Projected): overlapping paths: {what}")));
        }
    }
}

/// The paths of a projected volume source, in groups with a label for their origin.
type Projected<'a> = Vec<(Vec<&'a str>, String)>;

/// Returns a source's paths, or `None` if the source is empty.
fn projection(source: &Value) -> Option<Projected<'_>> {
    if source.as_object().is_none_or(|members| members.iter().all(|(_, v)| v.is_null())) {
        return None;
    }
    let listed = |member| source.get(member).filter(|held: &&Value| has(held, &["items"]));
    if let Some(held) = listed("configMap") {
        return Some(vec![(paths(held), format!("ConfigMap {}", quoted(name(held))))]);
    }
    if let Some(held) = listed("secret") {
        return Some(vec![(paths(held), format!("Secret {}", quoted(name(held))))]);
    }
    if let Some(held) = listed("downwardAPI") {
        return Some(vec![(paths(held), "DownwardAPI".to_owned())]);
    }
    let single = |member| source.get(member).filter(|held: &&Value| !held.is_null());
    if let Some(token) = single("serviceAccountToken") {
        return Some(vec![(vec![text(token, &["path"])], "ServiceAccountToken".to_owned())]);
    }
    if let Some(bundle) = single("clusterTrustBundle") {
        let named = if has(bundle, &["name"]) { name(bundle) } else { text(bundle, &["signerName"]) };
        return Some(vec![(vec![text(bundle, &["path"])], format!("ClusterTrustBundle {}", quoted(named)))]);
    }
    let Some(certificate) = single("podCertificate") else { return Some(Vec::new()) };
    let parts = [("certificateChainPath", "chain"), ("keyPath", "key"), ("credentialBundlePath", "credential bundle")];
    Some(parts.map(|(member, what)| (vec![text(certificate, &[member])], format!("PodCertificate {what}"))).into())
}

/// The files of a volume that were added so far. Its work is linear in their paths and in the conflicts it reports.
#[derive(Default)]
struct Files<'a> {
    nodes: Vec<Node>,
    node_of_path: HashMap<&'a str, usize>,
    /// Numbers the sources, so that a long label is hashed once and not for each file.
    sources: HashMap<&'a str, usize>,
    /// Each distinct file's path and source.
    files: Vec<(&'a str, &'a str)>,
    /// For a file's node and source, how many of `files` it has been compared with.
    compared: HashMap<(usize, usize), usize>,
    reported: usize,
}

/// A distinct path.
#[derive(Default)]
struct Node {
    /// The longest other path that is a directory of this one.
    parent: Option<usize>,
    /// The files at this path, in ascending order.
    here: Vec<usize>,
    /// The files below it, in ascending order.
    below: Vec<usize>,
}

impl<'a> Files<'a> {
    /// Prepares for files with these paths.
    fn new(paths: &[&'a str]) -> Self {
        let mut paths: Vec<&str> = trimmed(paths).collect();
        // In this order, the contents of a directory follow it directly.
        let rank = |byte| (byte != b'/', byte);
        paths.sort_unstable_by(|a, b| a.bytes().map(rank).cmp(b.bytes().map(rank)));
        paths.dedup();
        let mut files = Files::default();
        for (node, path) in paths.iter().enumerate() {
            let parent = successors(node.checked_sub(1), |&other| files.nodes[other].parent)
                .find(|&other| path.strip_prefix(paths[other]).is_some_and(|rest| rest.starts_with('/')));
            files.nodes.push(Node { parent, ..Node::default() });
            files.node_of_path.insert(path, node);
        }
        files
    }

    /// Adds the files of the source `of`, and reports the earlier files that each conflicts with, in order. No pair is
    /// reported twice.
    fn add(&mut self, paths: &[&'a str], of: &'a str, mut note: impl FnMut(String)) {
        let next = self.sources.len();
        let source = *self.sources.entry(of).or_insert(next);
        for path in trimmed(paths) {
            if self.reported == MAX_CONFLICTS {
                return;
            }
            let node = self.node_of_path[path];
            let file = self.files.len();
            let compared = self.compared.insert((node, source), file);
            for other in self.conflicts(node, compared.unwrap_or(0)).into_iter().take(MAX_CONFLICTS - self.reported) {
                let (other_path, other_of) = self.files[other];
                note(format!("{} with {}", shown(path, of), shown(other_path, other_of)));
                self.reported += 1;
            }
            if compared.is_none() {
                self.files.push((path, of));
                self.nodes[node].here.push(file);
                let mut above = self.nodes[node].parent;
                while let Some(directory) = above {
                    self.nodes[directory].below.push(file);
                    above = self.nodes[directory].parent;
                }
            }
        }
    }

    /// Returns the files from `first` on that are at, above or below a node.
    fn conflicts(&self, node: usize, first: usize) -> Vec<usize> {
        let upward = successors(Some(node), |&node| self.nodes[node].parent).map(|node| &self.nodes[node].here);
        let mut found = Vec::new();
        for files in upward.chain([&self.nodes[node].below]) {
            found.extend_from_slice(&files[files.partition_point(|&file| file < first)..]);
        }
        found.sort_unstable();
        found
    }
}

fn trimmed<'a>(paths: &[&'a str]) -> impl Iterator<Item = &'a str> {
    paths.iter().map(|path| path.trim_end_matches('/')).filter(|path| !path.is_empty())
}

fn shown(path: &str, of: &str) -> String {
    if of.is_empty() { quoted(path) } else { format!("{} ({of})", quoted(path)) }
}

fn quoted(text: &str) -> String {
    quote(text.char_indices().nth(MAX_QUOTED).map_or(text, |(end, _)| &text[..end]))
}

#[cfg(test)]
mod tests {
    use apimachinery::codec::json;

    use super::*;

    fn check(volume: &str, expect: &[&str]) {
        let mut found = Vec::new();
        in_volume(&json::decode(volume.as_bytes()).expect("valid JSON"), |text| found.push(text));
        assert_eq!(found, expect);
    }

    #[test]
    fn a_path_is_there_once_and_no_file_is_a_folder() {
        check(r#"{"name":"v","configMap":{"name":"c","items":[{"path":"a"},{"path":"b"},{"path":"ab"}]}}"#, &[]);
        check(
            r#"{"name":"v","configMap":{"name":"c","items":[{"path":"a"},{"path":"a/b"}]}}"#,
            &[r#"volume "v" (ConfigMap "c"): overlapping paths: "a/b" with "a""#],
        );
        check(
            r#"{"name":"v","secret":{"secretName":"s","items":[{"path":"a/b"},{"path":"a/c/"},{"path":"a"}]}}"#,
            &[
                r#"volume "v" (Secret "s"): overlapping paths: "a" with "a/b""#,
                r#"volume "v" (Secret "s"): overlapping paths: "a" with "a/c""#,
            ],
        );
        check(
            r#"{"name":"v","projected":{"sources":[{"secret":{"name":"s","items":[{"path":"a"}]}},
                {"serviceAccountToken":{"path":"a"}},{}]}}"#,
            &[
                r#"volume "v" (Projected): overlapping paths: "a" (ServiceAccountToken) with "a" (Secret "s")"#,
                r#"volume "v" (Projected) has no sources provided"#,
            ],
        );
    }

    #[test]
    fn conflicts_match_a_comparison_of_all_pairs() {
        let choices = [("a", "x"), ("a", "y"), ("a/b", "x"), ("a.b", "x"), ("a/b/c", "y"), ("a/c", "x"), ("a//b", "x")];
        let holds = |outer: &str, inner: &str| format!("{inner}/").starts_with(&format!("{outer}/"));
        for number in 0..choices.len().pow(4) {
            let chosen = [0, 1, 2, 3].map(|digit| choices[number / choices.len().pow(digit) % choices.len()]);
            let mut files = Files::new(&chosen.map(|(path, _)| path));
            let mut found = Vec::new();
            let mut expected = Vec::new();
            for (i, (path, of)) in chosen.into_iter().enumerate() {
                files.add(&[path], of, |text| found.push(text));
                for (other, other_of) in &chosen[..i] {
                    let text = format!("{} with {}", shown(path, of), shown(other, other_of));
                    if (holds(path, other) || holds(other, path)) && !expected.contains(&text) {
                        expected.push(text);
                    }
                }
            }
            assert_eq!(found, expected, "{chosen:?}");
        }
    }

    #[test]
    fn warnings_are_few_and_short() {
        let paths: Vec<String> = (0..300).map(|i| format!("a/{i}{}", "a".repeat(2 * MAX_QUOTED))).collect();
        let paths: Vec<&str> = paths.iter().map(String::as_str).chain(["a"; 10]).collect();
        let mut lengths = Vec::new();
        Files::new(&paths).add(&paths, "", |text| lengths.push(text.len()));
        assert_eq!(lengths, [MAX_QUOTED + r#""a" with """#.len(); MAX_CONFLICTS]);
    }

    #[test]
    fn what_comes_again_collides_again() {
        check(
            r#"{"name":"v","downwardAPI":{"items":[{"path":"a"},{"path":"a/b"},{"path":"a"}]}}"#,
            &[
                r#"volume "v" (DownwardAPI): overlapping paths: "a/b" with "a""#,
                r#"volume "v" (DownwardAPI): overlapping paths: "a" with "a""#,
                r#"volume "v" (DownwardAPI): overlapping paths: "a" with "a/b""#,
            ],
        );
    }
}
