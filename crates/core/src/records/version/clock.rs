//! Vector clocks as clients see them, with a limited number of pairs (rule R17).
//!
//! Only the printed form is cut. Stored contexts keep every dot, so a cut can neither lose a version nor bring one
//! back.

use super::Version;
use crate::base::{ids::Actor, small_sort::SmallSort};
use alloc::{string::String, vec::Vec};
use core::fmt::Write;

/// A printed clock.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PrintedClock {
    /// Actor and counter, sorted by actor.
    pub pairs: Vec<(Actor, u64)>,
    /// Set if the version's own dot does not directly follow its context. Printed as `*`.
    pub gap: Option<Actor>,
    /// How many pairs were left out.
    pub cut: usize,
}

/// The clock of a version, with at most `threshold` pairs. Pairs of `retired` actors are left out first, then the
/// oldest.
///
/// Pairs have no time, so the one with the lowest counter counts as the oldest: its actor has written the key least often. Among equal
/// counters the lower actor is left out first, so that every server prints the same clock. The pair of the version's own dot is always
/// printed, even at threshold 0.
pub fn print_clock(version: &Version, threshold: usize, retired: &dyn Fn(Actor) -> bool) -> PrintedClock {
    let own = version.dot;
    let gap = (version.ctx.top(own.actor) + 1 < own.counter).then_some(own.actor);
    let mut dots = version.ctx.clone();
    dots.add(own);
    let groups = dots.ranges().chunk_by(|a, b| a.actor == b.actor);
    let mut pairs: Vec<(Actor, u64)> =
        groups.map(|group| (group[0].actor, group[group.len() - 1].hi)).collect();
    let cut = pairs.len().saturating_sub(threshold.max(1));
    if cut > 0 {
        // Sorted by what to keep: the own pair, then actors that are not retired, then the highest counters.
        pairs.small_sort_by_key(|&(actor, counter)| {
            (actor != own.actor, retired(actor), u64::MAX - counter, core::cmp::Reverse(actor))
        });
        pairs.truncate(threshold.max(1));
        pairs.sort_unstable();
    }
    PrintedClock { pairs, gap, cut }
}

impl PrintedClock {
    /// `([s1,2],[s2,1])`, with `*` at a gap and `…` where pairs were cut.
    pub fn text(&self) -> String {
        let mut text = String::from("(");
        for (index, &(actor, counter)) in self.pairs.iter().enumerate() {
            let comma = if index > 0 { "," } else { "" };
            let star = if self.gap == Some(actor) { "*" } else { "" };
            write!(text, "{comma}[{actor},{counter}{star}]").expect("writing to a String does not fail");
        }
        text.push_str(if self.cut > 0 { ",…)" } else { ")" });
        text
    }
}
