//! What the server answers, and its text.

use std::collections::BTreeMap;

use generic_server::logging::escaped;
use serde::{Deserialize, Serialize};
use storage::Revision;

/// What an order brings back, and what it does not. Objects are named as `RESOURCE NAMESPACE/NAME`.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Plan {
    /// The revision of the state that comes back.
    pub revision: Revision,
    /// The time of that revision, if it is known.
    pub time: Option<String>,
    /// Whether that is the state just before the source's last deletion began.
    pub is_just_before: bool,
    /// The revisions just before the other deletions of that name in the source.
    pub other_deletions: Vec<Revision>,
    /// The number of objects that were deleted in the minute before that state, as by `helm uninstall`, and the revision
    /// that has them.
    pub deleted_before: Option<(usize, Revision)>,
    /// The number of objects that come back, by resource.
    pub returning: BTreeMap<String, usize>,
    /// Those of them that give access.
    pub access: Vec<String>,
    /// For each CRD among them whose annotation still allows a loss, the command that removes the annotation.
    pub allowed_losses: Vec<String>,
    /// The Jobs among them that have not finished.
    pub jobs: Vec<String>,
    /// The claims among them whose volumes are lost, with the reasons.
    pub lost_volumes: Vec<String>,
    /// The number of objects that need not come back, by their description.
    pub omitted: BTreeMap<String, usize>,
    /// What cannot come back, with the reasons.
    pub left_out: Vec<String>,
    /// Why the order is refused, if it is.
    pub refusals: Vec<String>,
}

impl Plan {
    /// Returns the number of objects that come back.
    pub fn count(&self) -> usize {
        self.returning.values().sum()
    }

    /// Returns the text for a person, without the refusals.
    pub fn text(&self) -> String {
        let time = self.time.as_ref().map(|time| format!(" ({time})")).unwrap_or_default();
        let relation = if self.is_just_before { "just before" } else { "earlier than" };
        let mut text = format!("The state is that of revision {}{time}, {relation} the deletion.\n", self.revision);
        for revision in &self.other_deletions {
            text += &format!("For the state before another deletion of that name, pass --revision={revision}.\n");
        }
        if let Some((count, revision)) = self.deleted_before {
            text += &format!(
                "It lacks {count} objects that were deleted in the minute before; for those, pass --revision={revision}.\n"
            );
        }
        let counts = |counts: &BTreeMap<String, usize>| -> Vec<String> {
            counts.iter().map(|(what, count)| format!("{count} {what}")).collect()
        };
        for (heading, lines) in [
            ("These objects come back:", &counts(&self.returning)),
            ("This access returns:", &self.access),
            ("The CRD comes back with an allowed loss. To protect its objects again, run:", &self.allowed_losses),
            ("These Jobs will run again:", &self.jobs),
            ("These claims have lost their volumes:", &self.lost_volumes),
            ("These need not come back:", &counts(&self.omitted)),
            ("These are left out:", &self.left_out),
        ] {
            text += &Self::section(heading, lines);
        }
        text
    }

    /// Returns the text of what this plan leaves out and an earlier one did not.
    pub fn text_of_losses_since(&self, earlier: &Plan) -> String {
        let known: std::collections::HashSet<_> = earlier.left_out.iter().collect();
        let losses: Vec<_> = self.left_out.iter().filter(|line| !known.contains(line)).cloned().collect();
        Self::section("These were left out too:", &losses)
    }

    fn section(heading: &str, lines: &[String]) -> String {
        let lines: String = lines.iter().flat_map(|line| ["  ".to_owned(), escaped(line), "\n".to_owned()]).collect();
        if lines.is_empty() { lines } else { format!("\n{heading}\n{lines}") }
    }
}
