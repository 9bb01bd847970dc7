//! Chooses the positions of virtual nodes. `docs/internals/ring.md` explains the method.
//!
//! The ring is cut into equal *ranges*, and a server gets ranges in proportion to its weight. Each of the N owners of a range has one virtual
//! node at the range's end, so the walk from any slot of the range meets the owners first. The number of ranges is a power of two, and
//! doubles when the load cannot be made even with fewer.
//!
//! Only the planner of a layout runs this code. Servers read the result, so the method may change between releases.

mod assignment;
mod domains;

use super::{
    Layout, LayoutSpec, Position, ring,
    spread::{List, Spread},
};
use crate::{
    base::ids::MemberNumber,
    limits::{MAP_ROWS, SLOTS},
    records::slot::Slot,
};
use alloc::{collections::BTreeMap, vec::Vec};
use assignment::{Assignment, FULL, Load};
use core::iter::successors;
use domains::{Domains, ONE};

/// The highest load of a server.
const MOST_LOAD: Load = FULL * 110 / 100;
/// The highest load while there are fewer than [`FEW_RANGES`]. More ranges cost little then.
const MOST_LOAD_WITH_FEW: Load = FULL * 104 / 100;
const FEW_RANGES: usize = 128;
/// With more than [`FEW_RANGES`], a load may be this far from the share. An exact balance would give nearly every range its own set of owners.
const SLACK: Load = FULL * 8 / 100;
/// The lowest load of a server.
const LEAST_LOAD: Load = FULL * 60 / 100;
/// The lowest load while there are fewer than [`FEW_RANGES`].
const LEAST_LOAD_WITH_FEW: Load = FULL * 92 / 100;
/// A new cluster has at least so many virtual nodes per member, so that the hints for a failed server go to several stand-ins.
const LEAST_PER_MEMBER: usize = 8;
/// With so many ranges per member, rounding cannot put a server above [`MOST_LOAD`].
const ENOUGH_PER_MEMBER: usize = 16;

/// Allocates without regard to present data. The layout must be checked, and have no positions.
pub(super) fn anew(spec: LayoutSpec) -> LayoutSpec {
    let domains = Domains::new(Spread::new(&spec), &spec.members);
    let least = (LEAST_PER_MEMBER * spec.members.len()).div_ceil(domains.spread.width()).next_power_of_two();
    let (Ok(found) | Err(found)) =
        search(&domains, least.min(SLOTS.into()), &[], &|ranges| copysets(&domains, ranges));
    with_positions(spec, &found.into_lists(false))
}

/// Allocates so that few slots of `present` move.
pub(super) fn after(spec: LayoutSpec, present: &Layout, down: &[MemberNumber]) -> LayoutSpec {
    let domains = Domains::new(Spread::new(&spec), &spec.members);
    let by_seed: BTreeMap<u64, u16> = spec.members.iter().map(|member| member.token_seed).zip(0..).collect();
    let successor = |owner: &MemberNumber| by_seed.get(&present.member(*owner)?.token_seed).copied();
    let before = |ranges: usize| {
        let firsts = Slot::all().step_by(usize::from(SLOTS) / ranges);
        firsts.map(|slot| present.owners(slot).iter().filter_map(successor).collect()).collect()
    };
    let ends = present
        .spec
        .members
        .iter()
        .flat_map(|member| &member.positions)
        .fold(SLOTS, |bits, it| bits | (it.slot + 1));
    let least = usize::from(SLOTS >> ends.trailing_zeros());
    let down = Vec::from_iter(
        (0..).zip(&spec.members).filter(|(_, it)| down.contains(&it.number)).map(|(index, _)| index),
    );
    let (Ok(found) | Err(found)) = match search(&domains, least, &down, &before) {
        Err(_) if !down.is_empty() => search(&domains, least, &[], &before),
        found => found,
    };
    with_positions(spec, &found.into_lists(true))
}

/// The even assignment with the fewest ranges. If there is none, the error is the assignment with the most ranges. `before` gives the owners to
/// begin with, for a number of ranges.
fn search<'a>(
    domains: &'a Domains,
    least: usize,
    down: &[u16],
    before: &dyn Fn(usize) -> Vec<List>,
) -> Result<Assignment<'a>, Assignment<'a>> {
    let enough = (ENOUGH_PER_MEMBER * domains.shares.len()).clamp(FEW_RANGES, SLOTS.into());
    let mut last = None;
    for ranges in successors(Some(least), |&ranges| (ranges < enough).then_some(2 * ranges)) {
        let even = if ranges < FEW_RANGES {
            LEAST_LOAD_WITH_FEW..=MOST_LOAD_WITH_FEW
        } else {
            LEAST_LOAD..=MOST_LOAD
        };
        let mut assignment =
            Assignment::new(domains, before(ranges), down, if ranges > FEW_RANGES { SLACK } else { 0 });
        assignment.balance(*even.end());
        if assignment.loads().all(|load| even.contains(&load)) {
            return Ok(assignment);
        }
        last = Some(assignment);
    }
    Err(last.expect("the first number of ranges is always tried"))
}

/// Owners with few distinct sets, by McNaughton's wrap-around rule: the servers' shares are laid end to end, N times around the ring.
/// That gives at most one set per server. Equal servers whose number is a multiple of N form disjoint groups.
fn copysets(domains: &Domains, ranges: usize) -> Vec<List> {
    let (mut lists, mut sum, mut next) = (alloc::vec![List::new(); ranges], 0, 0);
    for (server, share) in &domains.shares {
        sum += share * ranges as u64;
        // Not quite a half, so that sums that differ only by rounding errors give the same range.
        let end = (((sum + ONE / 2 - ONE / 10_000) / ONE) as usize).min(next + ranges);
        (next..end).for_each(|at| lists[at % ranges].push(*server));
        next = end;
    }
    // The stand-ins of a range own the ranges that follow. Shuffled, they differ between the ranges of a server. Adjacent ranges stay
    // together as far as the routing map needs that.
    let blocks = lists.chunks(ranges.div_ceil(MAP_ROWS / 4)).zip(0..);
    let shuffled: BTreeMap<_, _> = blocks.map(|(block, at)| ((ring::position(0, at), at), block)).collect();
    shuffled.into_values().flatten().cloned().collect()
}

fn with_positions(mut spec: LayoutSpec, lists: &[List]) -> LayoutSpec {
    let end = |range: usize| ((range + 1) * usize::from(SLOTS) / lists.len() - 1) as u16;
    for (range, list) in lists.iter().enumerate() {
        for (offset, owner) in (0..).zip(list) {
            spec.members[usize::from(*owner)].positions.push(Position { slot: end(range), offset });
        }
    }
    // A member without slots stands behind the owners of some range. A recovery may need it as an owner.
    for (at, member) in spec.members.iter_mut().filter(|member| member.positions.is_empty()).enumerate() {
        member.positions.push(Position { slot: end(at % lists.len()), offset: (lists[0].len() + at) as u16 });
    }
    spec
}
