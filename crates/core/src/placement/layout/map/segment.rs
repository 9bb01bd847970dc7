//! Chooses masters so that the routing map has as few rows as possible.
//!
//! This is a dynamic program over the slots. A slot whose master is one of its choices earns the *worth* of that master, each new
//! row costs a *price*, and the highest total wins. At price 1 every slot gets one of its choices, in the smallest possible
//! number of rows. At higher prices some slots get another master, starting with the slots that earn least. Only the choices of a
//! slot can earn anything there, so each step checks only the choices, not all members.
//!
//! `balance` balances the load afterwards. At the limit of rows, it could only do so by giving slots to ineligible
//! members. So in that case this module lowers the worth of overloaded members.

use super::choices::Choices;
use crate::limits::SLOTS;
use alloc::vec::Vec;
use core::ops::RangeInclusive;

/// What a slot earns if its master is one of its choices, before the load is considered.
const OWNED: i32 = 64;

/// The range in which the worth is adjusted to the load.
const WORTH: RangeInclusive<i32> = OWNED / 4..=2 * OWNED;

/// How often the worth is adjusted.
const ADJUSTMENTS: i32 = 8;

/// The price of a row: `low`, or `low + 1` at some of the slots. This controls the number of rows more finely than one
/// integer price could.
#[derive(Clone, Copy)]
struct Prices {
    low: i32,
    /// A row costs `low + 1` if the bit-reversed number of its first slot is below this.
    raised: u16,
}

impl Prices {
    /// The price of a row that begins at this slot. Reversing the bits distributes the higher price evenly over all
    /// slots.
    fn at(self, slot: u16) -> i32 {
        self.low + i32::from(slot.reverse_bits() >> 2 < self.raised)
    }
}

/// The masters of all slots, in the smallest possible number of rows. If that is more than `most_rows`, some slots get
/// a master that is not one of their choices, so that the rows are few enough.
pub(super) fn masters(choices: &Choices, most_rows: usize) -> Vec<u16> {
    let mut worth = alloc::vec![OWNED; choices.weights().len()];
    let fewest = chain(choices, &worth, Prices { low: 1, raised: 0 });
    if rows(&fewest) <= most_rows {
        return fewest;
    }
    let low = lowest_price(choices, &worth, most_rows);
    for step in 1..=ADJUSTMENTS {
        let masters = chain(choices, &worth, Prices { low, raised: 0 });
        adjust(choices, &masters, &mut worth, OWNED / (4 + step));
    }
    let low = lowest_price(choices, &worth, most_rows) - 1;
    // 64 steps of 256 slots are fine enough. With all slots raised, the price is `low + 1`, at which the rows are known
    // to fit.
    let fits =
        |steps: i32| rows(&chain(choices, &worth, Prices { low, raised: 256 * steps as u16 })) <= most_rows;
    let raised = 256 * bisect(0, 64, fits) as u16;
    chain(choices, &worth, Prices { low, raised })
}

/// The number of rows.
pub(super) fn rows(masters: &[u16]) -> usize {
    1 + masters.windows(2).filter(|pair| pair[0] != pair[1]).count()
}

/// The lowest whole price at which there are at most `most_rows` rows.
fn lowest_price(choices: &Choices, worth: &[i32], most_rows: usize) -> i32 {
    let fits = |low| rows(&chain(choices, worth, Prices { low, raised: 0 })) <= most_rows;
    // At the highest price a second row never pays.
    let highest = WORTH.end() * i32::from(SLOTS);
    let mut good = OWNED;
    while good < highest && !fits(good) {
        good *= 2;
    }
    bisect(0, good, fits)
}

/// Finds a value in `(bad, good]` that fits, by bisection. `good` must fit.
fn bisect(mut bad: i32, mut good: i32, fits: impl Fn(i32) -> bool) -> i32 {
    while good - bad > 1 {
        let middle = bad + (good - bad) / 2;
        if fits(middle) { good = middle } else { bad = middle }
    }
    good
}

/// Lowers the worth of members that have more slots than their part, and raises that of the others, by at most `step`.
fn adjust(choices: &Choices, masters: &[u16], worth: &mut [i32], step: i32) {
    let mut load = alloc::vec![0i64; worth.len()];
    masters.iter().for_each(|&master| load[usize::from(master)] += 1);
    let parts = choices.parts(&load);
    for ((worth, load), (slots, of)) in worth.iter_mut().zip(load).zip(parts) {
        let part = slots / of;
        if part > 0 {
            let lacks = (i64::from(step) * (part - load) / part).max(-i64::from(step)) as i32;
            *worth = (*worth + lacks).clamp(*WORTH.start(), *WORTH.end());
        }
    }
}

/// The best way to reach a slot with one of its choices as master.
#[derive(Clone, Copy)]
struct Cell {
    slot: u16,
    member: u16,
    value: i32,
    /// The previous cell: of the same member if the row continues, otherwise the last one of the previous row.
    before: Option<u32>,
}

/// Runs the dynamic program once.
///
/// `last[m]` is the cell of the latest slot that has member `m` as a choice. Slots between two such cells earn nothing
/// with `m` as master, so they need no cells. A row of `m` never needs to begin at such a slot: it is at least as good
/// to begin it later.
fn chain(choices: &Choices, worth: &[i32], prices: Prices) -> Vec<u16> {
    let mut cells: Vec<Cell> = Vec::with_capacity(usize::from(SLOTS) * choices.width());
    let mut last: Vec<Option<u32>> = alloc::vec![None; worth.len()];
    let mut best: Option<u32> = None;
    let value = |cells: &[Cell], at: u32| cells[at as usize].value;
    for slot in 0..SLOTS {
        let begin = best.map_or(0, |at| value(&cells, at) - prices.at(slot));
        let before = best;
        for &member in choices.of(slot) {
            let goes_on = last[usize::from(member)].filter(|&at| value(&cells, at) >= begin);
            let (so_far, before) = goes_on.map_or((begin, before), |at| (value(&cells, at), Some(at)));
            let here = cells.len() as u32;
            cells.push(Cell { slot, member, value: so_far + worth[usize::from(member)], before });
            last[usize::from(member)] = Some(here);
            if best.is_none_or(|best| value(&cells, here) > value(&cells, best)) {
                best = Some(here);
            }
        }
    }
    follow(&cells, best)
}

/// Follows the cells back from the last one. Slots between two cells get the master of the earlier cell.
fn follow(cells: &[Cell], mut at: Option<u32>) -> Vec<u16> {
    let mut masters = alloc::vec![0; usize::from(SLOTS)];
    let mut end = masters.len();
    while let Some(cell) = at.map(|at| cells[at as usize]) {
        masters[usize::from(cell.slot)..end].fill(cell.member);
        end = usize::from(cell.slot);
        at = cell.before;
    }
    masters
}
