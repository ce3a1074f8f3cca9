//! Notices that the wall clock was set, by comparing it with the system's uptime.

use std::{fs, sync::LazyLock, time::Duration};

use crate::{
    names::{Jump, fingerprint, random},
    time::Time,
};

/// How far the clock may be set within a chain.
const MAX_CLOCK_STEP: Duration = Duration::from_secs(1);

/// Both clocks at one instant.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Reading {
    pub(crate) wall: Time,
    /// It includes the time that the machine was suspended.
    pub(crate) uptime: Duration,
    /// Equal in readings whose uptimes can be compared.
    pub(crate) boot: u64,
}

impl Reading {
    pub(crate) fn now() -> Self {
        // On a system without this file, each process counts as a boot.
        static BOOT: LazyLock<u64> = LazyLock::new(|| match fs::read("/proc/sys/kernel/random/boot_id") {
            Ok(id) => fingerprint(&id),
            Err(_) => random().unwrap_or_else(|_| std::process::id()).into(),
        });
        loop {
            let (uptime, wall) = (platform::uptime(), Time::now());
            // A thread that was paused between the two would report a step.
            if platform::uptime().saturating_sub(uptime) < MAX_CLOCK_STEP / 10 {
                return Reading { wall, uptime, boot: *BOOT };
            }
        }
    }

    /// Returns the time that has passed. Across a boot, only the wall clock can tell.
    pub(crate) fn since(self, earlier: Reading) -> Duration {
        if self.boot == earlier.boot {
            self.uptime.saturating_sub(earlier.uptime)
        } else {
            self.wall.since(earlier.wall)
        }
    }

    /// Returns how the clock was set since an earlier reading, if it was.
    pub(crate) fn jump_since(self, earlier: Reading) -> Option<Jump> {
        let passed = self.since(earlier);
        let expected = earlier.wall.plus(passed);
        let step = expected.since(self.wall).max(self.wall.since(expected));
        (step > MAX_CLOCK_STEP).then_some(Jump { from: expected, to: self.wall.minus(passed) })
    }
}
