//! Decides whether a renderer has failed for lack of something that only the cluster has.
//!
//! The input tells what is lacking. A probe, which is the same job without the steps that need it, tells whether there
//! is a mistake besides. The renderer's wording has no part in this.

use std::io;

use apimachinery::{Value, json};

use super::{
    Request,
    build::{Output, attempt, cause},
    capabilities::Apis,
    helm,
    kustomize::Step,
    release_values::without_stand_ins,
    unit::{Method, Release, Unit},
    values::Values,
};
use crate::{
    document::{UNKNOWN, UNKNOWN_NUMBER},
    program::Failure,
};

/// The most builds that look for the failing steps of one kustomization.
const MAX_BUILDS: usize = 64;

/// What a further run of a failed job does without.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Probe<'a> {
    /// The steps of a kustomization whose targets may have been left out.
    Targets,
    /// Those steps, except the ones with these numbers.
    StepsExcept(&'a [usize]),
    /// What a chart's schema says to stand-ins.
    SchemaOfStandIns,
    /// That, and what it says to missing or empty values.
    SchemaOfGaps,
    /// All of a chart's schema, and the calls of `fail` in the files that name one of these keys.
    ChecksOf(&'a [String]),
    /// The execution of a chart's templates, which are only parsed.
    Execution,
    /// A chart's calls of `required` and `fail`, and the `required` of its schema.
    Demands,
    /// Those calls, and all of its schema.
    DemandsAndSchema,
}

const LEFT_OUT: &str = "what was left out";

/// Returns what becomes of a kustomization that kustomize has refused.
pub(super) fn of_kustomization(request: &Request<'_>, unit: &Unit, failed: Output) -> io::Result<Output> {
    if failed.omitted.is_empty() {
        return Ok(failed);
    }
    let probed = attempt(request, unit, &Apis::new(), Some(Probe::Targets))?;
    if probed.printed.is_err() {
        return Ok(probed);
    }
    let Some(mut output) = without_failing_steps(request, unit)? else {
        return Ok(Output { excuse: Some(LEFT_OUT), ..failed });
    };
    if let (Ok(_), Err(failure)) = (&output.printed, &failed.printed) {
        let cause = cause(&unit.method, &failure.said);
        output.unchecked.push((unit.file(), format!("some steps cannot be rendered without {LEFT_OUT}: {cause}")));
    }
    Ok(output)
}

/// Builds with all steps that work, which are found by bisection. Returns a failure if a step has a mistake, and `None`
/// if the objects at hand may depend on a step that cannot be taken.
fn without_failing_steps(request: &Request<'_>, unit: &Unit) -> io::Result<Option<Output>> {
    let run = |kept: &[usize]| attempt(request, unit, &Apis::new(), Some(Probe::StepsExcept(kept)));
    let mut best = run(&[])?;
    let steps = std::mem::take(&mut best.needs.steps);
    if best.printed.is_err() || steps.contains(&Step::Omitted) {
        return Ok(None);
    }
    let (mut kept, mut due) = (Vec::new(), vec![Vec::from_iter(0..steps.len())]);
    let (mut failing, mut is_stale) = (Vec::<(usize, Output)>::new(), false);
    for _ in 0..MAX_BUILDS {
        // A step may need one that was tried after it.
        if due.is_empty() && std::mem::take(&mut is_stale) {
            due.extend(failing.drain(..).rev().map(|(step, _)| vec![step]));
        }
        let Some(mut tried) = due.pop() else {
            if failing.iter().any(|(step, _)| steps[*step] == Step::Other) {
                return Ok(None);
            }
            let mistake = failing.into_iter().find(|(step, _)| steps[*step] == Step::Selecting);
            return Ok(Some(mistake.map_or(best, |(_, output)| output)));
        };
        let output = run(&[&kept[..], &tried].concat())?;
        if output.printed.is_ok() {
            kept.extend(tried);
            (best, is_stale) = (output, !failing.is_empty());
        } else if let [step] = tried[..] {
            failing.push((step, output));
        } else {
            due.extend([tried.split_off(tried.len() / 2), tried]);
        }
    }
    Ok(None)
}

/// Returns what becomes of a chart that Helm has refused.
pub(super) fn of_chart(
    request: &Request<'_>,
    unit: &Unit,
    release: &Release,
    apis: &Apis,
    mut failed: Output,
) -> io::Result<Output> {
    if let Some(mistake) = schema_mistake(request, unit, release, apis, &failed)? {
        return Ok(Output { printed: Err(mistake), ..failed });
    }
    let said = failed.printed.as_ref().err().map(|failure| cause(&unit.method, &failure.said)).unwrap_or_default();
    for (flags, message) in helm::fallbacks(release, apis, &failed.asked) {
        let release = Release { flags: [release.flags.clone(), flags].concat(), ..release.clone() };
        let mut next = attempt(request, &with_release(unit, release), apis, None)?;
        if next.printed.is_ok() {
            next.unchecked.push((unit.file(), format!("{message} (Helm said {said:?})")));
            return Ok(next);
        }
    }
    if !release.unknown.is_empty() && !release.lacks_values && !failed.needs.uses_omitted {
        let apis = apis | &helm::assumed_apis(apis, &failed.asked);
        if let Some(mistake) = template_mistake(request, unit, release, &apis)? {
            return Ok(Output { printed: Err(mistake), ..failed });
        }
    }
    failed.excuse = lacking(request, unit, release, apis, &failed)?;
    Ok(failed)
}

fn with_release(unit: &Unit, release: Release) -> Unit {
    Unit { method: Method::Helm(release), ..unit.clone() }
}

/// Returns what a chart's schema refuses among the values that are known, if others are not.
fn schema_mistake(
    request: &Request<'_>,
    unit: &Unit,
    release: &Release,
    apis: &Apis,
    failed: &Output,
) -> io::Result<Option<Failure>> {
    let probe = match Values::of(unit) {
        Some(Values::Defaults) => return Ok(None),
        Some(Values::Environment) => Probe::SchemaOfGaps,
        _ if release.lacks_values || failed.needs.uses_omitted => Probe::SchemaOfGaps,
        _ if !release.unknown.is_empty() => Probe::SchemaOfStandIns,
        _ => return Ok(None),
    };
    let refusal = |unit: &Unit, probe| -> io::Result<Option<Failure>> {
        let output = attempt(request, unit, apis, Some(probe))?;
        if output.printed.is_ok() || fail_alike(&output, &attempt(request, unit, apis, Some(Probe::ChecksOf(&[])))?) {
            return Ok(None);
        }
        Ok(output.printed.err())
    };
    let Some(mistake) = refusal(unit, probe)? else { return Ok(None) };
    // The values that are missing may replace a default that the schema refuses.
    let is_default = probe == Probe::SchemaOfGaps && refusal(&with_release(unit, Release::default()), probe)?.is_some();
    Ok((!is_default).then_some(mistake))
}

/// Returns the failure of a release's templates, if that is the same with stand-ins, nulls and defaults for its
/// unknown values.
fn template_mistake(request: &Request<'_>, unit: &Unit, release: &Release, apis: &Apis) -> io::Result<Option<Failure>> {
    let values = json::decode(release.inline.as_deref().unwrap_or("{}").as_bytes()).unwrap_or_default();
    let is_unknown = |flag: &String| flag.contains(UNKNOWN) || flag.ends_with(&UNKNOWN_NUMBER.to_string());
    let (unknown, flags): (Vec<_>, Vec<_>) = release.flags.iter().cloned().partition(is_unknown);
    let mut keys: Vec<_> =
        unknown.iter().filter_map(|flag| flag.split('=').nth(1)?.rsplit('.').next()).map(str::to_owned).collect();
    if release.name.iter().chain(&unit.namespace).any(is_unknown) {
        keys.push(".Release.Name".to_owned());
    }
    let variants = [None, Some(&Value::Null)].map(|instead| without_stand_ins(&values, instead, &mut keys));
    let run = |unit: &Unit| attempt(request, unit, apis, Some(Probe::ChecksOf(&keys)));
    let first = run(unit)?;
    for values in variants {
        let other = Release { inline: values.as_ref().map(json::encode_text), flags: flags.clone(), ..release.clone() };
        if first.printed.is_ok() || !fail_alike(&first, &run(&with_release(unit, other))?) {
            return Ok(None);
        }
    }
    // The failure must not come from going on after a `fail`.
    let with_checks = attempt(request, unit, apis, Some(Probe::ChecksOf(&[])))?;
    Ok(if fail_alike(&first, &with_checks) { first.printed.err() } else { None })
}

/// Returns what a chart cannot be rendered without, or `None` if it has a mistake.
fn lacking(
    request: &Request<'_>,
    unit: &Unit,
    release: &Release,
    apis: &Apis,
    failed: &Output,
) -> io::Result<Option<&'static str>> {
    let run = |probe| attempt(request, unit, apis, Some(probe));
    let lacking = match Values::of(unit) {
        _ if failed.needs.uses_omitted => LEFT_OUT,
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
