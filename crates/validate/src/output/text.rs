//! The report for people, in a compiler's form.

use std::{
    collections::HashSet,
    io::{self, Write},
};

use annotate_snippets::{AnnotationKind, Group, Level, Origin, Renderer, Snippet};

use super::{Report, headline, object_name, verdict_name, visible};
use crate::{
    input::Located,
    outcome::{Outcome, Severity, Verdict},
};

/// More than any excerpt needs, so that the renderer does not cut it again.
const WIDTH: usize = 2000;

pub(super) fn write(report: &Report<'_>, out: &mut dyn Write) -> io::Result<()> {
    let renderer = if report.colored { Renderer::styled() } else { Renderer::plain() }.term_width(WIDTH);
    let (mut shown, mut repeats) = (HashSet::new(), 0);
    // A repository has much that cannot be checked, so its errors come last, where a terminal shows them.
    let (has_units, mut errors) =
        (report.outcomes.iter().any(|outcome| report.reader.unit(outcome.origin).is_some()), Vec::<u8>::new());
    for (outcome, findings) in report.documents() {
        let out: &mut dyn Write =
            if has_units && outcome.verdict == Verdict::Invalid { &mut errors } else { &mut *out };
        for located in &findings {
            // Units share their bases, and one unknown variable or missing schema concerns many documents.
            let place =
                (located.finding.severity != Severity::Unchecked).then(|| (located.file.clone(), located.position));
            if !report.verbose
                && report.reader.unit(outcome.origin).is_some()
                && !shown.insert((place, headline(located)))
            {
                repeats += 1;
                continue;
            }
            writeln!(out, "{}\n", render(report, &renderer, outcome, located))?;
        }
        if report.verbose || findings.is_empty() && outcome.verdict != Verdict::Valid {
            writeln!(out, "{}", verdict_line(report, outcome))?;
        }
    }
    out.write_all(&errors)?;
    if repeats > 0 {
        writeln!(out, "note: repeated findings that only --verbose shows: {repeats}")?;
    }
    write_end(report, out)
}

pub(super) fn verdict_line(report: &Report<'_>, outcome: &Outcome) -> String {
    let (verdict, file) = (verdict_name(outcome.verdict).replace('-', " "), report.reader.name(outcome.origin));
    visible(format!("{verdict}: {file}: {}", object_name(&outcome.identity)).trim_end_matches([':', ' ']))
}

/// Writes the skipped files and the summary.
pub(super) fn write_end(report: &Report<'_>, out: &mut dyn Write) -> io::Result<()> {
    for (file, reason) in report.listed_files() {
        writeln!(out, "skipped: {}: {}", visible(file), reason.text())?;
    }
    for note in report.reader.notes() {
        writeln!(out, "note: {}", visible(note))?;
    }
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
