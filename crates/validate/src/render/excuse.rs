//! Decides whether a renderer has failed for lack of something that only the cluster has.
//!
//! The input tells what is lacking. A probe, which is the same job without the steps that need it, tells whether there
//! is a mistake besides. The renderer's wording has no part in this.

use std::io;

use super::{
    Request,
    build::{Output, attempt},
    capabilities::Apis,
    unit::{Method, Release, Unit},
    values::Values,
};

/// What a further run of a failed job does without.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Probe {
    /// The steps of a kustomization whose targets may have been left out.
    Targets,
    /// The execution of a chart's templates, which are only parsed.
    Execution,
    /// A chart's calls of `required` and `fail`, and the `required` of its schema.
    Demands,
    /// Those calls, and all of its schema.
    DemandsAndSchema,
}

const LEFT_OUT: &str = "what was left out";

/// Returns what a unit that its renderer has refused cannot be rendered without, or `None` if it has a mistake.
pub(super) fn find(
    request: &Request<'_>,
    unit: &Unit,
    apis: &Apis,
    failed: &mut Output,
) -> io::Result<Option<&'static str>> {
    let run = |probe| attempt(request, unit, apis, Some(probe));
    let Some(release) = unit.release() else {
        if failed.omitted.is_empty() {
            return Ok(None);
        }
        let Err(mistake) = run(Probe::Targets)?.printed else { return Ok(Some(LEFT_OUT)) };
        failed.printed = Err(mistake);
        return Ok(None);
    };
    let lacking = match Values::of(unit) {
        _ if !failed.omitted.is_empty() => LEFT_OUT,
        _ if !release.unknown.is_empty() || release.lacks_values => "the values that are not known",
        Some(Values::Defaults) if !fail_alike(failed, &run(Probe::DemandsAndSchema)?) => "values",
        // The values of an environment may be one layer of several.
        Some(Values::Environment) if request.units.is_empty() => {
            let defaults = Unit::new(&unit.directory, Method::Helm(Release::default()));
            if fail_alike(failed, &run(Probe::Demands)?)
                && !fail_alike(failed, &attempt(request, &defaults, apis, None)?)
            {
                return Ok(None);
            }
            "further values"
        }
        _ => return Ok(None),
    };
    Ok(run(Probe::Execution)?.printed.is_ok().then_some(lacking))
}

/// Returns whether the difference between two jobs has had no effect on the failure.
fn fail_alike(one: &Output, other: &Output) -> bool {
    let (Err(one), Err(other)) = (&one.printed, &other.printed) else { return false };
    // Helm lists a schema's errors in any order, and some of its warnings have the time.
    let [one, other] = [one, other].map(|failure| {
        let mut lines: Vec<_> =
            failure.said.lines().map(|line| line.trim_start_matches(|c: char| !c.is_alphabetic())).collect();
        lines.sort_unstable();
        lines
    });
    one == other
}
