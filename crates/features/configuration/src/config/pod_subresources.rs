//! `--disable-pod-subresources`. It protects pods, so it applies whichever version the server emulates.

use apimachinery::go_text::quote;
use flags::Parsed;

use super::Findings;

/// The subresources that can be disabled. This server never serves `dynamic`.
const OPTIONAL: [&str; 9] =
    ["attach", "dynamic", "ephemeralcontainers", "eviction", "exec", "log", "portforward", "proxy", "resize"];
/// The subresources without which no pod can run.
const REQUIRED: [&str; 2] = ["binding", "status"];

/// Returns the names of the disabled subresources.
pub(super) fn disabled(flags: &Parsed, findings: &mut Findings) -> Vec<String> {
    let names = flags.list("disable-pod-subresources");
    for name in names.iter().map(String::as_str).filter(|name| !OPTIONAL.contains(name)) {
        let why = if REQUIRED.contains(&name) {
            format!("pod subresource {} is required for core pod lifecycle and cannot be disabled", quote(name))
        } else {
            format!("unknown pod subresource {}, valid values are: {}", quote(name), OPTIONAL.join(", "))
        };
        findings.error(format!("--disable-pod-subresources: {why}"));
    }
    names
}
