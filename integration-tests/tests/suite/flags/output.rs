//! Flags for logs and metrics.

use integration_tests::Server;
use serde_json::Value;

use super::{get, start};

#[test]
fn json_logs_have_the_keys_of_kubernetes_components() {
    let log = start("--logging-format=json", &[]).log();
    let mut lines = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let line = lines.find(|line| line["msg"] == "serving").expect(&log);
    assert!(line["ts"].is_number() && line["caller"].is_string() && line["v"] == 0, "{line}");
}

#[test]
fn split_logs_are_buffered_and_flushed() {
    let has_line = |server: &Server, text: &str| server.log().contains(&format!(r#""msg":"{text}""#));
    let flags = "--feature-gates=LoggingAlphaOptions=true --logging-format=json --log-json-split-stream \
                 --log-json-info-buffer-size=1Ei";
    let server = start(&format!("{flags} --log-flush-frequency=10ms"), &[]);
    server.in_the_end("the periodic flush", || has_line(&server, "serving"));

    let mut server = start(&format!("{flags} --log-flush-frequency=1h"), &[]);
    assert!(!has_line(&server, "serving"), "{}", server.log());
    server.terminate();
    assert!(has_line(&server, "serving"), "{}", server.log());
}

#[test]
fn vmodule_raises_the_verbosity_of_one_module() {
    for (module, is_logged) in [("generic_server::pipeline", true), ("storage", false)] {
        let mut server = start(&format!("--vmodule={module}=4"), &[]);
        get(&server, "/api");
        server.terminate();
        assert_eq!(server.log().contains("request completed"), is_logged, "{}", server.log());
    }
}

#[test]
fn a_manifest_limits_metric_labels() {
    let server =
        start("--allow-metric-labels-manifest={dir}/labels", &[("labels", "apiserver_request_total,verb: GET\n")]);
    get(&server, "/api/v1/pods");
    server.in_the_end("the label", || get(&server, "/metrics").text().contains(r#"verb="unexpected""#));
}
