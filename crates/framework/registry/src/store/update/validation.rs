//! Validates an object's new state against its old one.

use apimachinery::{
    Value,
    meta::{Meta, field_error::FieldError, status::Status, validation},
    request::Verb,
    schema::Notation,
    value::Path,
};

use crate::{
    resource::{MetadataRevalidation, WriteContext},
    store::{Registry, Write, as_sent, consult::Turn, metadata},
};

impl Registry {
    /// `written` has the notation of the new object and the old one as it is stored, if messages could show either.
    pub(super) async fn validate(
        &self,
        write: &mut Write<'_>,
        verb: Verb,
        (new, old): (&Value, &Value),
        written: Option<(&Notation, &Value)>,
        undecoded: Option<FieldError>,
    ) -> Result<(), Status> {
        let strategy = &self.row.strategy;
        let mut errors = validation::validate_common_update(Meta::of(new), Meta::of(old), self.row.namespaced);
        errors.extend(self.consult(Turn::BeforeStrategy, write, verb, new, Some(old)).await);
        match undecoded {
            Some(error) => errors.push(error),
            None => self.look_again(&write.context(&self.settings), new, old, &mut errors),
        }
        let cx = write.context(&self.settings);
        strategy.supersede_metadata_errors(&cx, new, Some(old), &mut errors);
        let rules = |new: &Value, old: &Value| match cx.subresource {
            "" => strategy.validate_update(&cx, new, old),
            "status" => strategy.validate_status_update(&cx, new, old),
            _ => strategy.validate_subresource_update(&cx, new, old),
        };
        let mut found = rules(new, old);
        if let Some((notation, stored)) = written.filter(|_| !found.is_empty()) {
            as_sent::show_in_errors(write.row, &mut found, (new, notation), &|mut sent| {
                self.prepare(write, &mut sent, stored);
                rules(&sent, stored)
            });
        }
        errors.extend(found);
        let (tolerated, mut errors): (Vec<_>, Vec<_>) = errors.into_iter().partition(|e| e.tolerated);
        write.warnings.extend(tolerated.iter().map(ToString::to_string));
        if errors.is_empty() {
            errors = self.consult(Turn::OnceValid, write, verb, new, Some(old)).await;
        }
        if !errors.is_empty() {
            return Err(self.invalid(metadata::text(new, "name"), errors));
        }
        match write.subresource {
            "" | "scale" => write.warnings.extend(strategy.warnings(new, Some(old))),
            "status" => write.warnings.extend((strategy.traits().warnings_on_status_update)(new)),
            _ => {}
        }
        Ok(())
    }

    /// Revalidates the metadata under the kind's rules. Errors from both passes reach the client.
    fn look_again(&self, cx: &WriteContext<'_>, new: &Value, old: &Value, errors: &mut Vec<FieldError>) {
        let strategy = &self.row.strategy;
        let look = match strategy.traits().metadata_revalidation {
            look if cx.subresource.is_empty() || strategy.revalidates_subresources() => look,
            _ if !strategy.revalidates_metadata_with_status() => MetadataRevalidation::Nothing,
            MetadataRevalidation::Nothing | MetadataRevalidation::Whole => MetadataRevalidation::Nothing,
            _ => MetadataRevalidation::Changes,
        };
        let path = Path::ROOT.field("metadata");
        let (meta, old_meta) = (Meta::of(new), Meta::of(old));
        let finalizers = || match self.row.built_in && strategy.traits().knows_standard_finalizers {
            true => validation::validate_kube_finalizers(meta, &path),
            false => Vec::new(),
        };
        // Without errors so far, the checks that all kinds share have passed, and would pass again.
        let is_valid = errors.is_empty();
        let changes = || {
            let found =
                if is_valid { Vec::new() } else { validation::validate_object_meta_update(meta, old_meta, &path) };
            [found, finalizers()].concat()
        };
        let whole = || {
            let name_errors = |name: &str, prefix: bool| strategy.name_errors(new, name, prefix);
            let found = match is_valid {
                true => validation::validate_names(meta, name_errors, &path),
                false => validation::validate_object_meta(meta, self.row.namespaced, name_errors, &path),
            };
            [found, finalizers()].concat()
        };
        let rules = || strategy.revalidate(cx, new, old);
        let looks: &[&dyn Fn() -> Vec<FieldError>] = match look {
            MetadataRevalidation::Nothing => &[],
            MetadataRevalidation::Changes => &[&changes],
            MetadataRevalidation::Whole => &[&whole],
            MetadataRevalidation::ChangesThenWhole => &[&changes, &whole],
            MetadataRevalidation::WholeThenChanges => &[&whole, &rules, &changes],
            MetadataRevalidation::WholeTwice => &[&whole, &rules, &whole],
        };
        errors.extend(looks.iter().flat_map(|look| look()));
    }
}
