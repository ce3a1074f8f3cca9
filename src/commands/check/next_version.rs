//! Lists the flags that the next Kubernetes version would refuse, so that they can be changed before an upgrade.

use apimachinery::compatibility::NEWEST;
use configuration::config::Config;
use flags::Parsed;
use registry::features::{Minor, OLDEST};

use super::report::Report;

/// Adds a note for each such refusal. It is no warning, since nothing is wrong under the served version.
pub(super) fn check(config: &Config, flags: &Parsed, report: &mut Report) {
    let served = config.versions.emulated;
    if !(OLDEST..NEWEST).contains(&served) {
        return;
    }

    let next = Minor(served + 1);
    let errors = Config::errors_under(flags, next.0);
    if errors.is_empty() {
        return report.note(format!("The next version, {next}, would accept these flags."));
    }

    let of_served = Config::errors_under(flags, served);
    for error in errors.iter().filter(|error| !of_served.contains(error)) {
        report.difference(format!("the next version, {next}, would refuse this: {error}"));
    }
}
