//! The plots of recent requests, errors and latency, as inline SVG. They hold only numbers and constant texts.

use generic_server::metrics::Counts;

use super::summary;
use crate::{
    report::Report,
    units::{duration, latency},
};

/// The least number of bars that a plot has room for.
const MIN_STEPS: usize = 12;

/// A label, a CSS class and the height of each bar. A later series is drawn over an earlier one.
type Series = (&'static str, &'static str, fn(&Counts) -> u64);

pub(super) fn plots(report: &Report) -> String {
    let total = summary::total(report);
    let rate = |count: u64| format!("{:.1}/s", count as f64 / report.step_seconds.max(1) as f64);
    let requests: [Series; 1] = [("all", "blue", |step| step.requests)];
    let errors: [Series; 2] = [("throttled", "amber", failed), ("5xx", "red", |step| step.errors)];
    let times: [Series; 2] = [("longest", "pale", |step| step.longest_micros), ("mean", "blue", mean)];
    plot(report, "Requests", &total.requests.to_string(), &requests, &rate)
        + &plot(report, "Errors", &failed(&total).to_string(), &errors, &rate)
        + &plot(report, "Latency", &latency(mean(&total)), &times, &latency)
}

fn failed(counts: &Counts) -> u64 {
    counts.errors + counts.throttled
}

fn mean(counts: &Counts) -> u64 {
    counts.total_micros / counts.requests.max(1)
}

fn plot(report: &Report, title: &str, figure: &str, series: &[Series], format: &dyn Fn(u64) -> String) -> String {
    let steps = report.timeline.len().max(MIN_STEPS);
    let peak = series.iter().flat_map(|(.., value)| report.timeline.iter().map(value)).max().unwrap_or(0);
    let (mut legend, mut bars) = (String::new(), String::new());
    for (label, class, value) in series {
        legend += &format!("<i class={class}></i>{label}");
        for (x, step) in (0..steps).rev().zip(report.timeline.iter().rev()).filter(|(_, step)| value(step) > 0) {
            let height = (100.0 * value(step) as f64 / peak as f64).max(1.0);
            bars += &format!("<rect class={class} x={x}.1 y={:.1} width=.8 height={height:.1} />", 100.0 - height);
        }
    }
    let (peak, span) = (format(peak), duration(steps as i64 * report.step_seconds as i64));
    format!(
        "<figure class=card><figcaption><h3>{title}</h3><b>{figure}</b></figcaption>\
         <p class=axis><span>{peak}</span><span>{legend}</span></p>\
         <svg role=img aria-label='{title}, at most {peak}' viewBox='0 0 {steps} 100' preserveAspectRatio=none>{bars}</svg>\
         <p class=axis><span>{span} ago</span><span>now</span></p></figure>\n"
    )
}
