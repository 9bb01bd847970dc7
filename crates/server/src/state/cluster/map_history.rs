//! The present routing map of this server, and the former ones that clients may still have. `Shared::map_number`
//! numbers the maps. Nothing survives a restart: clients fetch the map when they lose a server.

use super::topology::Topology;
use crate::{
    limits::{FORMER_MAPS, MAP_SPREAD_MS, SCAN_MS},
    system::sync::Published,
};
use clockwise_core::{
    base::ids::{MemberNumber, NodeId},
    base::small_map::SmallMap,
    limits::SLOTS,
    placement::layout::{MapRow, RoutingMap},
    records::slot::Slot,
};
use std::{collections::BTreeSet, sync::Arc};

/// First and last slot of each range, ascending.
pub(crate) type Ranges = Vec<(Slot, Slot)>;

/// The history, for all shards.
#[derive(Debug, Default)]
pub(crate) struct Maps(Published<Option<Arc<MapHistory>>>);

impl Maps {
    /// Adds the present map of the server `node`.
    pub(crate) fn add(&self, number: u64, topology: &Topology, node: NodeId, now_ms: u64) {
        let me = topology.layout.by_node(node).map(|member| member.number);
        let next = MapHistory::after(self.history().as_deref(), number, &topology.map, me, now_ms);
        self.0.set(Some(Arc::new(next)));
    }

    /// `None` before the first map.
    pub(crate) fn history(&self) -> Option<Arc<MapHistory>> {
        self.0.get()
    }
}

/// The present routing map and the earlier ones that clients may still have.
#[derive(Debug)]
pub(crate) struct MapHistory {
    /// The number of the present map.
    pub(crate) number: u64,
    pub(crate) map: Arc<RoutingMap>,
    /// `None` if this server is not a member.
    me: Option<MemberNumber>,
    /// The masters of the present map, each with the number of the map since which it is named. 0: since the first one.
    named_since: SmallMap<MemberNumber, u64>,
    /// When a map last gained a master (a newcomer), in monotonic milliseconds.
    grown_ms: u64,
    /// Oldest first, each with the number and the time of the map that replaced it.
    former: Vec<(Arc<RoutingMap>, u64, u64)>,
    /// The former maps that name this server and lack a present master.
    pub(crate) outdated: Vec<OutdatedMap>,
}

/// A former map that lacks a present master.
#[derive(Debug)]
pub(crate) struct OutdatedMap {
    map: Arc<RoutingMap>,
    /// The number of the map that replaced it.
    pub(crate) until: u64,
    /// The fraction of all slots for which the former map names this server.
    pub(crate) share: f32,
    /// The fraction of these slots for which the present map names another server.
    pub(crate) lost: f32,
}

fn masters(map: &RoutingMap) -> BTreeSet<MemberNumber> {
    map.rows.iter().map(|row| row.master).collect()
}

impl MapHistory {
    /// The history with one more map.
    pub(crate) fn after(
        last: Option<&MapHistory>,
        number: u64,
        map: &Arc<RoutingMap>,
        me: Option<MemberNumber>,
        now_ms: u64,
    ) -> MapHistory {
        let since = |master| last.map_or(0, |last| last.named_since.get(&master).copied().unwrap_or(number));
        let named_since: SmallMap<_, _> = masters(map).into_iter().map(|it| (it, since(it))).collect();
        let has_grown = named_since.values().any(|since| *since == number);
        let grown_ms = match last {
            Some(last) if !has_grown => last.grown_ms,
            _ => now_ms,
        };
        let mut former = Vec::new();
        if let Some(last) = last {
            former.extend(last.former.iter().cloned());
            former.push((Arc::clone(&last.map), number, now_ms));
            former.retain(|(old, ..)| old != map);
            former.drain(..former.len().saturating_sub(FORMER_MAPS));
        }
        let map = Arc::clone(map);
        let mut history = MapHistory { number, map, me, named_since, grown_ms, former, outdated: Vec::new() };
        history.outdated =
            history.former.iter().filter_map(|(old, until, _)| history.judge(old, *until)).collect();
        history
    }

