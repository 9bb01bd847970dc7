//! Chooses the owners of a slot among the servers that a walk around the ring meets: distinct servers, spread over data
//! centres and racks.
//!
//! There are several levels of rules, from "one per data centre" to "any server". Each level has a target: the number
//! of owners that can be reached under its rules. So a walk always ends.
//!
//! If one server is added or removed, at most one owner of a slot changes, as long as the number of data centres stays
//! the same. The reason is that each level takes servers greedily in ring order from a laminar matroid (server within
//! rack within data centre).
//!
//! With replica counts by data centre there are only two levels: each data centre gets its count of owners, first in
//! distinct racks, then in any rack. Adding or removing a server then changes owners in its own data centre only.
//!
//! This file does not use positions or hashes, only the order of the servers.

use super::LayoutSpec;
use crate::limits::{REPLICAS, STAND_INS_PER_REPLICA};
use alloc::{collections::BTreeMap, vec::Vec};
use core::ops::RangeInclusive;
use smallvec::SmallVec;

/// The levels for one list of members.
pub(super) struct Spread {
    places: Vec<ServerPlace>,
    levels: Vec<Level>,
    width: usize,
    /// The maximum number of owners in each data centre.
    most: Vec<usize>,
    stand_ins_width: usize,
    /// The maximum number of stand-ins in each data centre.
    most_stand_ins: Vec<usize>,
    /// How many owners a slot can have in each data centre.
    owners_in: Vec<RangeInclusive<usize>>,
}

/// A list of servers, as indexes in the list of members.
pub(super) type List = SmallVec<u16, REPLICAS>;

/// The data centre and rack of a server. Racks of different data centres have different numbers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct ServerPlace {
    pub dc: u16,
    pub rack: u16,
}

/// One level of rules.
#[derive(Clone, Copy)]
struct Level {
    per_dc: usize,
    one_per_rack: bool,
    /// How many owners there are after this level. This number can always be reached.
    target: usize,
}

/// The owners so far: for each the number of steps clockwise, and the server.
type Picks = SmallVec<(usize, u16), REPLICAS>;

impl Spread {
    /// Numbers the data centres and racks, and computes the levels.
    pub(super) fn new(spec: &LayoutSpec) -> Spread {
        let LayoutSpec { members, replicas_by_dc: by_dc, .. } = spec;
        let mut dcs: BTreeMap<&str, u16> = BTreeMap::new();
        let mut racks: BTreeMap<(&str, &str), u16> = BTreeMap::new();
        let mut places = Vec::with_capacity(members.len());
        for member in members {
            let next = dcs.len() as u16;
            let dc = *dcs.entry(&member.dc).or_insert(next);
            let next = racks.len() as u16;
            let rack = *racks.entry((&member.dc, &member.rack)).or_insert(next);
            places.push(ServerPlace { dc, rack });
        }
        let mut servers_in = alloc::vec![0; dcs.len()];
        places.iter().for_each(|place| servers_in[usize::from(place.dc)] += 1);
        let mut racks_in = alloc::vec![0; dcs.len()];
        racks.keys().for_each(|(dc, _)| racks_in[usize::from(dcs[dc])] += 1);
        let replicas = usize::from(spec.replicas);
        let mut spread = Spread {
            places,
            levels: Vec::new(),
            width: replicas.min(members.len()),
            most: alloc::vec![usize::MAX; dcs.len()],
            stand_ins_width: 0,
            most_stand_ins: alloc::vec![usize::MAX; dcs.len()],
            owners_in: Vec::new(),
        };
        spread.stand_ins_width = (STAND_INS_PER_REPLICA * replicas).min(members.len() - spread.width);
        let mut rules = even_rules(spread.width, dcs.len());
        if !by_dc.is_empty() {
            rules = alloc::vec![(REPLICAS, true), (REPLICAS, false)];
            (spread.width, spread.stand_ins_width) = (0, 0);
            for (dc, &at) in &dcs {
                let at = usize::from(at);
                let (servers, number) =
                    (servers_in[at], by_dc.get(*dc).map_or(0, |&number| usize::from(number)));
                let (owners, stand_ins) = (number.min(servers), STAND_INS_PER_REPLICA * number);
                (spread.most[at], spread.most_stand_ins[at]) = (number, stand_ins);
                spread.width += owners;
                spread.stand_ins_width += stand_ins.min(servers - owners);
                (servers_in[at], racks_in[at]) = (owners, racks_in[at].min(number));
            }
        }
        (spread.levels, spread.owners_in) = levels(spread.width, rules, &servers_in, &racks_in);
        spread
    }

