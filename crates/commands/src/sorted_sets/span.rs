//! The part of a sorted set that a command names: by ranks, by scores or by members.

use crate::{
    args::integer_at,
    collection::{Collection, Entries, Item, Probe, Tree},
    items::lookup::rank_range,
};
use clockwise_wire::{error::WireError, resp::Args};
use core::{cmp::Ordering, ops::Range};

/// What the two ends of a span are.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum By {
    Rank,
    Score,
    Lex,
}

/// `LIMIT offset count`. A negative offset selects nothing; a negative count selects all members.
#[derive(Clone, Copy, Debug)]
pub(super) struct Page {
    pub(super) offset: i64,
    pub(super) count: i64,
}

impl Page {
    pub(super) const ALL: Page = Page { offset: 0, count: -1 };
}

/// A part of a sorted set.
#[derive(Clone, Copy, Debug)]
pub(super) enum Span<'a> {
    /// Both ranks are included. A negative rank counts from the end.
    Ranks {
        start: i64,
        stop: i64,
    },
    Between(Interval<'a>),
}

type ParseEnd<'a> = fn(&'a [u8]) -> Option<End<'a>>;

impl<'a> Span<'a> {
    /// Reads the lower and the upper end from the arguments with these indices.
    pub(super) fn parse(by: By, args: &'a Args, min: usize, max: usize) -> Result<Span<'a>, WireError> {
        let (parse, error): (ParseEnd<'a>, _) = match by {
            By::Rank => {
                return Ok(Span::Ranks { start: integer_at(args, min)?, stop: integer_at(args, max)? });
            }
            By::Score => (End::score, "ERR min or max is not a float"),
            By::Lex => (End::member, "ERR min or max not valid string range item"),
        };
        let end = |index| args.get(index).and_then(parse).ok_or(WireError::answer(error));
        Ok(Span::Between(Interval { min: end(min)?, max: end(max)? }))
    }

    /// The ascending ranks of the selected members. With `is_reversed`, ranks and the page count from the highest member.
    pub(super) fn ranks(
        &self,
        set: &Entries,
        is_reversed: bool,
        page: Page,
    ) -> Result<Range<usize>, WireError> {
        let interval = match *self {
            Span::Ranks { start, stop } => {
                let ranks = rank_range(start, stop, set.len());
                return Ok(if is_reversed { set.len() - ranks.end..set.len() - ranks.start } else { ranks });
            }
            Span::Between(interval) => interval,
        };
        let Ok(offset) = usize::try_from(page.offset) else { return Ok(0..0) };
        let count = usize::try_from(page.count).unwrap_or(usize::MAX);
        let ranks = match set {
            Entries::Inline(set) if !interval.meets(set) => None,
            Entries::Inline(set) if is_reversed => interval.downwards(set, offset, count),
            Entries::Inline(set) => interval.upwards(set, offset, count),
            Entries::Paged(tree) => {
                // Both searches run before either fails, so that their pages are loaded together.
                let (min, max) = (interval.min, interval.max);
                let (start, end) = (min.rank_in(tree, !min.is_included), max.rank_in(tree, max.is_included));
                let (start, end) = (start?, end?);
                let len = end.saturating_sub(start).saturating_sub(offset).min(count);
                let first = || if is_reversed { end - offset - len } else { start + offset };
                (len > 0).then(|| first()..first() + len)
            }
        };
        Ok(ranks.unwrap_or(0..0))
    }
}

/// The ranks of the members with these scores.
pub(crate) fn ranks_of_scores(set: &Entries, scores: Range<f64>) -> Result<Range<usize>, WireError> {
    let end = |score, is_included| End { point: Point::Score(score), is_included };
    Span::Between(Interval { min: end(scores.start, true), max: end(scores.end, false) }).ranks(
        set,
        false,
        Page::ALL,
    )
}

/// The members between two scores, or between two members.
///
/// The second form is meant for sets whose scores are all equal. In other inline sets it selects what Redis selects in a
/// small set: the members from the first one within the near end, up to the first one beyond the far end. In pages it selects what a
/// binary search finds, as in a large set of Redis.
#[derive(Clone, Copy, Debug)]
pub(super) struct Interval<'a> {
    min: End<'a>,
    max: End<'a>,
}

