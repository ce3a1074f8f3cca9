//! Lists the rules of a schema that do not compile.

use super::RuleTree;

impl RuleTree {
    /// Appends the text and the compile error of every rule that would reject all writes.
    pub fn faults(&self, found: &mut Vec<String>) {
        for rule in &self.rules {
            let programs = [Some(&rule.compiled.rule), rule.compiled.message.as_ref()].into_iter().flatten();
            let errors = programs.filter_map(|program| program.as_ref().err());
            found.extend(errors.map(|why| format!("rule {:?}: {why}", rule.text.as_str())));
        }
        let fields = self.fields.iter().map(|(_, tree)| tree);
        fields.chain(self.values.as_deref()).chain(self.items.as_deref()).for_each(|tree| tree.faults(found));
    }
}
