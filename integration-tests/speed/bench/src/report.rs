//! The output: Markdown on standard output, progress and failures on standard error, and charts in a directory.

use std::{
    cell::Cell,
    path::{Path, PathBuf},
};

use anyhow::Result;

use crate::chart::Chart;

pub(crate) struct Report {
    directory: PathBuf,
    failures: Cell<usize>,
}

impl Report {
    pub(crate) fn new(directory: &Path) -> Self {
        Report { directory: directory.to_owned(), failures: Cell::new(0) }
    }

    /// Prints and counts a failure, so that the run can go on.
    pub(crate) fn check<T>(&self, what: &str, result: Result<T>) -> Option<T> {
        if let Err(error) = &result {
            eprintln!("FAILED: {what}: {error:#}");
            self.failures.set(self.failures.get() + 1);
        }
        result.ok()
    }

    pub(crate) fn failures(&self) -> usize {
        self.failures.get()
    }

    /// Writes `NAME.svg`.
    pub(crate) fn draw(&self, name: &str, chart: &Chart) {
        let file = self.directory.join(format!("{name}.svg"));
        let written = std::fs::create_dir_all(&self.directory).and_then(|()| std::fs::write(&file, chart.svg()));
        if self.check(&file.to_string_lossy(), written.map_err(Into::into)).is_some() {
            println!("![{}]({name}.svg)\n", chart.title);
        }
    }
}

/// Prints a Markdown table.
pub(crate) fn table(header: &[&str], rows: impl IntoIterator<Item = Vec<String>>) {
    println!("| {} |\n{}|", header.join(" | "), "|---".repeat(header.len()));
    for row in rows {
        println!("| {} |", row.join(" | "));
    }
    println!();
}

pub(crate) fn median(values: impl IntoIterator<Item = f64>) -> Option<f64> {
    let mut values: Vec<f64> = values.into_iter().collect();
    values.sort_by(f64::total_cmp);
    Some((values.get(values.len() / 2)? + values[(values.len() - 1) / 2]) / 2.0)
}

/// Formats a measurement with two digits or more and thousands separators, or a missing one as a dash.
pub(crate) fn figure(value: impl Into<Option<f64>>) -> String {
    match value.into().filter(|value| value.is_finite()) {
        None => "–".to_owned(),
        Some(value) if value < 0.995 => format!("{value:.2}"),
        Some(value) if value < 19.95 => format!("{value:.1}"),
        Some(value) => count(value.round() as usize),
    }
}

/// Formats a whole number with thousands separators.
pub(crate) fn count(value: usize) -> String {
    if value < 1000 { value.to_string() } else { format!("{},{:03}", count(value / 1000), value % 1000) }
}