impl Interval<'_> {
    fn is_above_min(&self, item: &Item<'_>) -> bool {
        self.min.admits(item, Ordering::Greater)
    }

    fn is_below_max(&self, item: &Item<'_>) -> bool {
        self.max.admits(item, Ordering::Less)
    }

    /// Whether the first and the last member allow a match. Scores are in order, so only members need this check.
    fn meets(&self, set: &Collection) -> bool {
        matches!(self.min.point, Point::Score(_))
            || set.iter().next().is_some_and(|first| self.is_below_max(&first))
                && set.iter().last().is_some_and(|last| self.is_above_min(&last))
    }

    fn upwards(&self, set: &Collection, offset: usize, count: usize) -> Option<Range<usize>> {
        let mut items = set.iter().enumerate().skip_while(|(_, item)| !self.is_above_min(item)).peekable();
        let (first, _) = *items.peek().filter(|(_, item)| self.is_below_max(item))?;
        let len = items.skip(offset).take(count).take_while(|(_, item)| self.is_below_max(item)).count();
        (len > 0).then(|| first + offset..first + offset + len)
    }

    fn downwards(&self, set: &Collection, offset: usize, count: usize) -> Option<Range<usize>> {
        let last = set.iter().enumerate().filter(|(_, item)| self.is_below_max(item)).last();
        let (last, _) = last.filter(|(_, item)| self.is_above_min(item))?;
        let end = (last + 1).checked_sub(offset)?;
        let below = set.iter().take(end).enumerate().filter(|(_, item)| !self.is_above_min(item)).last();
        Some(below.map_or(0, |(rank, _)| rank + 1).max(end.saturating_sub(count))..end)
    }
}

/// One end of an interval.
#[derive(Clone, Copy, Debug)]
struct End<'a> {
    point: Point<'a>,
    is_included: bool,
}

#[derive(Clone, Copy, Debug)]
enum Point<'a> {
    Score(f64),
    Member(&'a [u8]),
    /// `-`.
    BeforeAll,
    /// `+`.
    AfterAll,
}

impl<'a> End<'a> {
    /// `1.5` or `(1.5`. Redis reads the number with `strtod`, so it also takes an empty text, leading spaces, and overflow.
    fn score(text: &'a [u8]) -> Option<End<'a>> {
        let number = text.strip_prefix(b"(").unwrap_or(text);
        let score = match before_zero(number) {
            [] => 0.0,
            number => core::str::from_utf8(number.trim_ascii_start()).ok()?.parse::<f64>().ok()?,
        };
        (!score.is_nan())
            .then_some(End { point: Point::Score(score), is_included: number.len() == text.len() })
    }

    /// `[member`, `(member`, `-` or `+`.
    fn member(text: &'a [u8]) -> Option<End<'a>> {
        let point = match (text, before_zero(text)) {
            ([b'[' | b'(', member @ ..], _) => Point::Member(member),
            (_, b"-") => Point::BeforeAll,
            (_, b"+") => Point::AfterAll,
            _ => return None,
        };
        Some(End { point, is_included: text.starts_with(b"[") })
    }

    /// The number of members before this end, and with `includes_equal` also at it.
    fn rank_in(&self, tree: &Tree, includes_equal: bool) -> Result<usize, WireError> {
        match self.point {
            Point::Score(score) => tree.seek(&Probe::score(score), includes_equal),
            Point::Member(member) => tree.seek(&Probe::member(member), includes_equal),
            Point::BeforeAll => Ok(0),
            Point::AfterAll => Ok(tree.root().len()),
        }
    }

    /// Whether the item lies on this side of the end.
    #[inline]
    fn admits(&self, item: &Item<'_>, side: Ordering) -> bool {
        let order = match self.point {
            Point::Score(score) => item.score().partial_cmp(&score).unwrap_or(Ordering::Equal),
            Point::Member(member) => item.key.cmp(member),
            Point::BeforeAll => Ordering::Greater,
            Point::AfterAll => Ordering::Less,
        };
        order == side || order.is_eq() && self.is_included
    }
}

/// The text as a C string.
fn before_zero(text: &[u8]) -> &[u8] {
    text.split(|byte| *byte == 0).next().unwrap_or(text)
}