    /// Owners per slot.
    pub(super) fn width(&self) -> usize {
        self.width
    }

    /// The data centre and rack of each server.
    pub(super) fn places(&self) -> &[ServerPlace] {
        &self.places
    }

    /// How many owners a slot can have in each data centre.
    pub(super) fn owners_in(&self) -> &[RangeInclusive<usize>] {
        &self.owners_in
    }

    /// Stand-ins per slot.
    pub(super) fn stand_ins_width(&self) -> usize {
        self.stand_ins_width
    }

    /// Chooses the owners among the servers of a walk once around the ring, and returns them in the order of the walk.
    /// The walk may meet a server many times.
    pub(super) fn choose(&self, walk: impl Iterator<Item = u16> + Clone) -> List {
        let mut picks = Picks::new();
        for level in &self.levels {
            let mut steps = walk.clone().enumerate();
            while picks.len() < level.target {
                let (step, server) =
                    steps.next().expect("a level's target counts servers that are on the ring");
                if self.admits(level, &picks, server) {
                    picks.push((step, server));
                }
            }
        }
        picks.sort_unstable();
        picks.iter().map(|&(_, server)| server).collect()
    }

    fn admits(&self, level: &Level, picks: &Picks, server: u16) -> bool {
        let place = self.places[usize::from(server)];
        let mut same_dc = 0;
        for &(_, other) in picks {
            let taken = self.places[usize::from(other)];
            if other == server || (level.one_per_rack && taken.rack == place.rack) {
                return false;
            }
            same_dc += usize::from(taken.dc == place.dc);
        }
        same_dc < level.per_dc.min(self.most[usize::from(place.dc)])
    }

    /// The stand-ins: the first servers of a walk that are not owners.
    pub(super) fn stand_ins(&self, owners: &List, walk: impl Iterator<Item = u16>) -> List {
        let mut list = List::new();
        let dc = |server: u16| usize::from(self.places[usize::from(server)].dc);
        for server in walk {
            if list.len() == self.stand_ins_width {
                break;
            }
            let most = self.most_stand_ins[dc(server)];
            let has_room =
                || most == usize::MAX || list.iter().filter(|it| dc(**it) == dc(server)).count() < most;
            if !owners.contains(&server) && !list.contains(&server) && has_room() {
                list.push(server);
            }
        }
        list
    }
}

/// The rules of the levels for evenly spread owners, as (owners per data centre, distinct racks only). First one owner
/// per data centre, then more up to the fair share ⌈n / number of data centres⌉, all in distinct racks. Then the fair
/// share in any racks. Then beyond the fair share, one more per data centre at a time.
fn even_rules(width: usize, dcs: usize) -> Vec<(usize, bool)> {
    let fair = width.div_ceil(dcs);
    let below = (1..=fair).map(|per_dc| (per_dc, true));
    let beyond = (fair + 1..=width).flat_map(|per_dc| [(per_dc, true), (per_dc, false)]);
    below.chain([(fair, false)]).chain(beyond).collect()
}

/// The levels with these rules. Levels that cannot add an owner are left out. Also returns how many owners each data centre
/// can have: only the last level leaves a choice.
fn levels(
    width: usize,
    rules: Vec<(usize, bool)>,
    servers_in: &[usize],
    racks_in: &[usize],
) -> (Vec<Level>, Vec<RangeInclusive<usize>>) {
    let (mut levels, mut owners_in) = (Vec::new(), Vec::new());
    let mut filled = alloc::vec![0; servers_in.len()];
    let mut reached = 0;
    for (per_dc, one_per_rack) in rules {
        let before = filled.clone();
        let rooms = if one_per_rack { racks_in } else { servers_in };
        for (filled, &room) in filled.iter_mut().zip(rooms) {
            *filled = room.min(per_dc).max(*filled);
        }
        let target = filled.iter().sum::<usize>().min(width);
        if target > reached {
            reached = target;
            levels.push(Level { per_dc, one_per_rack, target });
            owners_in = before.iter().zip(&filled).map(|(least, most)| *least..=*most).collect();
        }
    }
    (levels, owners_in)
}
