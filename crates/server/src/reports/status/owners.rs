//! Which owners can serve, and how many slots have too few of them. Stand-ins never count.

use crate::{
    limits::LAYOUT_LAG_MS,
    state::{
        Shared,
        cluster::{Topology, stop_turn::StopIntent},
    },
    telemetry::{
        condition::{Condition, Incomplete},
        health::Peer,
    },
};
use clockwise_admin::{findings::unfitness, tolerance::missing_copies};
use clockwise_core::{
    base::ids::{Epoch, MemberNumber},
    base::small_map::SmallMap,
    membership::layout_log::{LayoutRecord, Stage},
    placement::layout::Layout,
    protocol::{message::Fitness, request::Need},
    records::slot::Slot,
};
use std::{fmt, sync::Arc};

/// Why a member does not count as an owner.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Obstacle {
    Silent,
    /// Gossip has not yet reported the condition of the member's current process.
    Unheard,
    Stalled,
    OldLayout(Epoch),
    /// The member cannot serve these slots, but counts for all others.
    Incomplete(Incomplete),
    DiskFull,
    Starting,
    Unfit(Fitness),
    /// The server that asks whether it may stop.
    Stopped,
    /// Another server has the turn to stop.
    MayStop,
    /// Another server has asked earlier whether it may stop.
    GoesFirst,
}

/// What owners are needed for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum QuorumFor {
    Reads,
    /// Reads and writes.
    Writes,
    /// Reads and writes if this server stops now. Members that are still starting or are unfit do not count.
    Stop,
}

/// How many owners of a slot can serve. The numbers are those of `/v1/ring`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SlotHealth {
    Whole = 0,
    /// A quorum, but not all.
    Short = 1,
    NoQuorum = 2,
}

/// The health of every slot, as this server sees it. Empty without a layout.
pub(crate) fn slot_health(shared: &Shared) -> Vec<SlotHealth> {
    let Some(record) = shared.record() else { return Vec::new() };
    let Some(topology) = shared.topology() else {
        return Slot::all().map(|_| SlotHealth::NoQuorum).collect();
    };
    let at_best = if missing_copies(&record) > 0 { SlotHealth::Short } else { SlotHealth::Whole };
    let owners = Owners::now(shared, record, &topology, QuorumFor::Reads);
    let layouts = owners.needed_layouts();
    let lacks = |slot, need| layouts.iter().flatten().any(|layout| owners.is_short(layout, slot, need));
    let health = |slot| match !owners.obstacles.is_empty() && lacks(slot, Need::All) {
        false => at_best,
        true if lacks(slot, Need::Quorum) => SlotHealth::NoQuorum,
        true => SlotHealth::Short,
    };
    Slot::all().map(health).collect()
}

/// The members that cannot serve for a purpose.
#[derive(Debug)]
pub(super) struct Owners {
    record: Arc<LayoutRecord>,
    me: Option<MemberNumber>,
    obstacles: SmallMap<MemberNumber, Obstacle>,
}

impl Owners {
    pub(super) fn now(
        shared: &Shared,
        record: Arc<LayoutRecord>,
        topology: &Topology,
        quorum_for: QuorumFor,
    ) -> Owners {
        let now_ms = shared.clock.read().now.mono_ms;
        let me = record.by_node(shared.node).map(|member| member.number);
        // Each step of a layout change reaches some members late. Requests wait for them, so a short lag is no obstacle.
        let due = (shared.health.record_age_ms(now_ms) >= LAYOUT_LAG_MS).then(|| record.epoch());
        let peers = shared.health.peers();
        let obstacle = |member: MemberNumber| {
            if Some(member) == me {
                let own = || of_condition(shared.condition(now_ms), quorum_for);
                return if quorum_for == QuorumFor::Stop { Some(Obstacle::Stopped) } else { own() };
            }
            // A member that has come back counts as away until it has answered for a while, as in the routing map.
            let is_away = topology.layout.member(member).is_some() && !topology.is_live(member);
            match peers.binary_search_by_key(&member, |peer| peer.member) {
                _ if is_away => Some(Obstacle::Silent),
                Ok(at) => of_peer(&peers[at], shared.identity.starts_met(member), due, quorum_for),
                Err(_) => Some(Obstacle::Unheard),
            }
        };
        let members = record.everyone().into_iter().map(|member| member.number);
        let obstacles = members.filter_map(|member| Some((member, obstacle(member)?))).collect();
        Owners { record, me, obstacles }
    }