    fn judge(&self, old: &Arc<RoutingMap>, until: u64) -> Option<OutdatedMap> {
        let known = masters(old);
        if self.named_since.keys().all(|master| known.contains(master)) {
            return None;
        }
        let (mut own, mut lost) = (0u16, 0u16);
        for row in old.rows.iter().filter(|row| Some(row.master) == self.me) {
            own += row.last.number() - row.first.number() + 1;
            let from = self.map.rows.partition_point(|now| now.last < row.first);
            let overlapping = self.map.rows[from..].iter().take_while(|now| now.first <= row.last);
            for now in overlapping.filter(|now| now.master != row.master) {
                lost += now.last.min(row.last).number() - now.first.max(row.first).number() + 1;
            }
        }
        (own > 0).then(|| OutdatedMap {
            map: Arc::clone(old),
            until,
            share: f32::from(own) / f32::from(SLOTS),
            lost: f32::from(lost) / f32::from(own),
        })
    }

    /// Whether the present map names this server for a slot.
    pub(crate) fn is_mine(&self, slot: Slot) -> bool {
        Some(self.map.row(slot).master) == self.me
    }

    /// Whether a former map names this server for a slot.
    pub(crate) fn was_mine(&self, old: &OutdatedMap, slot: Slot) -> bool {
        Some(old.map.row(slot).master) == self.me
    }

    fn is_newcomer(&self, master: MemberNumber, since: u64) -> bool {
        Some(master) != self.me && self.named_since.get(&master).is_some_and(|named| *named > since)
    }

    /// Whether another master is missing in map `since` or a later one.
    pub(crate) fn has_newcomer(&self, since: u64) -> bool {
        self.named_since.keys().any(|master| self.is_newcomer(*master, since))
    }

    /// Whether the other servers have had time to name the newcomers too.
    pub(crate) fn has_spread(&self, now_ms: u64) -> bool {
        now_ms >= self.grown_ms + MAP_SPREAD_MS
    }

    /// The slots for which the present map names this server. `None` if this server is not a member.
    pub(crate) fn own_slots(&self) -> Option<Ranges> {
        let me = self.me?;
        Some(self.map.rows.iter().filter(|row| row.master == me).map(|row| (row.first, row.last)).collect())
    }

    /// The slots that a client with map `since` or a later one may not get from any other server: those of this server, now and in the
    /// outdated maps, and all slots of the newcomers. So the client gets a complete answer if even one connection covers these slots.
    pub(crate) fn covering_slots(&self, since: u64) -> Ranges {
        let is_mine = |master| Some(master) == self.me;
        let now =
            self.map.rows.iter().filter(|row| is_mine(row.master) || self.is_newcomer(row.master, since));
        let before = self.outdated.iter().filter(|old| old.until > since).flat_map(|old| &old.map.rows);
        joined(now.chain(before.filter(|row| is_mine(row.master))))
    }

    /// The slots for a `SCAN` of a client that asks one server after the other. The others may have answered under an earlier map, so
    /// this server also covers its slots in the maps of the last minutes, and in those since map `since`.
    pub(crate) fn scanned_slots(&self, since: u64, now_ms: u64) -> Ranges {
        // A server that has just started, and is not named yet, cannot know which slots the client expects.
        if !self.map.rows.iter().any(|row| Some(row.master) == self.me) {
            return vec![(Slot::FIRST, Slot::LAST)];
        }
        let recent =
            self.former.iter().filter(|(_, until, at_ms)| *until > since || now_ms < at_ms + SCAN_MS);
        let maps = recent.map(|(map, ..)| map).chain([&self.map]);
        let own = maps.flat_map(|map| &map.rows).filter(|row| Some(row.master) == self.me);
        joined(own.chain(self.map.rows.iter().filter(|row| self.is_newcomer(row.master, since))))
    }
}

