//! Backups, certificates, file descriptors and avoided endpoints, from their metrics.

use std::collections::HashMap;

use prometheus::proto::{Metric, MetricFamily};

use super::api_services::Outages;
use crate::{
    report::{Backup, Certificate, Problem, Report},
    units::duration,
};

/// How far a backup may be behind.
pub(super) const LAG_SECONDS: i64 = 90;
/// The share of the allowed file descriptors that may be in use.
pub(super) const DESCRIPTOR_SHARE: f64 = 0.8;

/// For the server's own certificates and for those of the servers that it calls: the metrics, the problem, and its remedy.
const CERTIFICATES: [(&str, &str, &str); 2] = [
    (
        "apiserver_certificate",
        "Certificate",
        "Replace its file. If the server generated it, the log says why it was not renewed.",
    ),
    (
        "apiserver_outbound_certificate",
        "ExtensionCertificate",
        "Renew the certificate on each replica of this webhook or aggregated server, or its CA if that expires first. \
         A renewal counts only if the caBundle trusts it.",
    ),
];

pub(crate) fn check(families: &[MetricFamily], outages: &Outages, now: i64, report: &mut Report) {
    let series =
        |name: &str| families.iter().find(|family| family.name() == name).map_or(&[][..], |family| family.get_metric());
    backups(|name| series(&format!("apiserver_backup_{name}")).first().map(value), now, report);
    descriptors(["process_open_fds", "process_max_fds"].map(|name| series(name).first().map(value)), report);
    for metric in series("apiserver_service_endpoint_avoided") {
        if !outages.has_service(label(metric, "service")) {
            report.add(avoided(metric));
        }
    }
    for (prefix, kind, step) in CERTIFICATES {
        let by_name = |suffix: &str| -> HashMap<&str, i64> {
            series(&format!("{prefix}_{suffix}")).iter().map(|it| (first_label(it), value(it))).collect()
        };
        let lifetimes = by_name("lifetime_seconds");
        let overdue = by_name("overdue_timestamp_seconds");
        for metric in series(&format!("{prefix}_expiration_timestamp_seconds")) {
            let name = first_label(metric);
            let seconds_left = value(metric) - now;
            let lifetime = lifetimes.get(name).copied().unwrap_or(i64::MAX);
            let expires_soon = seconds_left < outbound::expiry_notice_seconds(lifetime);
            let is_overdue = overdue.get(name).map_or(expires_soon, |time| *time < now);
            if is_overdue {
                let time = duration(seconds_left.abs());
                let message =
                    if seconds_left < 0 { format!("It expired {time} ago.") } else { format!("It expires in {time}.") };
                report.add(Problem::new(kind, name, message, step));
            }
            let awaits_renewal = expires_soon && !is_overdue;
            report.certificates.push(Certificate { name: name.to_owned(), seconds_left, awaits_renewal });
        }
    }
    report.certificates.sort_by_key(|certificate| certificate.seconds_left);
}

fn first_label(metric: &Metric) -> &str {
    metric.get_label().first().map_or("", |label| label.value())
}

fn label<'a>(metric: &'a Metric, name: &str) -> &'a str {
    metric.get_label().iter().find(|label| label.name() == name).map_or("", |label| label.value())
}

/// Returns the value of a gauge or a counter.
fn value(metric: &Metric) -> i64 {
    (metric.get_gauge().get_value() + metric.get_counter().get_value()) as i64
}

fn descriptors(counts: [Option<i64>; 2], report: &mut Report) {
    let [Some(open), Some(limit)] = counts else {
        return report.not_covered.push("file descriptors, which the server cannot count here".to_owned());
    };
    if open as f64 > DESCRIPTOR_SHARE * limit as f64 {
        let message = format!("It uses {open} of the {limit} file descriptors that it may open.");
        let step = "Raise the hard limit (LimitNOFILE in a systemd unit), or find the client that leaks connections.";
        report.add(Problem::new("FileDescriptors", "the server's process", message, step));
    }
}