    /// Counts only on the members that have said that they stay.
    pub(super) fn without_leaving(mut self, intent: &dyn Fn(MemberNumber) -> Option<StopIntent>) -> Owners {
        for member in self.record.everyone().into_iter().map(|member| member.number) {
            let obstacle = match intent(member) {
                Some(StopIntent::Stays) => continue,
                Some(StopIntent::GoesFirst) => Obstacle::GoesFirst,
                Some(StopIntent::MayStop) => Obstacle::MayStop,
                None => Obstacle::Unheard,
            };
            // Only a member that is being filled still counts for some slots.
            if matches!(self.obstacles.get(&member), None | Some(Obstacle::Incomplete(_))) {
                self.obstacles.insert(member, obstacle);
            }
        }
        self
    }

    pub(super) fn obstacles(&self) -> impl Iterator<Item = (MemberNumber, Obstacle)> {
        self.obstacles.iter().map(|(member, obstacle)| (*member, *obstacle))
    }

    /// The layouts whose owners requests need: in the last stage of a change, the next one too.
    fn needed_layouts(&self) -> [Option<&Layout>; 2] {
        let next = if self.record.stage() == Stage::Joint { self.record.next() } else { None };
        [Some(&**self.record.layout()), next.map(|next| &*next.layout)]
    }

    /// How many slots have too few owners that can serve.
    pub(super) fn slots_short_of(&self, need: Need) -> u64 {
        let layouts = self.needed_layouts();
        let at_risk = |layout: &&Layout| {
            let spare = layout.replicas().checked_sub(need.of(layout.replicas()));
            let spare = spare.map(|spare| if need.is_by_dc() { 0 } else { spare });
            spare.is_none_or(|spare| self.obstacles.len() > spare)
        };
        let layouts: Vec<&Layout> = layouts.into_iter().flatten().filter(at_risk).collect();
        if layouts.is_empty() {
            return 0;
        }
        Slot::all().filter(|&slot| layouts.iter().any(|layout| self.is_short(layout, slot, need))).count()
            as u64
    }

    fn is_short(&self, layout: &Layout, slot: Slot, need: Need) -> bool {
        let owners = layout.owners(slot);
        let serves = |owner: &&MemberNumber| match self.obstacles.get(*owner) {
            Some(Obstacle::Incomplete(slots)) => !slots.may_hold(slot),
            other => other.is_none(),
        };
        if !need.is_by_dc() {
            return owners.iter().filter(serves).count() < need.of(owners.len());
        }
        // A local quorum is needed in each data centre too: each has its own clients.
        owners.iter().any(|owner| {
            let near = || owners.iter().filter(|other| layout.dc(**other) == layout.dc(*owner));
            near().filter(serves).count() < need.of(near().count())
        })
    }

    /// Whether a member is another server, and answers.
    pub(super) fn answers(&self, member: MemberNumber) -> bool {
        Some(member) != self.me && self.obstacles.get(&member) != Some(&Obstacle::Silent)
    }
}

