//! The legacy bitmap of one range's cluster IPs, which predates `IPAddress` objects.

use std::net::IpAddr;

use apimachinery::meta::ip::{Cidr, Family, family};
use registry::Backing;

use super::{
    addresses::{AddressError, AllocationRecords},
    bits::{Bits, Map, Refused},
    range::{Usable, address, number},
};

/// The storage names of the primary and secondary range bitmaps.
const NAMES: [&str; 2] = ["serviceips", "secondaryserviceips"];
/// The number of addresses used from an IPv6 network, including the network address. A bitmap cannot cover them all.
const MAX_ADDRESSES: u128 = 1 << 16;

/// An address range and its allocation bitmap.
pub(super) struct AddressMap {
    range: Cidr,
    map: Map,
    /// Whether objects also record allocations, in which case a missing bitmap counts as empty.
    has_objects: bool,
}

impl AddressMap {
    /// Builds the bitmaps for these ranges. Builds none in objects-only mode, where ranges may be of any size.
    pub(super) fn all(backing: &Backing, ranges: &[Cidr], kept: AllocationRecords) -> Vec<Self> {
        if kept == AllocationRecords::Objects {
            return Vec::new();
        }
        let has_objects = kept == AllocationRecords::Both;
        let map = |(name, range): (&str, &Cidr)| {
            let map = Map::new(backing, name, free(*range), first);
            AddressMap { range: *range, map, has_objects }
        };
        NAMES.into_iter().zip(ranges).map(map).collect()
    }

    pub(super) fn range(&self) -> Cidr {
        self.range
    }

    pub(super) fn family(&self) -> Family {
        family(self.range.ip)
    }

    /// Returns the network address, which is never allocated.
    pub(super) fn network(&self) -> IpAddr {
        self.range.network()
    }

    /// Returns whether an address is in the network, including both ends and addresses beyond the bitmap.
    pub(super) fn contains(&self, ip: IpAddr) -> bool {
        self.family() == family(ip) && Cidr { ip, prefix: self.range.prefix }.network() == self.network()
    }

    /// Returns the stored bitmap.
    pub(super) fn map(&self) -> &Map {
        &self.map
    }

    /// Returns the range as a string.
    pub(super) fn name(&self) -> String {
        name(self.range)
    }

    /// Returns the number that represents an address in the bitmap.
    pub(super) fn number(ip: IpAddr) -> u128 {
        number(ip)
    }

    /// Checks that an address may be requested.
    pub(super) fn look(&self, ip: IpAddr) -> Result<(), AddressError> {
        let found = if self.contains(ip) { self.map.free().clone().take(number(ip)) } else { Err(Refused::Outside) };
        found.map_err(|refused| self.refused(ip, refused))
    }

    pub(super) async fn take(&self, ip: IpAddr) -> Result<(), AddressError> {
        self.look(ip)?;
        let take = |bits: &mut Bits, is_there| {
            self.check(is_there)?;
            bits.take(number(ip)).map_err(|refused| self.refused(ip, refused))
        };
        self.map.change(take).await
    }

    pub(super) async fn take_next(&self) -> Result<IpAddr, AddressError> {
        let take = |bits: &mut Bits, is_there| {
            self.check(is_there)?;
            bits.take_next(rand::random()).ok_or(AddressError::Full)
        };
        let taken = self.map.change(take).await?;
        Ok(address(taken, self.family()))
    }

    /// Fails if no allocation record exists, since only the repair controller can then tell what is allocated.
    fn check(&self, is_there: bool) -> Result<(), AddressError> {
        if is_there || self.has_objects { Ok(()) } else { Err(AddressError::Early) }
    }

    /// Releases an address. The repair controller cleans up after failures.
    pub(super) async fn release(&self, ip: IpAddr) {
        let change = |bits: &mut Bits, _| {
            bits.release(number(ip));
            Ok::<_, AddressError>(())
        };
        if let Err(error) = self.map.change(change).await {
            tracing::warn!(%ip, %error, "failed to release a cluster IP from the allocation bitmap");
        }
    }

    fn refused(&self, ip: IpAddr, refused: Refused) -> AddressError {
        match refused {
            Refused::Taken => AddressError::Taken,
            Refused::Outside => AddressError::Outside(ip, self.name()),
        }
    }
}

/// Returns a range in its canonical form.
pub(super) fn name(range: Cidr) -> String {
    format!("{}/{}", range.network(), range.prefix)
}

/// Returns an empty bitmap for a range.
fn free(range: Cidr) -> Bits {
    let (first, size, aside) = Usable::of(range).map_or((0, 0, 0), |usable| {
        let size = if family(range.ip) == Family::V6 { usable.size().min(MAX_ADDRESSES - 1) } else { usable.size() };
        (usable.first(), size, usable.set_aside())
    });
    let small = |number: u128| usize::try_from(number).unwrap_or(usize::MAX);
    Bits::new(name(range), first, small(size), small(aside))
}

/// Returns the first address in the bitmap for this range.
fn first(range: &str) -> Option<u128> {
    Cidr::parse_sloppy(range).map(|range| number(range.network()).saturating_add(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn maps_have_a_bit_for_each_usable_address() {
        let all = |range: &str| {
            let mut bits = free(Cidr::parse_sloppy(range).expect("a CIDR"));
            let mut all: Vec<u128> = (0..).map_while(|start| bits.take_next(start)).collect();
            let first = all[0];
            all.sort_unstable();
            (all.len(), first - all[0], all[0])
        };
        let number = |ip: &str| number(ip.parse().expect("an address"));
        assert_eq!(all("10.0.0.0/24"), (254, 16, number("10.0.0.1")));
        assert_eq!(all("10.0.0.0/28"), (14, 0, number("10.0.0.1")));
        assert_eq!(all("10.0.0.0/16"), (65534, 256, number("10.0.0.1")));
        assert_eq!(all("fd00::/112"), (65535, 256, number("fd00::1")));
        assert_eq!(all("fd00::/108"), (65535, 256, number("fd00::1")));
        assert_eq!(first("10.0.0.0/24"), Some(number("10.0.0.1")));
    }
}