fn avoided(metric: &Metric) -> Problem {
    let label = |name| label(metric, name);
    let message = format!("Calls to this endpoint of the Service {} have failed, so it is avoided.", label("service"));
    let step = "Check the pod that has this address, and the network to it.";
    Problem::new("AvoidedEndpoint", label("endpoint"), message, step)
}

fn backups(metric: impl Fn(&str) -> Option<i64>, now: i64, report: &mut Report) {
    let (number, uptime) = (|name| metric(name).unwrap_or(0), report.uptime_seconds);
    let mut add = |flag: &str, kind: &str, age_seconds: Option<i64>, is_late: bool| {
        if is_late {
            let message = match age_seconds {
                Some(age) => format!("The last backup is {} old.", duration(age)),
                None => "No backup has succeeded since the server started.".to_owned(),
            };
            let step = format!("Search the server's log for \"{kind} backup failed\", and run `kube-apiserver check`.");
            report.add(Problem::new("Backup", flag, message, step));
        }
        report.backups.push(Backup { flag: flag.to_owned(), age_seconds });
    };
    if let Some(interval) = metric("interval_seconds") {
        let age = metric("last_success_timestamp_seconds").filter(|last| *last > 0).map(|last| now - last);
        let due = interval + 2 * number("duration_seconds") + LAG_SECONDS;
        // Without a failure, a backup that is late may just be slow.
        let is_failing = number("failures_total") > 0 && age.is_none_or(|age| age > due);
        add("--backup-dir", "scheduled", age, is_failing || age.unwrap_or(uptime) > due + interval);
    }
    if let Some(lag) = metric("lag_seconds") {
        // Until the first upload, the lag counts from the start.
        let age = (lag < uptime).then_some(lag);
        let is_failing = number("upload_failures_total") > 0 && age.is_none();
        add("--backup-url", "continuous", age, is_failing || lag > LAG_SECONDS);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_800_000_000;

    fn is_late(uptime_seconds: i64, metrics: &[(&str, i64)]) -> bool {
        let mut report = Report { uptime_seconds, ..Report::default() };
        backups(|name| metrics.iter().find(|metric| metric.0 == name).map(|metric| metric.1), NOW, &mut report);
        !report.is_healthy()
    }

    #[test]
    fn avoided_endpoint_is_named() {
        let options = prometheus::Opts::new("apiserver_service_endpoint_avoided", "help");
        let gauges = prometheus::IntGaugeVec::new(options, &["service", "endpoint"]).unwrap();
        gauges.with_label_values(&["shop/hook", "10.1.0.2:8443"]).set(1);
        let mut report = Report::default();
        check(&prometheus::core::Collector::collect(&gauges), &Outages::default(), NOW, &mut report);
        assert!(matches!(&*report.problems, [it] if it.subject == "10.1.0.2:8443" && it.message.contains("shop/hook")));
    }

    #[test]
    fn late_backups_are_problems() {
        for (uptime, last, failures, expected) in [
            (10, 0, 0, false),
            (10, 0, 1, true),
            (9000, 0, 0, true),
            (9000, NOW - 3000, 1, false),
            (9000, NOW - 4000, 1, true),
            (9000, NOW - 4000, 0, false),
            (10, NOW - 9000, 0, true),
        ] {
            let metrics =
                [("interval_seconds", 3600), ("last_success_timestamp_seconds", last), ("failures_total", failures)];
            assert_eq!(is_late(uptime, &metrics), expected, "{uptime} {metrics:?}");
        }
        for (uptime, lag, failures, expected) in
            [(9, 9, 0, false), (9, 9, 1, true), (500, 9, 1, false), (500, 91, 0, true)]
        {
            let metrics = [("lag_seconds", lag), ("upload_failures_total", failures)];
            assert_eq!(is_late(uptime, &metrics), expected, "{uptime} {metrics:?}");
        }
    }
}