/// `met`: the start count of the member's latest process that has connected. `due`: the epoch that the member must have reached.
fn of_peer(peer: &Peer, met: u32, due: Option<Epoch>, quorum_for: QuorumFor) -> Option<Obstacle> {
    if !peer.answers {
        return Some(Obstacle::Silent);
    }
    // An earlier process may have had a disk that is lost now.
    if peer.process < met.max(1) {
        return Some(Obstacle::Unheard);
    }
    if due.is_some_and(|due| peer.epoch < due) {
        return Some(Obstacle::OldLayout(peer.epoch));
    }
    let obstacle = of_condition(peer.condition, quorum_for);
    match (peer.fitness, obstacle) {
        _ if quorum_for != QuorumFor::Stop => obstacle,
        (Fitness::Fit, None) if peer.has_backlog => Some(Obstacle::Unfit(Fitness::Behind)),
        // A member that is behind only for a rebuild counts for its other slots.
        (Fitness::Fit, _)
        | (Fitness::Behind, Some(Obstacle::Incomplete(_)))
        | (_, Some(Obstacle::DiskFull)) => obstacle,
        (fitness, _) => Some(Obstacle::Unfit(fitness)),
    }
}

fn of_condition(condition: Option<Condition>, quorum_for: QuorumFor) -> Option<Obstacle> {
    match condition {
        None => Some(Obstacle::Unheard),
        Some(it) if it.stalled => Some(Obstacle::Stalled),
        Some(it) if it.disk_full && quorum_for != QuorumFor::Reads => Some(Obstacle::DiskFull),
        Some(it) if it.starting && quorum_for == QuorumFor::Stop => Some(Obstacle::Starting),
        Some(it) if it.incomplete.count > 0 => Some(Obstacle::Incomplete(it.incomplete)),
        Some(_) => None,
    }
}