fn joined<'a>(rows: impl Iterator<Item = &'a MapRow>) -> Ranges {
    let sorted: BTreeSet<(Slot, Slot)> = rows.map(|row| (row.first, row.last)).collect();
    let mut ranges = Ranges::new();
    for (first, last) in sorted {
        match ranges.last_mut() {
            Some((_, end)) if first.number() <= end.number() + 1 => *end = last.max(*end),
            _ => ranges.push((first, last)),
        }
    }
    ranges
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn slot(number: u16) -> Slot {
        Slot::new(number).expect("a slot")
    }

    /// The history of member 1. Each map gives equal parts of the slots to its masters, in this order.
    pub(crate) fn history(maps: &[&[u32]]) -> MapHistory {
        let mut last = None;
        for (number, masters) in (1..).zip(maps) {
            let edge = |at: usize| (at * usize::from(SLOTS) / masters.len()) as u16;
            let rows = masters.iter().enumerate().map(|(at, master)| MapRow {
                first: slot(edge(at)),
                last: slot(edge(at + 1) - 1),
                master: MemberNumber(*master),
            });
            let map = Arc::new(RoutingMap { rows: rows.collect(), owned_slots: SLOTS });
            last = Some(MapHistory::after(last.as_ref(), number, &map, Some(MemberNumber(1)), number * 10));
        }
        last.expect("a map")
    }

    #[test]
    fn a_server_that_came_back_is_a_newcomer_also_for_those_who_knew_it_before() {
        let history = history(&[&[1, 2, 3, 4], &[1, 2], &[1, 2, 3, 4]]);
        assert_eq!([1, 2, 3].map(|since| history.has_newcomer(since)), [true, true, false]);
        let [old] = &history.outdated[..] else { panic!("{history:?}") };
        assert_eq!((old.until, old.share, old.lost), (3, 0.5, 0.5));
        assert_eq!(history.covering_slots(2), [(Slot::FIRST, Slot::LAST)]);
        assert_eq!(Some(history.covering_slots(3)), history.own_slots());
        assert!(!history.has_spread(29 + MAP_SPREAD_MS) && history.has_spread(30 + MAP_SPREAD_MS));
    }

    #[test]
    fn a_map_that_only_loses_a_server_leaves_no_doubt() {
        let history = history(&[&[1, 2, 3], &[1, 2]]);
        assert!(!history.has_newcomer(0) && history.outdated.is_empty());
    }

    #[test]
    fn a_scan_covers_the_slots_that_the_server_has_lost_lately() {
        let shifted = history(&[&[2, 1, 3, 4], &[2, 1]]);
        let (both, own) = ([(slot(4_096), Slot::LAST)], [(slot(8_192), Slot::LAST)]);
        assert_eq!(shifted.scanned_slots(2, 19 + SCAN_MS), both);
        assert_eq!(shifted.scanned_slots(1, 20 + SCAN_MS), both, "the connection is older than the map");
        assert_eq!(shifted.scanned_slots(2, 20 + SCAN_MS), own);
        assert_eq!(history(&[&[2, 3]]).scanned_slots(1, SCAN_MS), [(Slot::FIRST, Slot::LAST)]);
    }

    #[test]
    fn newcomers_are_covered_when_their_maps_are_forgotten() {
        let shrinking: Vec<Vec<u32>> = (4..20).rev().map(|last| (1..=last).collect()).collect();
        let maps: Vec<&[u32]> =
            [&[1, 2, 3][..]].into_iter().chain(shrinking.iter().map(Vec::as_slice)).collect();
        let history = history(&maps);
        assert!(history.former.len() == FORMER_MAPS && history.outdated.is_empty());
        assert_eq!(history.covering_slots(1), [(slot(0), slot(4095)), (slot(12_288), Slot::LAST)]);
    }
}
