//! What was judged of each cluster, and what was not and why.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashMap, HashSet},
    io::{self, Write},
};

use serde::Serialize;

use super::{Report, counted, visible};
use crate::{
    input::{Reader, SkipReason},
    outcome::{Membership, Outcome, Rule, Severity, Verdict},
};

/// The most clusters that have a row of their own, unless the report is verbose.
const MAX_ROWS: usize = 20;

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Row {
    name: String,
    deployed: bool,
    units: usize,
    valid: usize,
    invalid: usize,
    /// The other documents, by their first reason.
    not_checked: BTreeMap<&'static str, usize>,
}

/// Returns the number of deployed documents, units and templates that could not be fully checked. What a flag skips or
/// an exception accepts does not count.
pub fn count_unchecked(reader: &Reader, outcomes: &[Outcome]) -> usize {
    let [deployed, left] = [true, false].map(|is_deployed| {
        let clusters = reader.clusters.iter().filter(|cluster| cluster.is_deployed == is_deployed);
        clusters.flat_map(|cluster| &cluster.origins).collect::<HashSet<_>>()
    });
    let unchecked = outcomes.iter().filter(|outcome| reason(outcome).is_some());
    unchecked.filter(|outcome| deployed.contains(&outcome.origin) || !left.contains(&outcome.origin)).count()
        + reader.skipped().iter().filter(|(_, reason)| *reason == SkipReason::HelmTemplate).count()
}

fn reason(outcome: &Outcome) -> Option<&'static str> {
    let unchecked = outcome.findings.iter().filter(|finding| finding.severity == Severity::Unchecked);
    Some(match unchecked.map(|finding| finding.rule).min_by_key(|rule| (*rule != Rule::Render, *rule))? {
        Rule::Render => "rendering",
        Rule::Kind | Rule::UnknownField => "schema",
        Rule::Webhook => "webhook",
        Rule::Admission | Rule::Authorization => "admission",
        _ => "values",
    })
}

pub(super) fn rows(report: &Report<'_>) -> Vec<Row> {
    let outcomes: HashMap<_, _> = report.outcomes.iter().map(|outcome| (outcome.origin, outcome)).collect();
    let row = |Membership { name, is_deployed, units, origins }: &Membership| {
        let mut row = Row { name: name.clone(), deployed: *is_deployed, units: *units, ..Row::default() };
        for outcome in origins.iter().filter_map(|origin| outcomes.get(origin)) {
            match outcome.verdict {
                Verdict::Valid => row.valid += 1,
                Verdict::Invalid => row.invalid += 1,
                _ => *row.not_checked.entry(reason(outcome).unwrap_or("skipped")).or_default() += 1,
            }
        }
        row
    };
    report.reader.clusters.iter().map(row).collect()
}

fn total(name: String, rows: Vec<Row>) -> Option<Row> {
    let add = |mut sum: Row, row: Row| {
        sum.units += row.units;
        sum.valid += row.valid;
        sum.invalid += row.invalid;
        for (reason, count) in row.not_checked {
            *sum.not_checked.entry(reason).or_default() += count;
        }
        sum
    };
    rows.into_iter().reduce(add).map(|sum| Row { name, ..sum })
}

pub(super) fn write_table(report: &Report<'_>, out: &mut dyn Write) -> io::Result<()> {
    let (mut rows, left): (Vec<_>, Vec<_>) = rows(report).into_iter().partition(|row| row.deployed);
    if !report.verbose && rows.len() > MAX_ROWS {
        rows.sort_by_key(|row| Reverse((row.invalid, row.not_checked.values().sum::<usize>())));
        let others = rows.split_off(MAX_ROWS);
        rows.extend(total(format!("({})", counted(others.len(), "other")), others));
    }
    rows.extend(total("(not deployed)".to_owned(), left));
    for row in &mut rows {
        // The name begins a line, where a CI runner looks for commands.
        row.name = visible(&format!("{:.100}", row.name)).replace("::", ":\\:");
    }
    let Some(width) = rows.iter().map(|row| row.name.chars().count().max("CLUSTER".len())).max() else { return Ok(()) };
    writeln!(out, "{:width$}  UNITS  VALID  INVALID  UNCHECKED  WHY", "CLUSTER")?;
    for Row { name, units, valid, invalid, not_checked, .. } in rows {
        let why: Vec<_> = not_checked.iter().map(|(reason, count)| format!("{reason} {count}")).collect();
        let unchecked: usize = not_checked.values().sum();
        let line = format!("{name:width$}  {units:5}  {valid:5}  {invalid:7}  {unchecked:9}  {}", why.join(", "));
        writeln!(out, "{}", line.trim_end())?;
    }
    Ok(())
}
