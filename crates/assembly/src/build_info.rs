//! What `/version` says of this build.

use apimachinery::meta::{TimeForm, Timestamp};
use generic_server::pages::Build;
use registry::features::Versions;

/// Returns the build information, with the reported, emulated and compatibility versions.
pub fn build(reported: &str, versions: Versions) -> Build {
    let seconds = env!("BUILD_SECONDS").parse().expect("the build script writes a number");
    Build {
        version: reported.to_owned(),
        commit: env!("BUILD_COMMIT"),
        tree_state: env!("BUILD_TREE_STATE"),
        date: Timestamp::new(seconds, 0).text(TimeForm::Seconds),
        versions,
    }
}
