//! The report for a terminal.

use generic_server::logging::escaped;

use super::summary::{self, Table};
use crate::{
    report::{Problem, Report},
    units::size,
};

/// Renders a report as text without control characters, with the problems first.
pub fn to_text(report: &Report) -> String {
    let mut lines = vec![format!("{}.", summary::verdict(report))];
    for problem @ Problem { kind, message, next_step, .. } in &report.problems {
        lines.extend([
            String::new(),
            format!("{kind}: {}", summary::subjects(problem)),
            format!("  {message}"),
            format!("  Next: {next_step}"),
        ]);
    }
    lines.extend(summary::omitted(report).flat_map(|line| [String::new(), line]));
    if !report.unchecked.is_empty() {
        lines.extend([String::new(), "Not checked:".to_owned()]);
        lines.extend(report.unchecked.iter().map(|what| format!("  {what}")));
    }
    if !report.refused_requests.is_empty() {
        lines.extend([String::new(), "Refused requests:".to_owned()]);
        for [request, count, answer] in report.refused_requests.iter().map(summary::refusal) {
            lines.extend([format!("  {request}"), format!("    {count}"), format!("    {answer}")]);
        }
        lines.extend(summary::omitted_refusals(report).map(|line| format!("  {line}")));
    }
    lines.push(String::new());
    lines.extend(summary::facts(report).into_iter().map(|(name, value)| format!("{name:<14}{value}")));
    let mut tables = vec![summary::clients(report), summary::resources(report)];
    // Without budgets, one line says enough, and a healthy server's report fits a screen.
    if report.largest_namespaces.iter().any(|it| it.budget_bytes.is_some()) {
        tables.push(summary::namespaces(report));
    } else if !report.largest_namespaces.is_empty() {
        let largest = report.largest_namespaces.iter().take(3).map(|it| format!("{} {}", it.name, size(it.bytes)));
        lines.push(format!("{:<14}{} (the largest)", "Namespaces", largest.collect::<Vec<_>>().join(", ")));
    }
    for table in tables {
        if table.rows.len() > 1 {
            lines.push(String::new());
            lines.extend(aligned(&table));
        }
    }
    lines.iter().map(|line| escaped(line) + "\n").collect()
}

fn aligned(Table { rows, numbers_from }: &Table) -> Vec<String> {
    let padded = |(column, cell): (usize, &String)| {
        let width = rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0);
        let padding = " ".repeat(width - cell.chars().count());
        if column < *numbers_from { format!("{cell}{padding}") } else { format!("{padding}{cell}") }
    };
    rows.iter().map(|row| row.iter().enumerate().map(padded).collect::<Vec<_>>().join("  ")).collect()
}
