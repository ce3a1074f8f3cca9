//! Allocates node ports.

use apimachinery::meta::Status;
use registry::Backing;

use super::{
    bits::{Bits, Map, Refused},
    metrics::{DYNAMIC, Outcomes, STATIC},
};

/// A port allocation error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PortError {
    /// No free port remains.
    #[error("range is full")]
    Full,
    /// The port is already allocated.
    #[error("provided port is already allocated")]
    Taken,
    /// The port is out of range.
    #[error("provided port is not in the valid range. The range of valid ports is {0}-{1}")]
    Outside(u16, u16),
}

/// A port range and its allocations.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PortSet {
    range: (u16, u16),
    bits: Bits,
}

impl PortSet {
    fn new(range: (u16, u16)) -> Self {
        let size = usize::from(range.1 - range.0) + 1;
        let name = format!("{}-{}", range.0, range.1);
        PortSet { range, bits: Bits::new(name, range.0.into(), size, set_aside(size)) }
    }

    pub(super) fn take(&mut self, port: i64) -> Result<(), PortError> {
        self.bits.take(number(port)).map_err(|refused| match refused {
            Refused::Taken => PortError::Taken,
            Refused::Outside => PortError::Outside(self.range.0, self.range.1),
        })
    }

    /// Returns whether the port is allocated.
    pub(super) fn has(&self, port: i64) -> bool {
        self.bits.has(number(port))
    }

    fn take_next(&mut self, random: u64) -> Result<i64, PortError> {
        let port = self.bits.take_next(random).and_then(|port| i64::try_from(port).ok());
        port.ok_or(PortError::Full)
    }

    /// Returns the underlying bitmap.
    pub(super) fn bits(&self) -> &Bits {
        &self.bits
    }
}

/// Converts a port to a bitmap number. Invalid ports fall outside every range.
fn number(port: i64) -> u128 {
    u128::try_from(port).unwrap_or(u128::MAX)
}

/// Returns how many leading ports are reserved for explicit requests until the rest are exhausted.
fn set_aside(size: usize) -> usize {
    const MIN: usize = 16;
    const MAX: usize = 128;
    const SHARE: usize = 32;
    if size <= MIN { 0 } else { (size / SHARE).clamp(MIN, MAX) }
}

/// One service's port allocations and releases.
pub(crate) struct PortChange {
    set: PortSet,
    dry_run: bool,
    random: u64,
    /// The scope of each allocation, and whether it succeeded.
    outcomes: Vec<(&'static str, bool)>,
    /// Ports newly allocated to the service.
    pub(crate) taken: Vec<i64>,
    /// Ports to release once the service is written.
    pub(crate) released: Vec<i64>,
}

impl PortChange {
    /// Allocates this port.
    pub(crate) fn take(&mut self, port: i64) -> Result<(), PortError> {
        if self.dry_run {
            if self.set.has(port) || self.taken.contains(&port) {
                return Err(PortError::Taken);
            }
        } else {
            let taken = self.set.take(port);
            self.outcomes.push((STATIC, taken.is_ok()));
            taken?;
        }
        self.taken.push(port);
        Ok(())
    }

    /// Allocates any free port. A dry run returns a placeholder without searching.
    pub(crate) fn take_next(&mut self) -> Result<i64, PortError> {
        const SHOWN: i64 = 32768;
        let port = if self.dry_run {
            // A dry run takes any port that is asked for, even a negative one or the largest.
            let last = self.taken.iter().max().map_or(SHOWN, |last| (*last).max(0));
            i32::try_from(last + 1).unwrap_or(i32::MIN).into()
        } else {
            let taken = self.set.take_next(self.random);
            self.outcomes.push((DYNAMIC, taken.is_ok()));
            taken?
        };
        self.taken.push(port);
        Ok(port)
    }

