//! The failure domains of a layout as bounds: how many owners of a slot each data centre and each rack can have. A set of servers within
//! these bounds is what [`Spread`] chooses when a walk meets that set first.

use crate::{
    base::small_map::SmallMap,
    placement::layout::{
        Member,
        spread::{ServerPlace, Spread},
    },
};
use alloc::vec::Vec;
use core::ops::RangeInclusive;

/// One replica, in the fixed-point numbers of shares.
pub(super) const ONE: u64 = 1 << 44;

/// The cluster, a data centre, a rack or a server.
enum Domain {
    Server { index: u16, weight: u64 },
    Group { owners: RangeInclusive<usize>, parts: Vec<Domain> },
}

impl Domain {
    /// Its replicas per slot, if a unit of weight gets `rate` wherever the bounds allow.
    fn replicas(&self, rate: u64) -> u64 {
        match self {
            Domain::Server { weight, .. } => (weight * rate).min(ONE),
            Domain::Group { owners, parts } => {
                total(parts, rate).clamp(*owners.start() as u64 * ONE, *owners.end() as u64 * ONE)
            }
        }
    }

    /// Divides `replicas` among its servers, by water-filling.
    fn divide(&self, replicas: u64, shares: &mut Vec<(u16, u64)>) {
        match self {
            Domain::Server { index, .. } => shares.push((*index, replicas)),
            Domain::Group { parts, .. } => {
                let raise = |rate: u64, bit: u32| {
                    if total(parts, rate | 1 << bit) <= replicas { rate | 1 << bit } else { rate }
                };
                let rate = (0..=ONE.ilog2()).rev().fold(0, raise);
                parts.iter().for_each(|part| part.divide(part.replicas(rate), shares));
            }
        }
    }
}

fn total(parts: &[Domain], rate: u64) -> u64 {
    parts.iter().map(|part| part.replicas(rate)).sum()
}

/// The bounds, and the share that they leave to each server.
pub(super) struct Domains {
    pub spread: Spread,
    /// For each data centre: how many owners each of its racks can have.
    owners_in_rack: Vec<RangeInclusive<usize>>,
    /// Each server with its *possible share* in replicas per slot: in proportion to its weight, as far as the bounds allow. The servers of
    /// a rack are adjacent, and so are the racks of a data centre.
    pub shares: Vec<(u16, u64)>,
}

impl Domains {
    pub(super) fn new(spread: Spread, members: &[Member]) -> Domains {
        let mut dcs: SmallMap<u16, SmallMap<u16, Vec<Domain>>> = SmallMap::new();
        for (index, (place, member)) in (0..).zip(spread.places().iter().zip(members)) {
            let server = Domain::Server { index, weight: member.weight.into() };
            dcs.entry(place.dc).or_default().entry(place.rack).or_default().push(server);
        }
        let (width, mut owners_in_rack, mut parts) = (spread.width(), Vec::new(), Vec::new());
        for (racks, owners) in dcs.into_values().zip(spread.owners_in()) {
            // A rack gets a second owner only when every rack of its data centre has one.
            let in_rack = if *owners.end() <= racks.len() { 0..=1 } else { 1..=width };
            let racks = racks.into_values().map(|parts| Domain::Group { owners: in_rack.clone(), parts });
            parts.push(Domain::Group { owners: owners.clone(), parts: racks.collect() });
            owners_in_rack.push(in_rack);
        }
        let mut shares = Vec::new();
        Domain::Group { owners: width..=width, parts }.divide(width as u64 * ONE, &mut shares);
        Domains { spread, owners_in_rack, shares }
    }

    /// Whether `to` can replace `from` among these owners.
    pub(super) fn may_replace(&self, owners: &[u16], from: u16, to: u16) -> bool {
        let place = |server: u16| self.spread.places()[usize::from(server)];
        let (old, new) = (place(from), place(to));
        let fits = |domain: fn(ServerPlace) -> u16, bounds: &[RangeInclusive<usize>]| {
            let count = |of| owners.iter().filter(|owner| domain(place(**owner)) == domain(of)).count();
            domain(old) == domain(new)
                || count(old) > *bounds[usize::from(old.dc)].start()
                    && count(new) < *bounds[usize::from(new.dc)].end()
        };
        !owners.contains(&to)
            && fits(|it| it.dc, self.spread.owners_in())
            && fits(|it| it.rack, &self.owners_in_rack)
    }
}