/// The rest of a sentence that begins with the member's name.
impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Obstacle::Silent => f.write_str("does not answer"),
            Obstacle::Unheard => f.write_str("has not reported its state yet"),
            Obstacle::Stalled => f.write_str("has a shard that stands still"),
            Obstacle::OldLayout(epoch) => write!(f, "is on the old layout of epoch {}", epoch.0),
            Obstacle::Incomplete(slots) => write!(f, "has {} slots that are being filled", slots.count),
            Obstacle::DiskFull => f.write_str("has a full disk"),
            Obstacle::Starting => f.write_str("is still starting"),
            Obstacle::Unfit(fitness) => f.write_str(unfitness(*fitness).unwrap_or_default()),
            Obstacle::Stopped => f.write_str("would be stopped"),
            Obstacle::MayStop => f.write_str("has the turn to stop"),
            Obstacle::GoesFirst => f.write_str("has asked earlier to stop"),
        }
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

    /// A member for each letter, which names its data centre.
    fn spec(dcs: &str, replicas: u8) -> LayoutSpec {
        let members = dcs.chars().zip(1u8..).map(|(dc, number)| Member {
            number: MemberNumber(number.into()),
            node: NodeId([number; 20]),
            token_seed: number.into(),
            positions: Vec::new(),
            weight: 1,
            dc: dc.to_string(),
            rack: String::new(),
            addresses: Addresses::default(),
        });
        LayoutSpec {
            cluster: [1; 16],
            epoch: Epoch(1),
            replicas,
            replicas_by_dc: Default::default(),
            token_key: TokenKey([1; 16]),
            digest_key: DigestKey([1; 16]),
            members: members.collect(),
        }
    }

    fn record(dcs: &str, replicas: u8) -> LayoutRecord {
        LayoutRecord::first(Arc::new(Layout::new(spec(dcs, replicas)).unwrap()))
    }

    fn short(record: &LayoutRecord, need: Need, obstacles: &[(u32, Obstacle)]) -> u64 {
        let obstacles = obstacles.iter().map(|&(member, it)| (MemberNumber(member), it)).collect();
        Owners { record: Arc::new(record.clone()), me: None, obstacles }.slots_short_of(need)
    }

    #[test]
    fn an_owner_that_is_being_filled_counts_for_its_other_slots() {
        let three = record("aaa", 3);
        let filling = |cell| Obstacle::Incomplete(Incomplete::of(Slot::of_cell(cell)));
        assert_eq!(short(&three, Need::Quorum, &[(3, filling(0))]), 0);
        assert_eq!(short(&three, Need::Quorum, &[(1, Obstacle::Silent), (3, filling(0))]), 1_024);
        assert_eq!(short(&three, Need::Quorum, &[(1, filling(1)), (3, filling(0))]), 0);
        assert_eq!(short(&three, Need::All, &[(1, filling(1)), (3, filling(0))]), 2_048);
        assert_eq!(short(&three, Need::Count(4), &[]), 16_384);
    }

    #[test]
    fn levels_by_data_centre_need_owners_in_each() {
        let (four, stopped) = (record("aabb", 4), [(1, Obstacle::Stopped)]);
        assert_eq!(short(&four, Need::Quorum, &stopped), 0);
        assert_eq!(short(&four, Need::LocalQuorum, &stopped), 16_384);
        assert_eq!(short(&record("aaabbb", 6), Need::EachQuorum, &stopped), 0);
    }

    #[test]
    fn new_owners_count_in_the_last_stage_of_a_change() {
        let copy = record("aaa", 3).begin(spec("aaaa", 3), Vec::new()).unwrap();
        let away = [(1, Obstacle::Silent), (4, Obstacle::Silent)];
        assert_eq!(short(&copy, Need::Quorum, &away), 0);
        assert!(short(&copy.advance().unwrap(), Need::Quorum, &away) > 0);
    }

    #[test]
    fn a_member_that_answers_may_still_not_serve() {
        let says = |condition: Condition| Peer {
            member: MemberNumber(2),
            answers: true,
            process: 2,
            epoch: Epoch(4),
            condition: Some(condition),
            fitness: Fitness::Fit,
            has_backlog: false,
            is_near: true,
        };
        let well = says(Condition::default());
        let stalled = says(Condition { stalled: true, ..Condition::default() });
        let full = says(Condition { disk_full: true, ..Condition::default() });
        let starting = says(Condition { starting: true, ..Condition::default() });
        let incomplete = Incomplete::of(Slot::all().take(1));
        let rebuilding =
            Peer { fitness: Fitness::Behind, ..says(Condition { incomplete, ..Condition::default() }) };
        let [behind, hung] = [Fitness::Behind, Fitness::HungDisk].map(|fitness| Peer { fitness, ..well });
        let lacking = Peer { has_backlog: true, ..well };
        for (peer, met, due, quorum_for, expected) in [
            (well, 2, Some(4), QuorumFor::Stop, None),
            (well, 3, Some(4), QuorumFor::Reads, Some(Obstacle::Unheard)),
            (well, 2, Some(5), QuorumFor::Reads, Some(Obstacle::OldLayout(Epoch(4)))),
            (Peer { answers: false, ..well }, 2, None, QuorumFor::Reads, Some(Obstacle::Silent)),
            (Peer { condition: None, ..well }, 2, None, QuorumFor::Reads, Some(Obstacle::Unheard)),
            (stalled, 2, None, QuorumFor::Reads, Some(Obstacle::Stalled)),
            (full, 2, None, QuorumFor::Reads, None),
            (full, 2, None, QuorumFor::Writes, Some(Obstacle::DiskFull)),
            (starting, 2, None, QuorumFor::Writes, None),
            (starting, 2, None, QuorumFor::Stop, Some(Obstacle::Starting)),
            (behind, 2, None, QuorumFor::Writes, None),
            (behind, 2, None, QuorumFor::Stop, Some(Obstacle::Unfit(Fitness::Behind))),
            (lacking, 2, None, QuorumFor::Writes, None),
            (lacking, 2, None, QuorumFor::Stop, Some(Obstacle::Unfit(Fitness::Behind))),
            (hung, 2, None, QuorumFor::Stop, Some(Obstacle::Unfit(Fitness::HungDisk))),
            (rebuilding, 2, None, QuorumFor::Stop, Some(Obstacle::Incomplete(incomplete))),
        ] {
            assert_eq!(of_peer(&peer, met, due.map(Epoch), quorum_for), expected, "{peer:?} {quorum_for:?}");
        }
    }
}
