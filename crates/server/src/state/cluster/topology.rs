//! The routing map that cluster clients see, and the members that are live.
//!
//! Shard 0 checks its peers with every tick. A suspected server leaves the map immediately. A server that comes back is
//! named again only after it has answered for a while, so that a server that keeps failing does not make clients change
//! their maps again and again.

use crate::limits::MAP_RETURN_MS;
use clockwise_core::{
    base::ids::{Epoch, MemberNumber},
    base::small_map::SmallMap,
    placement::layout::{Layout, RoutingMap},
    protocol::request::Rejected,
    records::slot::Slot,
};
use std::{
    sync::Arc,
    thread::{self, JoinHandle},
};

/// A routing map.
#[derive(Debug)]
pub(crate) struct Topology {
    pub(crate) layout: Arc<Layout>,
    pub(crate) map: Arc<RoutingMap>,
    /// Members that answer.
    pub(crate) live: Vec<MemberNumber>,
}

impl Topology {
    /// Whether a member answers.
    pub(crate) fn is_live(&self, number: MemberNumber) -> bool {
        self.live.contains(&number)
    }

    /// Fails if most owners of one of these slots do not answer. The others may then lack writes.
    pub(crate) fn reaches_majorities(&self, ranges: &[(Slot, Slot)]) -> Result<(), Rejected> {
        if self.layout.spec().members.iter().all(|member| self.live.contains(&member.number)) {
            return Ok(());
        }
        let slots = ranges.iter().flat_map(|(first, last)| first.number()..=last.number());
        slots.filter_map(Slot::new).try_for_each(|slot| {
            let owners = self.layout.owners(slot);
            let (required, alive) =
                (owners.len() / 2 + 1, owners.iter().filter(|it| self.live.contains(it)).count());
            if alive < required {
                Err(Rejected::NoQuorum { required: required as u8, alive: alive as u8 })
            } else {
                Ok(())
            }
        })
    }
}

/// Decides when there is a new map. Computing a map takes milliseconds, so another thread does that.
#[derive(Debug, Default)]
pub(crate) struct MapUpdater {
    epoch: Epoch,
    /// The last map and its layout. It stays as it is while a change of the layout is only prepared.
    last: Option<(Arc<Layout>, Arc<RoutingMap>)>,
    /// The thread that computes the next map.
    next: Option<JoinHandle<Topology>>,
    live: Vec<MemberNumber>,
    /// Live members that leave, are unfit or have wrong clocks. They keep their copies, but the map does not name them.
    wrong: Vec<MemberNumber>,
    /// When the first check was, in monotonic milliseconds.
    began_ms: Option<u64>,
    /// Members that have left the map, with the time since which they answer again, in monotonic milliseconds.
    left: SmallMap<MemberNumber, Option<u64>>,
}

impl MapUpdater {
    /// Returns a new map for the clients of this data centre when it is ready. If something has changed, computes the
    /// next one.
    pub(crate) fn poll(
        &mut self,
        layout: &Arc<Layout>,
        dc: &str,
        is_live: &dyn Fn(MemberNumber) -> bool,
        is_avoided: &dyn Fn(MemberNumber) -> bool,
        now_ms: u64,
    ) -> Option<Topology> {
        match self.next.take() {
            Some(next) if !next.is_finished() => self.next = Some(next),
            Some(next) => return Some(self.show(next.join().expect("maps can be computed for all layouts"))),
            None => self.next = self.compute(layout, dc, is_live, is_avoided, now_ms),
        }
        None
    }

    /// Whether another thread computes the next map.
    pub(crate) fn is_computing(&self) -> bool {
        self.next.is_some()
    }

    fn show(&mut self, topology: Topology) -> Topology {
        let live: Vec<String> = topology.live.iter().map(ToString::to_string).collect();
        tracing::info!(live = live.join(" "), rows = topology.map.rows.len(), "new routing map");
        self.last = Some((Arc::clone(&topology.layout), Arc::clone(&topology.map)));
        topology
    }

    /// Begins to compute a new map if something has changed.
    fn compute(
        &mut self,
        layout: &Arc<Layout>,
        dc: &str,
        is_live: &dyn Fn(MemberNumber) -> bool,
        is_avoided: &dyn Fn(MemberNumber) -> bool,
        now_ms: u64,
    ) -> Option<JoinHandle<Topology>> {
        let mut live = Vec::with_capacity(self.live.len());
        for number in layout.spec().members.iter().map(|member| member.number) {
            if !is_live(number) {
                if self.live.contains(&number) || self.left.contains_key(&number) {
                    self.left.insert(number, None);
                }
            } else if self.has_settled(number, now_ms) {
                self.left.remove(&number);
                live.push(number);
            }
        }
        let wrong: Vec<MemberNumber> = live.iter().copied().filter(|&it| is_avoided(it)).collect();
        if self.epoch == layout.epoch() && self.live == live && self.wrong == wrong {
            return None;
        }
        // A server that has just started waits for its peers before it shows its first map.
        let since_ms = *self.began_ms.get_or_insert(now_ms);
        let complete = live.len() == layout.spec().members.len();
        if self.epoch == Epoch(0) && !complete && now_ms < since_ms + MAP_RETURN_MS {
            return None;
        }
        self.epoch = layout.epoch();
        let same = self.live == live && self.wrong == wrong;
        let last = self.last.take().filter(|(last, _)| same && last.has_contents_of(layout.spec()));
        self.live.clone_from(&live);
        self.wrong.clone_from(&wrong);
        let (layout, dc) = (Arc::clone(layout), dc.to_owned());
        let compute = move || {
            let named = |it| live.contains(&it) && !wrong.contains(&it);
            let map = last.map_or_else(|| Arc::new(RoutingMap::new(&layout, &dc, &named)), |(_, map)| map);
            Topology { layout, map, live }
        };
        let next = thread::Builder::new().name("map".to_owned()).spawn(compute).ok();
        if next.is_none() {
            // The system refused the thread. The next tick tries again.
            self.epoch = Epoch(0);
        }
        next
    }