    /// Releases the port once the service is written.
    pub(crate) fn release(&mut self, port: i64) {
        self.released.push(port);
    }
}

/// The node port allocator.
pub(crate) struct NodePorts {
    map: Map,
    pub(super) outcomes: Outcomes,
    /// Shared by the writes of Services that have taken ports, and may not be stored yet.
    pub(crate) writes: std::sync::Arc<tokio::sync::RwLock<()>>,
    range: (u16, u16),
}

impl NodePorts {
    pub(super) fn new(backing: &Backing, range: (u16, u16)) -> Self {
        NodePorts {
            map: Map::new(backing, "servicenodeports", PortSet::new(range).bits, first),
            outcomes: Outcomes::of_ports(),
            writes: std::sync::Arc::default(),
            range,
        }
    }

    /// Returns whether a port is in the range.
    pub(crate) fn covers(&self, port: i64) -> bool {
        u16::try_from(port).is_ok_and(|port| (self.range.0..=self.range.1).contains(&port))
    }

    /// Applies a change to the current allocations, calling `change` again after each conflict.
    pub(crate) async fn change<T>(
        &self,
        dry_run: bool,
        mut change: impl FnMut(&mut PortChange) -> Result<T, Status>,
    ) -> Result<(T, PortChange), Status> {
        // Only the last attempt counts.
        let (mut outcomes, mut is_planned) = (Vec::new(), false);
        let change = |bits: &mut Bits, _| {
            let set = PortSet { range: self.range, bits: bits.clone() };
            let mut ports = PortChange {
                set,
                dry_run,
                random: rand::random(),
                outcomes: Vec::new(),
                taken: Vec::new(),
                released: Vec::new(),
            };
            let done = change(&mut ports);
            (outcomes, is_planned) = (std::mem::take(&mut ports.outcomes), done.is_ok());
            let done = done?;
            bits.clone_from(&ports.set.bits);
            Ok((done, ports))
        };
        let changed = self.map.change(change).await;
        let store_failed = is_planned && changed.is_err();
        for (scope, succeeded) in outcomes {
            self.outcomes.count(&[scope], succeeded && !store_failed);
        }
        changed
    }

    /// Releases ports. The repair controller cleans up after failures.
    pub(crate) async fn release(&self, ports: &[i64]) {
        if ports.is_empty() {
            return;
        }
        let change = |bits: &mut Bits, _| {
            ports.iter().for_each(|port| bits.release(number(*port)));
            Ok::<_, Status>(())
        };
        if let Err(status) = self.map.change(change).await {
            tracing::warn!(
                ?ports,
                error = status.message,
                "failed to release node ports, leaving them to the repair controller"
            );
        }
    }

    /// Returns the stored bitmap.
    pub(super) fn map(&self) -> &Map {
        &self.map
    }

    /// Reads the allocated ports from the store.
    pub(super) async fn taken(&self) -> Result<PortSet, Status> {
        Ok(PortSet { range: self.range, bits: self.map.read().await? })
    }

    /// Returns an empty set for the range.
    pub(super) fn empty(&self) -> PortSet {
        PortSet::new(self.range)
    }
}

/// Parses the first port of a range.
fn first(range: &str) -> Option<u128> {
    let (first, last) = range.split_once('-')?;
    let (first, _): (u16, u16) = (first.parse().ok()?, last.parse().ok()?);
    Some(first.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_are_those_of_the_range() {
        let mut set = PortSet::new((30000, 30031));
        let outside = Err(PortError::Outside(30000, 30031));
        assert_eq!((set.take(29999), set.take(-1)), (outside.clone(), outside));
        assert_eq!((set.take(30020), set.take(30020)), (Ok(()), Err(PortError::Taken)));
        let rest: Vec<i64> = std::iter::from_fn(|| set.take_next(5).ok()).collect();
        assert_eq!((rest.len(), rest[0]), (31, 30021));
        assert_eq!(set.take_next(0), Err(PortError::Full));
        assert_eq!((first("30000-32767"), first("x")), (Some(30000), None));
    }
}
