//! Balances the routing map: changes masters until each server has its *part*, a share of the slots in proportion to
//! its weight.
//!
//! There are three moves: a whole row gets another master, the border between two rows shifts, or a range is carved out
//! of a row for a server with too few slots. Each move brings the loads closer together, and none reduces the number of
//! slots with an eligible master. The first two never add a row, so they come first. Carving stops at the limit of
//! rows. All servers compute the same result, because only integers are used, in a fixed order.

use super::{choices::Choices, segment};
use alloc::vec::Vec;
use core::ops::Range;

/// The maximum number of passes over all rows. Usually nothing changes after 10.
const PASSES: usize = 32;

/// The maximum number of carving rounds. Passes over all rows follow each round.
const ROUNDS: usize = 8;

/// A master is overloaded if its load exceeds its part by more than 1/`OVERLOAD` of the part.
const OVERLOAD: i64 = 32;

/// A server is starved if it lacks more than 1/`STARVED` of its part. A smaller deficit does not justify more rows.
const STARVED: i64 = 8;

/// The masters so far, and the load of each member.
pub(super) struct Balance<'a> {
    choices: &'a Choices<'a>,
    masters: Vec<u16>,
    /// Slots per member.
    load: Vec<i64>,
    /// Weight of each member; 0 if it is not live, and then it neither gives nor takes slots.
    weight: Vec<i64>,
    /// Slots that each member should have.
    part: Vec<i64>,
    /// An overloaded master may also give to a server that has its part, which then passes slots on. Servers with few peers need that.
    diffuses: bool,
}

/// Consecutive slots that `to` could take over from `from`.
struct Carving {
    slots: Range<usize>,
    from: u16,
    to: u16,
}