    /// Whether the map may name a member that answers: it has never left, or has answered for a while since it came
    /// back.
    fn has_settled(&mut self, number: MemberNumber, now_ms: u64) -> bool {
        let Some(since) = self.left.get_mut(&number) else { return true };
        now_ms.saturating_sub(*since.get_or_insert(now_ms)) >= MAP_RETURN_MS
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clockwise_core::{
        base::ids::NodeId,
        placement::layout::{Addresses, LayoutSpec, Member},
        records::version::{DigestKey, TokenKey},
    };

    fn layout() -> Arc<Layout> {
        let members = (1..=3).map(|number| Member {
            number: MemberNumber(number),
            node: NodeId([number as u8; 20]),
            token_seed: u64::from(number),
            positions: Vec::new(),
            weight: 1,
            dc: String::new(),
            rack: String::new(),
            addresses: Addresses::default(),
        });
        let spec = LayoutSpec {
            cluster: [1; 16],
            epoch: Epoch(1),
            replicas: 3,
            replicas_by_dc: Default::default(),
            token_key: TokenKey([1; 16]),
            digest_key: DigestKey([1; 16]),
            members: members.collect(),
        };
        Arc::new(Layout::new(spec).unwrap())
    }

    fn look_until_ready(
        keeper: &mut MapUpdater,
        layout: &Arc<Layout>,
        is_live: &dyn Fn(MemberNumber) -> bool,
        is_avoided: &dyn Fn(MemberNumber) -> bool,
        now_ms: u64,
    ) -> Option<Topology> {
        loop {
            let found = keeper.poll(layout, "", is_live, is_avoided, now_ms);
            if found.is_some() || keeper.next.is_none() {
                return found;
            }
            thread::yield_now();
        }
    }

    #[test]
    fn a_suspect_leaves_at_once_and_returns_only_when_it_has_answered_for_a_while() {
        let (layout, mut keeper) = (layout(), MapUpdater::default());
        let mut poll = |down: &[u32], now_ms| {
            let topology = look_until_ready(
                &mut keeper,
                &layout,
                &|number| !down.contains(&number.0),
                &|_| false,
                now_ms,
            )?;
            Some(topology.live.iter().map(|number| number.0).collect::<Vec<_>>())
        };
        assert_eq!(poll(&[2, 3], 5), None, "the first map waits for all");
        assert_eq!(poll(&[2, 3], 5 + MAP_RETURN_MS), Some(vec![1]), "but not forever");
        assert_eq!(poll(&[3], 2_000), Some(vec![1, 2]), "a member that has never left is named at once");
        assert_eq!(poll(&[], 2_010), Some(vec![1, 2, 3]));
        assert_eq!(poll(&[2], 2_020), Some(vec![1, 3]));
        assert_eq!(poll(&[], 2_030), None);
        assert_eq!(poll(&[2], 2_900), None, "flapping changes nothing");
        assert_eq!(poll(&[], 2_910), None);
        assert_eq!(poll(&[], 2_909 + MAP_RETURN_MS), None);
        assert_eq!(poll(&[], 2_910 + MAP_RETURN_MS), Some(vec![1, 2, 3]));
    }

    #[test]
    fn a_server_whose_clock_is_wrong_is_not_named_though_it_answers() {
        let (layout, mut keeper) = (layout(), MapUpdater::default());
        let mut poll = |wrong: &[u32], now_ms| {
            let topology = look_until_ready(
                &mut keeper,
                &layout,
                &|_| true,
                &|number| wrong.contains(&number.0),
                now_ms,
            )?;
            let named = |number| topology.map.rows.iter().any(|row| row.master == number);
            Some((
                topology.live.len(),
                (1..=3).filter(|&number| named(MemberNumber(number))).collect::<Vec<_>>(),
            ))
        };
        assert_eq!(poll(&[], 5), Some((3, vec![1, 2, 3])));
        assert_eq!(poll(&[2], 10), Some((3, vec![1, 3])));
        assert_eq!(poll(&[2], 20), None);
        assert_eq!(poll(&[], 30), Some((3, vec![1, 2, 3])), "and back at once");
    }
}
