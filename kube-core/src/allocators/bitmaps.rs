//! The legacy bitmap of one range's cluster IPs, which predates `IPAddress` objects.

use std::net::IpAddr;

use apimachinery::meta::ip::{Cidr, Family, family};
use registry::Backing;

use super::{
    addresses::{AddressError, AllocationRecords, random},
    bits::{Bits, Map, Refused},
    range::{Usable, address, number},
};

/// Where the bitmap of the first range is, and that of the second.
const NAMES: [&str; 2] = ["serviceips", "secondaryserviceips"];
/// An IPv6 network has more addresses than a bitmap has bits: so many of them are used, with the network's own.
const MAX_ADDRESSES: u128 = 1 << 16;

/// The addresses of a range and the map that says which are taken.
pub(super) struct AddressMap {
    range: Cidr,
    map: Map,
    /// Whether a map that is missing is one without an address: there are objects that say which are taken.
    has_objects: bool,
}

impl AddressMap {
    /// The maps of these ranges. None is built where only objects are kept: the ranges may then be of any size.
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

    pub(super) fn family(&self) -> Family {
        family(self.range.ip)
    }

    /// The first address of the range, which nobody has.
    pub(super) fn network(&self) -> IpAddr {
        self.range.network()
    }

    /// Whether an address is of the network. Its ends are, and those that the map has no bit for.
    pub(super) fn contains(&self, ip: IpAddr) -> bool {
        self.family() == family(ip) && Cidr { ip, prefix: self.range.prefix }.network() == self.network()
    }

    /// The map in the store.
    pub(super) fn map(&self) -> &Map {
        &self.map
    }

    /// The range in text.
    pub(super) fn name(&self) -> String {
        name(self.range)
    }

    /// What an address is in the map.
    pub(super) fn number(ip: IpAddr) -> u128 {
        number(ip)
    }

    /// Whether an address is one that can be asked for.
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
            bits.take_next(random()).ok_or(AddressError::Full)
        };
        let taken = self.map.change(take).await?;
        Ok(address(taken, self.family()))
    }

    /// Only the repair knows what is taken if nothing says so.
    fn check(&self, is_there: bool) -> Result<(), AddressError> {
        if is_there || self.has_objects { Ok(()) } else { Err(AddressError::Early) }
    }

    /// Gives an address back. What fails here, the repair finds.
    pub(super) async fn release(&self, ip: IpAddr) {
        let change = |bits: &mut Bits, _| {
            bits.release(number(ip));
            Ok::<_, AddressError>(())
        };
        if let Err(error) = self.map.change(change).await {
            tracing::warn!(%ip, %error, "an address could not be given back");
        }
    }

    fn refused(&self, ip: IpAddr, refused: Refused) -> AddressError {
        match refused {
            Refused::Taken => AddressError::Taken,
            Refused::Outside => AddressError::Outside(ip, self.name()),
        }
    }
}

fn name(range: Cidr) -> String {
    format!("{}/{}", range.network(), range.prefix)
}

/// The bitmap of a range, with nothing taken.
fn free(range: Cidr) -> Bits {
    let (first, size, aside) = Usable::of(range).map_or((0, 0, 0), |usable| {
        let size = if family(range.ip) == Family::V6 { usable.size().min(MAX_ADDRESSES - 1) } else { usable.size() };
        (usable.first(), size, usable.set_aside())
    });
    let small = |number: u128| usize::try_from(number).unwrap_or(usize::MAX);
    Bits::new(name(range), first, small(size), small(aside))
}

/// The first address that the bitmap of such a range has.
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
            let mut all: Vec<u128> = std::iter::from_fn(|| bits.take_next(0)).collect();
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