impl<'a> Balance<'a> {
    /// Counts the load of each member and computes its part.
    pub(super) fn new(choices: &'a Choices<'a>, masters: Vec<u16>, diffuses: bool) -> Balance<'a> {
        let weight: Vec<i64> = choices.weights().iter().map(|&weight| i64::from(weight)).collect();
        let mut load = alloc::vec![0; weight.len()];
        masters.iter().for_each(|&master| load[usize::from(master)] += 1);
        let part = choices.parts(&load).into_iter().map(|(slots, of)| (slots + of - 1) / of).collect();
        Balance { choices, masters, load, weight, part, diffuses }
    }

    /// Makes moves until nothing improves or the limits are reached. Returns the masters.
    pub(super) fn run(mut self, most_rows: usize) -> Vec<u16> {
        self.pass_until_stable();
        for _ in 0..ROUNDS {
            if !self.carve(most_rows) {
                break;
            }
            self.pass_until_stable();
        }
        self.masters
    }

    fn pass_until_stable(&mut self) {
        for _ in 0..PASSES {
            let mut moved = false;
            let rows = self.rows();
            for row in &rows {
                moved |= self.change_master(row.clone());
            }
            for row in &rows[1..] {
                moved |= self.shift_border(row.start);
            }
            if !moved {
                return;
            }
        }
    }

    fn rows(&self) -> Vec<Range<usize>> {
        let mut end = 0;
        let rows = self.masters.chunk_by(|left, right| left == right);
        rows.map(|row| {
            end += row.len();
            end - row.len()..end
        })
        .collect()
    }

    /// Gives a row to the least loaded server that is eligible for at least as many of the row's slots as the current master.
    fn change_master(&mut self, row: Range<usize>) -> bool {
        let from = self.masters[row.start];
        let had = self.may_have(row.clone(), from);
        let length = row.len() as i64;
        let mut best: Option<u16> = None;
        // If the current master is eligible for all slots, the new master must be too. Then only the choices of the
        // first slot need checking.
        let end = if had == row.len() { row.start + 1 } else { row.end };
        for &to in (row.start..end).flat_map(|slot| self.choices.of(slot as u16)) {
            let lighter = best.is_none_or(|best| self.lighter(to, best));
            if lighter && self.improves(from, to, length) && self.may_have(row.clone(), to) >= had {
                best = Some(to);
            }
        }
        if let Some(to) = best {
            self.give(row, from, to);
        }
        best.is_some()
    }

    /// Moves the border before slot `at`, so that the loads of the two masters come closer together.
    fn shift_border(&mut self, at: usize) -> bool {
        let (left, right) = (self.masters[at - 1], self.masters[at]);
        if left == right || self.weight(left) == 0 || self.weight(right) == 0 {
            return false;
        }
        let rightward = self.lighter(right, left);
        let (from, to) = if rightward { (left, right) } else { (right, left) };
        let wanted = self.even(from, to) as usize;
        let takes = |slot: &usize| self.masters[*slot] == from && self.no_loss(*slot, from, to);
        let slots = if rightward {
            at - (0..at).rev().take(wanted).take_while(takes).count()..at
        } else {
            at..at + (at..self.masters.len()).take(wanted).take_while(takes).count()
        };
        if slots.is_empty() {
            return false;
        }
        self.give(slots, from, to);
        true
    }

    /// Carves ranges out of the rows of masters with too many slots, the longest ranges first.
    fn carve(&mut self, most_rows: usize) -> bool {
        let mut rows = segment::rows(&self.masters);
        let mut carved = false;
        for Carving { slots, from, to } in self.carvings() {
            let spare = self.spare(from, to);
            if spare <= 0 || rows + 2 > most_rows {
                continue;
            }
            // Earlier carvings may have taken some of these slots.
            let Some(start) = slots.clone().find(|&slot| self.masters[slot] == from) else { continue };
            let left = (start..slots.end).take(spare as usize);
            let end = start + left.take_while(|&slot| self.masters[slot] == from).count();
            self.give(start..end, from, to);
            rows = segment::rows(&self.masters);
            carved = true;
        }
        carved
    }

    /// How many slots to take from `from` for `to`: at most what `from` has above its part and what `to` lacks. A
    /// starved server may get more, until both have an equal load for their weight.
    fn spare(&self, from: u16, to: u16) -> i64 {
        let lack = self.part(to) - self.load(to);
        let above = self.load(from) - self.part(from);
        if self.diffuses && lack <= 0 {
            return self.even(from, to);
        }
        if self.starved(to) { lack.min(above.max(self.even(from, to))) } else { lack.min(above) }
    }

    /// The ranges that could be carved out, the longest first. An overloaded master gives to any server below its part;
    /// other masters give only to starved servers.
    fn carvings(&self) -> Vec<Carving> {
        let mut carvings = Vec::new();
        for row in self.rows() {
            let from = self.masters[row.start];
            if self.weight(from) == 0 {
                continue;
            }
            let overloaded = self.load(from) * OVERLOAD > self.part(from) * (OVERLOAD + 1);
            let mut open: Vec<Carving> = Vec::new();
            for slot in row.clone() {
                let (going_on, ended): (Vec<_>, Vec<_>) =
                    open.into_iter().partition(|carving| self.choices.has(slot as u16, carving.to));
                carvings.extend(ended);
                open = going_on;
                open.iter_mut().for_each(|carving| carving.slots.end = slot + 1);
                for &to in self.choices.of(slot as u16) {
                    let wants = if overloaded {
                        self.diffuses || self.load(to) < self.part(to)
                    } else {
                        self.starved(to)
                    };
                    if wants && to != from && open.iter().all(|carving| carving.to != to) {
                        open.push(Carving { slots: slot..slot + 1, from, to });
                    }
                }
            }
            carvings.extend(open);
        }
        carvings.sort_by_key(|carving| {
            (core::cmp::Reverse(carving.slots.len()), carving.slots.start, carving.to)
        });
        carvings
    }

    fn give(&mut self, slots: Range<usize>, from: u16, to: u16) {
        self.load[usize::from(from)] -= slots.len() as i64;
        self.load[usize::from(to)] += slots.len() as i64;
        self.masters[slots].fill(to);
    }

    /// Whether moving `length` slots would lower the sum of load² / weight.
    fn improves(&self, from: u16, to: u16, length: i64) -> bool {
        let (from_weight, to_weight) = (self.weight(from), self.weight(to));
        let gap = self.load(from) * to_weight - self.load(to) * from_weight;
        from_weight > 0 && to_weight > 0 && length * (from_weight + to_weight) < 2 * gap
    }

    /// How many slots must move so that the loads of the two members are proportional to their weights. Not negative if
    /// `to` has the lower load for its weight. Both must be live.
    fn even(&self, from: u16, to: u16) -> i64 {
        let gap = self.load(from) * self.weight(to) - self.load(to) * self.weight(from);
        gap / (self.weight(from) + self.weight(to))
    }

    fn starved(&self, member: u16) -> bool {
        self.load(member) * STARVED < self.part(member) * (STARVED - 1)
    }

    fn lighter(&self, one: u16, other: u16) -> bool {
        self.load(one) * self.weight(other) < self.load(other) * self.weight(one)
    }

    fn no_loss(&self, slot: usize, from: u16, to: u16) -> bool {
        self.choices.has(slot as u16, to) || !self.choices.has(slot as u16, from)
    }

    fn may_have(&self, slots: Range<usize>, member: u16) -> usize {
        slots.filter(|&slot| self.choices.has(slot as u16, member)).count()
    }

    fn part(&self, member: u16) -> i64 {
        self.part[usize::from(member)]
    }

    fn load(&self, member: u16) -> i64 {
        self.load[usize::from(member)]
    }

    fn weight(&self, member: u16) -> i64 {
        self.weight[usize::from(member)]
    }
}
