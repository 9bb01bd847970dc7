//! Chooses the target layouts that operators ask for.

use crate::{
    profile::RunPlan,
    server::{MemberState, ProcessState, SimServer},
    world::{World, layout_log::WEIGHT},
};
use clockwise_core::{
    base::ids::MemberNumber,
    membership::layout_log::LayoutRecord,
    placement::layout::{Addresses, Layout, LayoutSpec, Member, OwnerRule, Placement, SlotPin},
    records::slot::Slot,
};
use fastrand::Rng;
use std::collections::{BTreeMap, BTreeSet};

/// Among how many random layouts an operator chooses.
const CANDIDATES: usize = 6;
/// Most members when servers join and leave.
const MEMBERS: usize = 7;

/// Chooses the target of one layout change.
struct Operator<'a> {
    rng: &'a mut Rng,
    /// The slots of the keys that clients use now.
    slots: Vec<Slot>,
    servers: &'a [SimServer],
    plan: &'a RunPlan,
}

impl World {
    /// The layout that an operator wants after this record, and who leaves it as dead.
    pub fn choose_target(&mut self, record: &LayoutRecord) -> (LayoutSpec, Vec<MemberNumber>) {
        let slots = self.slots_in_use();
        let mut operator =
            Operator { rng: &mut self.fault_rng, slots, servers: &self.servers, plan: &self.plan };
        match self.plan.spares {
            0 if self.plan.profile.moves_namespaces() => (operator.target_pins(record.layout()), Vec::new()),
            0 => (operator.target_layout(record.layout()), Vec::new()),
            _ => operator.target_members(record),
        }
    }
}

impl Operator<'_> {
    /// A layout that changes one member, or the numbers of owners by data centre. Of a few random
    /// candidates, the one that moves the most keys in use wins. N stays the same.
    fn target_layout(&mut self, present: &Layout) -> LayoutSpec {
        let slots = Vec::from_iter(BTreeSet::from_iter(self.slots.iter().copied()));
        let mut best = (0, present.spec().clone());
        for _ in 0..CANDIDATES {
            let mut target = present.spec().clone();
            let member = self.rng.usize(0..target.members.len());
            match self.rng.u8(0..16) {
                0 => target.members[member].token_seed = self.rng.u64(..),
                1 | 2 if !present.has_one_dc() => target.replicas_by_dc = by_dc(&target, self.rng),
                _ => target.members[member].weight = self.rng.u16(WEIGHT - 2..=WEIGHT + 2),
            }
            // Half of the operators who would move nearly everything convert the cluster instead.
            let seed = target.members[member].token_seed;
            let converts = seed != present.spec().members[member].token_seed && seed.is_multiple_of(2);
            let placed = match present.spec().placement() {
                Placement::Hashed if converts => target.placed(Placement::Allocated),
                Placement::Allocated if converts => target.placed(Placement::Hashed),
                _ => target.placed_after(present, &[]),
            };
            let Ok(target) = placed else { continue };
            let Ok(owners) = target.clone().owners_of(&slots) else { continue };
            let moves =
                slots.iter().zip(owners).filter(|(slot, owners)| owners != present.owners(**slot)).count();
            if moves > best.0 {
                best = (moves, target);
            }
        }
        best.1
    }

    /// A layout that pins the slots in use to random owners. Half of the slots keep none of their owners.
    fn target_pins(&mut self, present: &Layout) -> LayoutSpec {
        let mut pins = BTreeMap::new();
        for &slot in &self.slots {
            let mut members = Vec::from_iter(present.spec().members.iter().map(|it| it.number));
            self.rng.shuffle(&mut members);
            if self.rng.bool() {
                members.sort_by_key(|it| present.owners(slot).contains(it));
            }
            pins.insert(slot, SlotPin { owners: OwnerRule::of(present).choose(&members), is_manual: true });
        }
        present.spec().clone().with_pins(&pins).expect("the layout is allocated")
    }

    /// A layout in which a server joins, leaves or is replaced, or a member has another weight. Also returns who leaves as
    /// dead: a server that is down and holds no hints, because its hints would be lost with it.
    fn target_members(&mut self, record: &LayoutRecord) -> (LayoutSpec, Vec<MemberNumber>) {
        let mut target = record.layout().spec().clone();
        // Numbers of members are never used again.
        let next = record.highest_number().0 as usize;
        let waits = self.servers.get(next).is_some_and(|server| server.member_state == MemberState::Waits);
        let members = target.members.len();
        let least = usize::from(self.plan.replicas).max(3);
        let leaver = self.rng.usize(0..members);
        let (joins, leaves) = match self.rng.u8(0..8) {
            0..=2 if waits && members < MEMBERS => (true, false),
            3..=5 if members > least => (false, true),
            6 if waits => (true, true),
            _ => return (self.target_layout(record.layout()), Vec::new()),
        };
        if joins {
            let (number, replaced) = (next as u32 + 1, &target.members[leaver]);
            let token_seed = if leaves { replaced.token_seed } else { self.rng.u64(..) };
            let member = Member {
                number: MemberNumber(number),
                node: self.servers[next].node,
                token_seed,
                positions: Vec::new(),
                weight: WEIGHT,
                dc: replaced.dc.clone(),
                rack: format!("r{number}"),
                addresses: Addresses::default(),
            };
            target.members.push(member);
        }
        let mut dead = Vec::new();
        if leaves {
            let number = target.members.remove(leaver).number;
            let server = &self.servers[number.0 as usize - 1];
            dead.extend((server.state == ProcessState::Down && server.left_hints == 0).then_some(number));
        }
        // The layout log refuses a layout that is not valid.
        (target.clone().placed_after(record.layout(), &[]).unwrap_or(target), dead)
    }
}

/// Random numbers of owners for the data centres, N together. Sometimes none, so that owners are spread evenly.
pub fn by_dc(spec: &LayoutSpec, rng: &mut Rng) -> BTreeMap<String, u8> {
    if rng.u8(0..3) == 0 {
        return BTreeMap::new();
    }
    let mut free: Vec<&str> = spec.members.iter().map(|member| member.dc.as_str()).collect();
    let mut by_dc: BTreeMap<String, u8> = free.iter().map(|dc| ((*dc).to_owned(), 0)).collect();
    for _ in 0..spec.replicas {
        let dc = free.swap_remove(rng.usize(0..free.len()));
        *by_dc.entry(dc.to_owned()).or_default() += 1;
    }
    by_dc
}
