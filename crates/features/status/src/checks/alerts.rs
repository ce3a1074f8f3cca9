//! What the shipped alerts know and a report does not. The test holds the alerts, the checks and the manual together.

use crate::report::Report;

const SCRAPES: &str = "whether Prometheus reaches the server";
/// A client that renews short-lived certificates would be a problem forever, and a report cannot be silenced.
const CLIENT_CERTIFICATES: &str = "client certificates that expire soon";

pub(crate) fn name_gaps(report: &mut Report) {
    report.not_covered.push(format!("{CLIENT_CERTIFICATES}, and {SCRAPES}"));
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeMap, time::Duration};

    use histograms::recent::{SLOW_REQUEST, SLOW_WEBHOOK, SLOW_WRITE};

    use super::*;
    use crate::checks::{FAILING_SHARE, gauges, latencies::PERCENTILE, stores};

    enum Coverage {
        /// The kind of problem, and the comparison in the alert's expression.
        Check(&'static str, String),
        Gap(&'static str),
    }
    use Coverage::{Check, Gap};

    fn coverage() -> BTreeMap<&'static str, Coverage> {
        let share = |kind| Check(kind, format!("> {FAILING_SHARE}"));
        let slow = |kind, limit: Duration| Check(kind, format!("> {}", limit.as_secs_f64()));
        let plain = |kind, comparison: &str| Check(kind, comparison.to_owned());
        let expiring = |kind| Check(kind, format!("< {} * 86400", outbound::expiry_notice_seconds(i64::MAX) / 86_400));
        let space =
            format!(r#"< 2 * apiserver_storage_size_bytes{{job="apiserver"}} + {} * 1024^2"#, stores::RESERVE >> 20);
        BTreeMap::from([
            ("APIServerDown", Gap(SCRAPES)),
            ("APIServerMissing", Gap(SCRAPES)),
            ("APIServerErrors", share("ServerErrors")),
            ("APIServerThrottling", share("ThrottledClient")),
            ("APIServerSlow", slow("SlowRequests", SLOW_REQUEST)),
            ("APIServerFileDescriptorsLow", Check("FileDescriptors", format!("> {}", gauges::DESCRIPTOR_SHARE))),
            ("StoreUnhealthy", plain("Store", "== 0")),
            ("StoreErrors", share("StoreErrors")),
            ("StoreSlow", slow("SlowStore", SLOW_WRITE)),
            ("StoreDiskLow", Check("DiskSpace", space)),
            ("StoreMemoryLow", Check("StoreMemory", format!("> {} *", stores::MEMORY_SHARE))),
            ("StoreFull", plain("StoreFull", "== 1")),
            ("EtcdMemberDown", plain("EtcdMember", "== 0")),
            ("EtcdNearQuota", Check("EtcdQuota", format!("> {} *", stores::QUOTA_SHARE))),
            ("WebhookFailing", plain("AdmissionWebhook", "> 0")),
            ("WebhookFailingOpen", plain("AdmissionWebhook", "> 0")),
            ("WebhookSlow", slow("SlowWebhook", SLOW_WEBHOOK)),
            ("ConversionWebhookFailing", plain("ConversionWebhook", "> 0")),
            ("APIServiceUnavailable", plain("APIService", "== 1")),
            ("APIServiceErrors", share("FailingAPI")),
            ("CertificateExpiring", expiring("Certificate")),
            ("ExtensionCertificateExpiring", plain("ExtensionCertificate", "< time()")),
            ("ClientCertificateExpiring", Gap(CLIENT_CERTIFICATES)),
            ("BackupFailing", plain("Backup", "> 0")),
            ("BackupOverdue", plain("Backup", "> 2 *")),
            ("BackupLagging", Check("Backup", format!("> {}", gauges::LAG_SECONDS))),
        ])
    }

    #[test]
    fn every_alert_is_checked_or_named() {
        let manual = include_str!("../../README.md");
        let (mut coverage, mut report) = (coverage(), Report::default());
        name_gaps(&mut report);
        for rule in include_str!("../../../../../deploy/monitoring/alerts.yaml").split("- alert: ").skip(1) {
            let rule = rule.replace('\n', " ");
            let (name, _) = rule.split_once(' ').unwrap();
            let cell = match coverage.remove(name).unwrap_or_else(|| panic!("{name} needs a check or a gap")) {
                Check(kind, comparison) => {
                    assert!(rule.contains(&format!(" {comparison} ")), "{name} lacks {comparison}");
                    assert_eq!(rule.contains("quantile("), rule.contains(&format!("quantile(0.{PERCENTILE},")));
                    format!("| `{kind}`")
                }
                Gap(text) => {
                    assert!(report.not_covered.concat().contains(text), "{name}");
                    "| Not covered".to_owned()
                }
            };
            let is_row = |line: &str| line.contains(&format!("`{name}`")) && line.contains(&format!(" {cell}"));
            assert!(manual.lines().any(is_row), "the manual lacks a row for {name}");
        }
        assert!(coverage.is_empty(), "no such alerts: {:?}", coverage.keys());
    }
}
