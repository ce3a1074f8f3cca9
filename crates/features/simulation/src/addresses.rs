//! The made-up addresses of nodes, pods and load balancers.

use std::{
    collections::{HashMap, HashSet},
    net::Ipv4Addr,
    ops::RangeInclusive,
};

use apimachinery::meta::status::Status;
use controllers::framework::objects::Key;

/// It begins where the pod network of most test clusters does, above the usual ranges of services.
pub(crate) const OF_PODS: RangeInclusive<Ipv4Addr> = Ipv4Addr::new(10, 244, 0, 2)..=Ipv4Addr::new(10, 255, 255, 254);
/// Load balancers and nodes share the range that RFC 2544 reserves for tests.
pub(crate) const OF_BALANCERS: RangeInclusive<Ipv4Addr> =
    Ipv4Addr::new(198, 18, 0, 1)..=Ipv4Addr::new(198, 18, 255, 254);

/// For the nodes that others have made, above those of the numbered ones.
pub(crate) const OF_OTHER_NODES: RangeInclusive<Ipv4Addr> =
    Ipv4Addr::new(198, 19, 128, 1)..=Ipv4Addr::new(198, 19, 255, 254);

/// Returns whether the simulation may have given out an address.
pub(crate) fn is_made_up(address: Ipv4Addr) -> bool {
    OF_PODS.contains(&address) || (*OF_BALANCERS.start()..=*OF_OTHER_NODES.end()).contains(&address)
}

/// Returns the address of the node with this number.
pub(crate) fn of_node(number: u32) -> Ipv4Addr {
    Ipv4Addr::from_bits(Ipv4Addr::new(198, 19, 0, 0).to_bits().wrapping_add(number))
}

/// A range of addresses and their holders. It is rebuilt from the objects in each term.
pub(crate) struct Pool {
    range: RangeInclusive<Ipv4Addr>,
    /// Where the search for a free address goes on, so that a released one is not used again soon.
    next: Ipv4Addr,
    held: HashMap<Key, Ipv4Addr>,
    used: HashSet<Ipv4Addr>,
}

impl Pool {
    pub(crate) fn new(range: RangeInclusive<Ipv4Addr>) -> Self {
        Pool { next: *range.start(), range, held: HashMap::new(), used: HashSet::new() }
    }

    /// Records that an object has an address, unless that is another's or not in the range.
    pub(crate) fn hold(&mut self, key: &Key, address: &str) {
        let address = address.parse().ok().filter(|address: &Ipv4Addr| self.range.contains(address));
        if let Some(address) = address.filter(|address| !self.used.contains(address)) {
            self.release(key);
            self.used.insert(address);
            self.held.insert(key.clone(), address);
        }
    }

    /// Returns an object's address, and gives it one if it has none.
    pub(crate) fn take(&mut self, key: &Key) -> Result<Ipv4Addr, Status> {
        if let Some(address) = self.held.get(key) {
            return Ok(*address);
        }
        let (first, last) = (*self.range.start(), *self.range.end());
        let free = (self.next..=last).chain(first..self.next).find(|address| !self.used.contains(address));
        let free = free.ok_or_else(|| Status::internal_error(format!("no address from {first} to {last} is free")))?;
        self.next = Ipv4Addr::from_bits(free.to_bits() + 1);
        self.used.insert(free);
        self.held.insert(key.clone(), free);
        Ok(free)
    }

    pub(crate) fn release(&mut self, key: &Key) {
        if let Some(address) = self.held.remove(key) {
            self.used.remove(&address);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::named;

    #[test]
    fn an_address_has_one_holder() {
        let mut pool = Pool::new(Ipv4Addr::new(10, 0, 0, 1)..=Ipv4Addr::new(10, 0, 0, 3));
        let take = |pool: &mut Pool, name| pool.take(&named(name)).ok().map(|address| address.octets()[3]);
        pool.hold(&named("old"), "10.0.0.2");
        assert_eq!(["a", "b", "a", "c"].map(|name| take(&mut pool, name)), [Some(1), Some(3), Some(1), None]);
        pool.release(&named("old"));
        assert_eq!(take(&mut pool, "c"), Some(2));
    }
}
