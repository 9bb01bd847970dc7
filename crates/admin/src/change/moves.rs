//! Who copies how much from whom in a change.

use super::facts::ClusterFacts;
use clockwise_core::{
    base::ids::MemberNumber, membership::layout_log::LayoutRecord, placement::layout::Layout,
    records::slot::Slot,
};
use std::collections::BTreeMap;

/// What one member copies from another.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Move {
    /// The source.
    pub from: MemberNumber,
    /// The member that copies.
    pub to: MemberNumber,
    /// Number of slots.
    pub slots: u64,
    /// Number of keys: those of the namespaces in these slots, and an even share of the source's other keys.
    pub keys: u64,
    /// Number of bytes, estimated in the same way.
    pub bytes: u64,
}

/// A namespace that gets other owners or another proposer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NamespaceMove {
    /// Its name.
    pub name: String,
    /// Its size.
    pub bytes: u64,
    /// Its rate.
    pub commands_per_s: u64,
    /// Its owners before and after.
    pub owners: [Vec<MemberNumber>; 2],
    /// Its next proposer, if the layout pins one.
    pub proposer: Option<MemberNumber>,
}

/// The namespaces that move under the `next` layout, the largest first.
pub(super) fn namespace_moves(facts: &ClusterFacts, next: &Layout) -> Vec<NamespaceMove> {
    let (present, mut moves) = (&**facts.record.layout(), Vec::new());
    for (slot, it) in &facts.namespaces {
        let mut owners = [present, next].map(|layout| layout.owners(*slot).to_vec());
        let (before, proposer) =
            (*facts.proposers.get(slot).unwrap_or(&owners[0][0]), next.pinned_proposer(*slot));
        owners.iter_mut().for_each(|owners| owners.sort_unstable());
        if owners[0] != owners[1] || proposer.is_some_and(|it| it != before) {
            moves.push(NamespaceMove {
                name: it.name.clone(),
                bytes: it.bytes,
                commands_per_s: it.mean_commands_per_s.round() as u64,
                owners,
                proposer,
            });
        }
    }
    moves.sort_by_key(|it| std::cmp::Reverse(it.bytes));
    moves
}

/// All moves of a change that begins with this record.
pub(super) fn moves(facts: &ClusterFacts, copy: &LayoutRecord) -> Vec<Move> {
    let next = copy.next().expect("the record begins a change");
    let is_up = |number: &&MemberNumber| facts.is_up(**number);
    let mut slots: BTreeMap<(MemberNumber, MemberNumber), Vec<Slot>> = BTreeMap::new();
    for slot in Slot::all() {
        let (before, after) = (copy.layout().owners(slot), next.layout.owners(slot));
        let mut leave = before.iter().filter(|owner| !after.contains(owner)).filter(is_up);
        let mut others = before.iter().filter(is_up).cycle().skip(usize::from(slot.number()) % before.len());
        for to in after.iter().filter(|owner| !before.contains(owner)) {
            // The source is an owner that loses the slot. If no such owner is up, another owner is the source.
            if let Some(from) = leave.next().or_else(|| others.next()) {
                slots.entry((*from, *to)).or_default().push(slot);
            }
        }
    }
    let owned: BTreeMap<MemberNumber, u32> = copy.layout().shares().into_iter().collect();
    let moved = |((from, to), slots): (_, Vec<Slot>)| {
        let totals = facts.members.get(&from).map_or([0; 2], |state| [state.keys, state.bytes]);
        let owned = owned.get(&from).map_or(1, |owned| u128::from(*owned).max(1));
        let [keys, bytes] = [0, 1].map(|measure| {
            let in_namespaces = |has: &dyn Fn(&Slot) -> bool| -> u128 {
                facts
                    .namespaces
                    .iter()
                    .filter(|(slot, _)| has(slot))
                    .map(|(_, it)| u128::from([it.keys, it.bytes][measure]))
                    .sum()
            };
            let (total, held) = (
                u128::from(totals[measure]),
                in_namespaces(&|slot| copy.layout().owners(*slot).contains(&from)),
            );
            // Tables are compressed, so the namespaces may count more bytes than the source has.
            let moving = in_namespaces(&|slot| slots.binary_search(slot).is_ok())
                .saturating_mul(total.min(held))
                / held.max(1);
            u64::try_from(moving + total.saturating_sub(held) * slots.len() as u128 / owned)
                .unwrap_or(u64::MAX)
        });
        Move { from, to, slots: slots.len() as u64, keys, bytes }
    };
    slots.into_iter().map(moved).collect()
}

/// The total slots and bytes that each member receives.
pub(super) fn received(moves: &[Move]) -> BTreeMap<MemberNumber, (u64, u64)> {
    let mut received: BTreeMap<MemberNumber, (u64, u64)> = BTreeMap::new();
    for moved in moves {
        let (slots, bytes) = received.entry(moved.to).or_default();
        *slots += moved.slots;
        *bytes += moved.bytes;
    }
    received
}
