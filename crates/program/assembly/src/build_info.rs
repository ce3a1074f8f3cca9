//! What `/version` and the `version` command say of this build.

use apimachinery::meta::{TimeForm, Timestamp};
use generic_server::pages::Build;
use registry::features::Versions;

/// The release's tag, such as `v1.38.0-20270115`. It is empty unless this build is known to be a release.
pub const RELEASE: &str = env!("BUILD_RELEASE");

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
