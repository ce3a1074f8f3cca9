//! The report for people, in a compiler's form.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashSet},
    io::{self, Write},
};

use annotate_snippets::{AnnotationKind, Group, Level, Origin, Renderer, Snippet};

use super::{Report, coverage, headline, object_name, place, sorted, verdict_name, visible};
use crate::{
    input::{Located, Locator},
    outcome::{Outcome, Severity, Verdict},
};

/// More than any excerpt needs, so that the renderer does not cut it again.
const WIDTH: usize = 2000;

/// The most further findings that are listed in a group, unless they are errors.
const MAX_LISTED: usize = 4;

/// Findings that say the same. There is at least one.
#[derive(Default)]
struct Alike<'a> {
    listed: Vec<(&'a Outcome, Located<'a>)>,
    /// What tells the listed ones apart.
    keys: HashSet<(Option<String>, String)>,
    unlisted: usize,
}

impl<'a> Alike<'a> {
    fn is_full(&self) -> bool {
        self.listed.len() > MAX_LISTED && self.listed[0].1.finding.severity != Severity::Error
    }

    fn add(&mut self, outcome: &'a Outcome, located: Located<'a>) {
        // Each place of a mistake needs an edit, but one schema or variable cures all that lack it.
        let place = (located.finding.severity != Severity::Unchecked).then(|| at(&located));
        if !self.is_full() && self.keys.insert((place, headline(&located))) {
            self.listed.push((outcome, located));
        } else {
            self.unlisted += 1;
        }
    }
}

pub(super) fn write(report: &Report<'_>, out: &mut dyn Write) -> io::Result<()> {
    let renderer = if report.colored { Renderer::styled() } else { Renderer::plain() }.term_width(WIDTH);
    let is_repository = !report.reader.clusters.is_empty();
    let mut groups: BTreeMap<_, Alike<'_>> = BTreeMap::new();
    let mut locator = Locator::new(report.reader, report.outcomes);
    for outcome in sorted(report.outcomes) {
        // Locating parses the document again, which is not worth it for findings that are only counted.
        let keys = || outcome.findings.iter().map(|it| (it.severity, it.rule, without_quotes(&it.message)));
        if !outcome.findings.is_empty() && keys().all(|key| groups.get(&key).is_some_and(Alike::is_full)) {
            keys().for_each(|key| groups.entry(key).or_default().unlisted += 1);
            continue;
        }
        let findings = locator.locate(outcome);
        let is_unexplained = findings.is_empty() && outcome.verdict != Verdict::Valid;
        for located in findings {
            let finding = located.finding;
            if !report.verbose && (is_repository || finding.severity == Severity::Warning) {
                groups.entry((finding.severity, finding.rule, gist(&located))).or_default().add(outcome, located);
            } else {
                writeln!(out, "{}\n", render(report, &renderer, outcome, &located))?;
            }
        }
        if report.verbose || is_unexplained && !is_repository {
            writeln!(out, "{}", verdict_line(report, outcome))?;
        }
    }
    // A repository has much that cannot be checked, so its errors come last, where a terminal shows them.
    let mut groups: Vec<_> = groups.into_values().collect();
    groups.sort_by_key(|group| {
        let (outcome, first) = &group.listed[0];
        (Reverse(first.finding.severity), outcome.origin, first.position)
    });
    for group in &groups {
        write_group(report, &renderer, group, out)?;
    }
    write_end(report, out)
}

/// Returns what the findings of a group share: all of an error, and otherwise the message without what it quotes.
fn gist(located: &Located<'_>) -> String {
    if located.finding.severity == Severity::Error {
        return headline(located);
    }
    without_quotes(&located.message)
}

fn without_quotes(message: &str) -> String {
    message.split('"').step_by(2).collect()
}

fn at(located: &Located<'_>) -> String {
    visible(&place(&located.file, located.position))
}

fn write_group(report: &Report<'_>, renderer: &Renderer, group: &Alike<'_>, out: &mut dyn Write) -> io::Result<()> {
    let (outcome, first) = &group.listed[0];
    let (severity, title) = (first.finding.severity, headline(first));
    if severity == Severity::Unchecked {
        writeln!(out, "not checked[{}]: {}\n --> {}", first.finding.rule.name(), visible(&title), at(first))?;
    } else {
        writeln!(out, "{}", render(report, renderer, outcome, first))?;
    }
    for (outcome, located) in &group.listed[1..] {
        let what = if headline(located) == title { object_name(&outcome.identity) } else { headline(located) };
        writeln!(out, "  = also {}", format!("{}: {}", at(located), visible(&what)).trim_end_matches(": "))?;
    }
    if group.unlisted > 0 {
        writeln!(out, "  = and {} more, which --verbose shows", group.unlisted)?;
    }
    writeln!(out)
}

pub(super) fn verdict_line(report: &Report<'_>, outcome: &Outcome) -> String {
    let (verdict, file) = (verdict_name(outcome.verdict).replace('-', " "), report.reader.name(outcome.origin));
    visible(format!("{verdict}: {file}: {}", object_name(&outcome.identity)).trim_end_matches([':', ' ']))
}

/// Writes the skipped files, the table of clusters and the summary.
pub(super) fn write_end(report: &Report<'_>, out: &mut dyn Write) -> io::Result<()> {
    for (file, reason) in report.listed_files() {
        writeln!(out, "skipped: {}: {}", visible(file), reason.text())?;
    }
    for note in report.reader.notes() {
        writeln!(out, "note: {}", visible(note))?;
    }
    coverage::write_table(report, out)?;
    writeln!(out, "{}", report.summary())
}

pub(super) fn render(report: &Report<'_>, renderer: &Renderer, outcome: &Outcome, located: &Located<'_>) -> String {
    let level = match located.finding.severity {
        Severity::Error => Level::ERROR,
        Severity::Unchecked => Level::INFO.with_name("not checked"),
        Severity::Warning => Level::WARNING,
    };
    // An error in a CEL expression has further lines, with a caret. Their prefix keeps them from being commands.
    let headline = headline(located);
    let mut lines = headline.lines().map(visible);
    let title = level.clone().primary_title(lines.next().unwrap_or_default()).id(located.finding.rule.name());
    let mut notes: Vec<_> = lines.map(|line| Level::NOTE.no_name().message(line)).collect();
    notes.extend(report.notes(outcome, located).iter().map(|note| Level::NOTE.message(visible(note))));
    let mut origin = Origin::path(visible(&located.file));
    let Some(position) = located.position else {
        return renderer.render(&[title.element(origin).elements(notes)]);
    };
    origin = origin.line(position.line).char_column(position.column);
    let Some(excerpt) = &located.excerpt else {
        notes.push(Level::NOTE.message("the line is not shown, because it may hold a secret"));
        return renderer.render(&[title.element(origin).elements(notes)]);
    };
    let [before, marked, after] =
        [&excerpt.before, &excerpt.marked, &excerpt.after].map(|part| visible(&part.replace('\t', "    ")));
    let mark = AnnotationKind::Primary.span(before.len()..before.len() + marked.len());
    let snippet = Snippet::source(format!("{before}{marked}{after}")).line_start(position.line).annotation(mark);
    // Apart, because the renderer would count the column in the excerpt, which is cut, masked and escaped.
    let gutter = " ".repeat(position.line.to_string().len());
    let head = renderer.render(&[title.element(origin)]).replacen('\n', &format!("\n{gutter}"), 1);
    format!("{head}\n{}", renderer.render(&[Group::with_level(level).element(snippet).elements(notes)]))
}
