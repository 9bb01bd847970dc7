//! The union, intersection or difference of sets and sorted sets, computed in portions so that other clients are served
//! in between.
//!
//! The sources are folded into a map of members, the smallest source first: Redis does so, and a sum of scores depends on
//! the order. Then the members are sorted, and turned into a reply or a collection.

use crate::{
    args::answer,
    collection::{Collection, Item, Score, ValueType, member_order, score_order},
    limits::{HELD_SOURCE_BYTES, PORTION_WORK, UNION_BYTES, UNION_MEMBERS},
    reply::{integer, score},
};
use alloc::{
    collections::{BTreeMap, VecDeque},
    format,
    vec::Vec,
};
use clockwise_core::base::small_sort::SmallSort;
use clockwise_wire::{error::WireError, resp::Reply};
use core::{cmp::Ordering, mem::take};
use smallvec::SmallVec;

/// About the memory of one member or one source, without its bytes.
const OVERHEAD_BYTES: usize = 128;
/// The work of making one element of a reply, in the unit of [`PORTION_WORK`].
const ELEMENT_WORK: usize = 8;

/// Which members are in the result.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Operation {
    Union,
    Intersection,
    /// The members of the first source that no other source has.
    Difference,
}

/// `AGGREGATE`: how the scores of a member in several sources are combined.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Aggregate {
    Sum,
    Min,
    Max,
}

impl Aggregate {
    fn of(self, old: f64, new: f64) -> f64 {
        match self {
            Aggregate::Sum => nan_as_zero(old + new),
            Aggregate::Min if new < old => new,
            Aggregate::Max if new > old => new,
            Aggregate::Min | Aggregate::Max => old,
        }
    }
}

/// As in Redis, `inf - inf` and `inf * 0` are 0.
fn nan_as_zero(number: f64) -> f64 {
    if number.is_nan() { 0.0 } else { number }
}

/// What a command wants of the result.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Output {
    Members,
    MembersWithScores,
    /// The number of members of an intersection, but at most this one.
    Count(usize),
    /// A collection to store.
    Collection,
}

/// What is computed.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Formula {
    pub(crate) operation: Operation,
    /// The type of the result: a set or a sorted set.
    pub(crate) kind: ValueType,
    /// The factor for the scores of each source. Empty: all are 1.
    pub(crate) weights: Vec<f64>,
    pub(crate) aggregate: Aggregate,
    pub(crate) output: Output,
}

/// The state after a portion of work.
pub(crate) enum PortionEnd {
    NeedsSource,
    /// The portion is used up.
    Paused,
    Reply(Reply),
    Collection(Collection),
}

/// A copy of a member: a slice would keep its whole source in memory. A short member needs no allocation.
type Member = SmallVec<u8, 16>;

#[derive(Clone, Copy, PartialEq, Debug)]
struct Tally {
    score: f64,
    /// How many sources have the member.
    sources: usize,
}

/// A member of the result, in the order of the result's type.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Ranked {
    member: Member,
    /// `None` in a set.
    score: Option<Score>,
}

impl Ranked {
    fn item(&self) -> Item<'_> {
        self.score.as_ref().map_or(Item::member(&self.member), |score| Item::scored(&self.member, score))
    }
}

impl Ord for Ranked {
    fn cmp(&self, other: &Ranked) -> Ordering {
        match self.score {
            Some(_) => score_order(&self.item(), &other.item()),
            None => member_order(&self.member, &other.member),
        }
    }
}

impl PartialOrd for Ranked {
    fn partial_cmp(&self, other: &Ranked) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// What is left of a portion of work.
struct Portion(usize);

impl Portion {
    fn is_left(&self) -> bool {
        self.0 > 0
    }

    fn spend(&mut self, work: usize) {
        self.0 = self.0.saturating_sub(work);
    }

    /// Pays for a search for `member` in a tree with this many members.
    fn spend_search(&mut self, member: &[u8], members: usize) {
        self.spend((2 + (members + 1).ilog2() as usize) * (1 + member.len() / 256));
    }
}

/// The progress of one [`Formula`].
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Combination {
    /// The sources that wait to be folded, with their weights and their places.
    held: VecDeque<(Collection, f64, (usize, usize))>,
    held_bytes: usize,
    /// The held sources are in their order, and no source is added until all are folded.
    is_folding: bool,
    /// How many members of the first held source are folded.
    position: usize,
    /// How many sources are folded.
    folded: usize,
    tallies: BTreeMap<Member, Tally>,
    /// The members that were ever tallied, and their bytes.
    members: usize,
    member_bytes: usize,
    /// For an intersection: how many members all folded sources have, and how many of these the present source has so far.
    common: usize,
    matched: usize,
    /// Sorted once `tallies` is empty.
    ranked: VecDeque<Ranked>,
    elements: Vec<Reply>,
    pairs: Vec<(Reply, Reply)>,
}

impl Combination {
    /// `source` may be only the part that matters. `place`: the number of members of the whole source, and its index.
    pub(crate) fn add(&mut self, source: Collection, weight: f64, place: (usize, usize)) {
        self.held_bytes += source.stored_bytes() + OVERHEAD_BYTES;
        self.held.push_back((source, weight, place));
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.held_bytes + self.member_bytes + self.members * OVERHEAD_BYTES
    }

