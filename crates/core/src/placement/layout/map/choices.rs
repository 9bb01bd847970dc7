//! The *choices* of a slot are the members that are eligible as its master: its live owners in the clients' data
//! centre; failing that, all its live owners; failing that, its first owner.

use super::super::Layout;
use crate::base::ids::MemberNumber;
use alloc::vec::Vec;

/// The choices for all slots. Members are represented by their index in the layout's list.
pub(super) struct Choices<'a> {
    /// For each distinct list of owners, the members that may be master.
    sets: Vec<Vec<u16>>,
    /// For each slot, which of these lists it has.
    index: &'a [u16],
    /// Weight of each member; 0 if it is not live.
    weights: Vec<u32>,
    /// Whether each member is in the data centre of the clients.
    near: Vec<bool>,
}

impl<'a> Choices<'a> {
    /// Computes the choices. Calls `live` once for each member.
    pub(super) fn new(layout: &'a Layout, dc: &str, live: &dyn Fn(MemberNumber) -> bool) -> Choices<'a> {
        let members = &layout.spec.members;
        let weight = |live: bool, weight: u16| if live { u32::from(weight) } else { 0 };
        let weights: Vec<u32> =
            members.iter().map(|member| weight(live(member.number), member.weight)).collect();
        let near: Vec<bool> = members.iter().map(|member| member.dc == dc).collect();
        let table = &layout.tables.owners;
        let mut sets = Vec::with_capacity(table.sets.len() / table.width);
        for owners in table.sets.chunks_exact(table.width) {
            let place = |&owner| layout.place(owner).expect("owners are members") as u16;
            let mut choices: Vec<u16> = owners.iter().map(place).collect();
            let first = choices[0];
            choices.retain(|&member| weights[usize::from(member)] > 0);
            if choices.iter().any(|&member| near[usize::from(member)]) {
                choices.retain(|&member| near[usize::from(member)]);
            }
            if choices.is_empty() {
                choices.push(first);
            }
            sets.push(choices);
        }
        Choices { sets, index: &table.index, weights, near }
    }

    /// The members that may be master of a slot, at least one.
    pub(super) fn of(&self, slot: u16) -> &[u16] {
        &self.sets[usize::from(self.index[usize::from(slot)])]
    }

    /// Whether this member may be master of a slot.
    pub(super) fn has(&self, slot: u16, member: u16) -> bool {
        self.of(slot).contains(&member)
    }

    /// The largest number of choices of any slot.
    pub(super) fn width(&self) -> usize {
        self.sets.iter().map(Vec::len).max().unwrap_or(0)
    }

    /// Each member's share of the slots in proportion to its weight, as (numerator, denominator). `load` is the current
    /// number of slots of each member. The members in the clients' data centre share the slots that are served there;
    /// the other members share the rest.
    pub(super) fn parts(&self, load: &[i64]) -> Vec<(i64, i64)> {
        let sum = |near: bool, of: &dyn Fn(usize) -> i64| -> i64 {
            (0..load.len()).filter(|&member| self.near[member] == near).map(of).sum()
        };
        let live_load = |member| if self.weights[member] > 0 { load[member] } else { 0 };
        let weight = |member: usize| i64::from(self.weights[member]);
        let [far, near] = [false, true].map(|near| (sum(near, &live_load), sum(near, &weight).max(1)));
        let part = |member| {
            let (slots, weights) = if self.near[member] { near } else { far };
            (slots * weight(member), weights)
        };
        (0..load.len()).map(part).collect()
    }

    /// The weights of the members, 0 for those that are not live.
    pub(super) fn weights(&self) -> &[u32] {
        &self.weights
    }
}
