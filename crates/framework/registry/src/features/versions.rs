//! The emulated Kubernetes version. All numbers here are Kubernetes 1.x minor versions.

use std::fmt;

use apimachinery::compatibility::{DEFAULT, NEWEST, OLDEST_EXACT};

/// The oldest minor version that this server can emulate or stay compatible with.
pub const OLDEST: u32 = OLDEST_EXACT - 3;

/// A Kubernetes minor version, displayed as `1.36`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Minor(pub u32);

impl fmt::Display for Minor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "1.{}", self.0)
    }
}

/// The emulated version and the minimum compatibility version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Versions {
    /// The version whose APIs and features are available: `--emulated-version`.
    pub emulated: u32,
    /// The oldest version that other control plane components may run; objects are stored in versions it knows.
    /// `--min-compatibility-version`.
    pub compatible: u32,
}

impl Versions {
    /// Returns the versions for emulating a minor version, with peers up to one minor version older.
    pub fn emulating(emulated: u32) -> Self {
        Versions { emulated, compatible: emulated.saturating_sub(1).max(OLDEST) }
    }

    /// Returns the release whose server this one acts as.
    pub fn binary(&self) -> u32 {
        self.emulated.clamp(OLDEST_EXACT, NEWEST)
    }

    /// Returns whether the server emulates a version other than that release.
    pub fn emulates(&self) -> bool {
        self.emulated != self.binary()
    }

    /// Validates the versions, returning upstream's messages.
    pub fn check(&self) -> Vec<String> {
        let (emulated, compatible, oldest) = (Minor(self.emulated), Minor(self.compatible), Minor(OLDEST));
        let mut wrong = Vec::new();
        if !(OLDEST..=NEWEST).contains(&self.emulated) {
            wrong.push(format!("emulation version {emulated} is not between [{oldest}, {}.0]", Minor(NEWEST)));
        }
        if !(OLDEST..=self.emulated).contains(&self.compatible) {
            let of = "minCompatibilityVersion version";
            wrong.push(format!("{of} {compatible} is not between [{oldest}, {emulated}]"));
        }
        wrong
    }
}

impl Default for Versions {
    fn default() -> Self {
        Versions::emulating(DEFAULT)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_supported_and_in_order() {
        let check = |emulated: u32, compatible: Option<u32>, expect: &[&str]| {
            let default = Versions::emulating(emulated);
            let versions = Versions { emulated, compatible: compatible.unwrap_or(default.compatible) };
            assert_eq!(versions.check(), expect);
        };
        check(36, None, &[]);
        check(36, Some(36), &[]);
        check(33, None, &[]);
        check(34, Some(35), &["minCompatibilityVersion version 1.35 is not between [1.33, 1.34]"]);
        check(36, Some(32), &["minCompatibilityVersion version 1.32 is not between [1.33, 1.36]"]);
        check(37, None, &[]);
        check(38, None, &[]);
        check(39, None, &["emulation version 1.39 is not between [1.33, 1.38.0]"]);
        check(
            32,
            None,
            &[
                "emulation version 1.32 is not between [1.33, 1.38.0]",
                "minCompatibilityVersion version 1.33 is not between [1.33, 1.32]",
            ],
        );
        assert_eq!(Versions::default(), Versions { emulated: 36, compatible: 35 });
    }
}