    /// Does one portion of work. `has_all`: every source was added.
    pub(crate) fn advance(&mut self, formula: &Formula, has_all: bool) -> Result<PortionEnd, WireError> {
        if !self.is_folding {
            if !has_all && self.held_bytes < HELD_SOURCE_BYTES.get() {
                return Ok(PortionEnd::NeedsSource);
            }
            if formula.operation != Operation::Difference {
                self.held.make_contiguous().small_sort_by_key(|(.., place)| *place);
            }
            self.is_folding = true;
        }
        let mut portion = Portion(PORTION_WORK.get());
        self.fold(formula, &mut portion)?;
        if !self.held.is_empty() {
            return Ok(PortionEnd::Paused);
        }
        if !has_all {
            self.is_folding = false;
            return Ok(PortionEnd::NeedsSource);
        }
        if let Output::Count(most) = formula.output {
            return Ok(PortionEnd::Reply(integer(self.common.min(most))));
        }
        self.rank(formula, &mut portion);
        match formula.output {
            _ if !portion.is_left() => Ok(PortionEnd::Paused),
            Output::Collection => Collection::pack(formula.kind, self.ranked.iter().map(Ranked::item))
                .map(PortionEnd::Collection),
            _ => Ok(self.reply(formula, &mut portion).map_or(PortionEnd::Paused, PortionEnd::Reply)),
        }
    }

    fn fold(&mut self, formula: &Formula, portion: &mut Portion) -> Result<(), WireError> {
        while let Some((source, weight, _)) = self.held.front().cloned() {
            let stays_empty = match formula.operation {
                _ if self.folded == 0 => false,
                Operation::Union => false,
                Operation::Intersection => self.common == 0,
                Operation::Difference => self.tallies.is_empty(),
            };
            for item in source.iter().skip(self.position) {
                if stays_empty {
                    break;
                }
                if !portion.is_left() {
                    return Ok(());
                }
                portion.spend_search(item.key, self.tallies.len());
                self.tally(formula, item.key, item.score() * weight)?;
                self.position += 1;
            }
            self.held.pop_front();
            self.held_bytes -= source.stored_bytes() + OVERHEAD_BYTES;
            (self.folded, self.position) = (self.folded + 1, 0);
            self.common = take(&mut self.matched);
        }
        Ok(())
    }

    fn tally(&mut self, formula: &Formula, member: &[u8], score: f64) -> Result<(), WireError> {
        match formula.operation {
            _ if self.folded == 0 => self.insert(member, score),
            Operation::Difference => _ = self.tallies.remove(member),
            Operation::Intersection => {
                if let Some(tally) = self.tallies.get_mut(member).filter(|tally| tally.sources == self.folded)
                {
                    *tally =
                        Tally { score: formula.aggregate.of(tally.score, score), sources: self.folded + 1 };
                    self.matched += 1;
                }
            }
            Operation::Union => match self.tallies.get_mut(member) {
                Some(tally) => tally.score = formula.aggregate.of(tally.score, nan_as_zero(score)),
                None => {
                    self.insert(member, score);
                    return self.check_union();
                }
            },
        }
        Ok(())
    }

    fn insert(&mut self, member: &[u8], score: f64) {
        self.tallies.insert(Member::from(member), Tally { score: nan_as_zero(score), sources: 1 });
        self.matched += 1;
        self.members += 1;
        self.member_bytes += member.len();
    }

    /// Only a union can grow beyond its largest source.
    fn check_union(&self) -> Result<(), WireError> {
        if self.members <= UNION_MEMBERS && self.member_bytes <= UNION_BYTES {
            return Ok(());
        }
        Err(answer(format!(
            "ERR a union may have at most {UNION_MEMBERS} members and {} MiB",
            UNION_BYTES >> 20
        )))
    }

    /// Moves the members of the result from `tallies` to `ranked`.
    fn rank(&mut self, formula: &Formula, portion: &mut Portion) {
        while portion.is_left()
            && let Some((member, tally)) = self.tallies.pop_first()
        {
            portion.spend_search(&member, self.ranked.len());
            if formula.operation != Operation::Intersection || tally.sources == self.folded {
                // −0 is stored as 0, as by `ZADD`.
                let score =
                    if formula.output == Output::Collection { tally.score + 0.0 } else { tally.score };
                let score = (formula.kind == ValueType::SortedSet).then(|| Score::new(score));
                self.ranked.push_back(Ranked { member, score });
            }
            // The portions have paid for it. Outside a change, a large result is made on a worker thread.
            if self.tallies.is_empty() {
                self.ranked.make_contiguous().sort_unstable();
            }
        }
    }

    /// Moves the members from `ranked` into the reply. `None`: some are left.
    fn reply(&mut self, formula: &Formula, portion: &mut Portion) -> Option<Reply> {
        while portion.is_left()
            && let Some(ranked) = self.ranked.pop_front()
        {
            let number = ranked.item().score();
            let member = Reply::Bulk(ranked.member.into_vec().into());
            if formula.output == Output::MembersWithScores {
                portion.spend(4 * ELEMENT_WORK);
                self.pairs.push((member, score(number)));
            } else {
                portion.spend(ELEMENT_WORK);
                self.elements.push(member);
            }
        }
        self.ranked.is_empty().then(|| match (formula.output, formula.kind) {
            (Output::MembersWithScores, _) => Reply::Pairs(take(&mut self.pairs)),
            (_, ValueType::Set) => Reply::Set(take(&mut self.elements)),
            _ => Reply::Array(take(&mut self.elements)),
        })
    }
}
