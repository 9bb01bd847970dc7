//! Random items of a collection: `HRANDFIELD`, `SRANDMEMBER` and `ZRANDMEMBER`.

use super::replies::ReplyBudget;
use crate::{
    Draft,
    args::{is, negatable_at, syntax},
    collection::{Entries, Item, Tree, ValueType},
    reply::empty_array,
    slot_draft::{ChangeScope, Fault},
};
use alloc::{collections::BTreeMap, vec::Vec};
use clockwise_wire::{
    error::WireError,
    resp::{Args, Reply},
};

/// A random number below `bound`; 0 if `bound` is 0.
pub(crate) fn random_below(bound: usize, draft: &Draft) -> usize {
    scaled(draft.random(), bound)
}

fn scaled(random: u64, bound: usize) -> usize {
    ((u128::from(random) * bound as u128) >> u64::BITS) as usize
}

/// Picks from pages for a read. A change runs again when its pages are loaded, and must not pick others then.
fn read_picks<'a>(
    tree: &'a Tree,
    count: usize,
    repeats: bool,
    draft: &Draft,
) -> Result<Vec<Item<'a>>, WireError> {
    let unseeded = draft.place().map(|(slot, _)| slot).filter(|slot| slot.scope != ChangeScope::Read);
    let random = || if unseeded.is_some() { draft.random() } else { draft.random_with(0) };
    let picked = match repeats {
        true => tree.pick(&Vec::from_iter((0..count).map(|_| scaled(random(), tree.root().len())))),
        false => pick_distinct(tree, count, random),
    };
    // Only the time makes these picks differ from the last ones. A large change waits for the disk instead of running again.
    if let Some(slot) = unseeded.filter(|slot| slot.fault() == Some(Fault::Unavailable)) {
        slot.ask_for_time().map_err(|fault| slot.fail(fault))?;
    }
    picked
}

/// The same for a pop. It changes the tree, so the tree can be the seed.
pub(crate) fn popped_picks<'a>(tree: &'a Tree, count: usize) -> Result<Vec<Item<'a>>, WireError> {
    let numbers = Draft::default().with_seed(tree.state_hash());
    pick_distinct(tree, count, || numbers.random())
}

/// Answers `COMMAND key [count [WORD]]`. `pair_word` is the option that asks for pairs, and `second` gives the second
/// element of a pair. A negative count allows repetitions.
pub(crate) fn random_items(
    args: &Args,
    draft: &Draft,
    kind: ValueType,
    pair_word: Option<&str>,
    second: impl Fn(&Entries, Item<'_>) -> Reply,
) -> Result<Reply, WireError> {
    let count = parse_count(args, pair_word)?;
    let mut collection = draft.entries(kind)?;
    let Some(count) = count else {
        let item = match &collection {
            Entries::Inline(items) => items.iter().nth(random_below(items.len(), draft)),
            Entries::Paged(tree) => read_picks(tree, 1, true, draft)?.pop(),
        };
        return Ok(item.map_or(Reply::Null, |item| collection.bulk(item.key)));
    };
    if collection.is_empty() {
        return Ok(empty_array());
    }
    if matches!(collection, Entries::Paged(_)) && count >= collection.len() as i64 {
        drop(collection);
        collection = Entries::Inline(draft.whole(kind)?);
    }
    let has_pairs = args.len() == 4;
    let items = pick(&collection, count, has_pairs, draft)?.into_iter();
    Ok(match has_pairs {
        true => {
            Reply::Pairs(items.map(|item| (collection.bulk(item.key), second(&collection, item))).collect())
        }
        false => Reply::Array(items.map(|item| collection.bulk(item.key)).collect()),
    })
}

fn parse_count(args: &Args, pair_word: Option<&str>) -> Result<Option<i64>, WireError> {
    let count = match (args.len(), pair_word) {
        (2, _) => return Ok(None),
        (4.., None) => return Err(syntax()),
        _ => negatable_at(args, 2)?,
    };
    match args.get(3).zip(pair_word) {
        Some((option, word)) if args.len() > 4 || !is(option, word) => Err(syntax()),
        Some(_) if count.abs() > i64::MAX / 2 => Err(WireError::answer("ERR value is out of range")),
        _ => Ok(Some(count)),
    }
}

/// Picks from a collection that is not empty.
fn pick<'a>(
    collection: &'a Entries,
    count: i64,
    has_pairs: bool,
    draft: &Draft,
) -> Result<Vec<Item<'a>>, WireError> {
    let wanted = usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX);
    if count >= 0 {
        let mut items = match collection {
            Entries::Inline(items) => items.to_vec(),
            Entries::Paged(tree) => return read_picks(tree, wanted, false, draft),
        };
        // The first steps of a Fisher-Yates shuffle. A whole collection keeps its order, as in Redis.
        if wanted < items.len() {
            for next in 0..wanted {
                let other = next + random_below(items.len() - next, draft);
                items.swap(next, other);
            }
            items.truncate(wanted);
        }
        return Ok(items);
    }
    ReplyBudget::check_count(wanted.saturating_mul(1 + usize::from(has_pairs)))?;
    let mut budget = ReplyBudget::default();
    let counted = |item: Item<'a>| {
        budget.add(item.key.len())?;
        if has_pairs {
            budget.add(item.value.len())?;
        }
        Ok(item)
    };
    let ranks = |len| (0..wanted).map(move |_| random_below(len, draft));
    match collection {
        Entries::Inline(items) => {
            let items = items.to_vec();
            ranks(items.len()).map(|rank| items[rank]).map(counted).collect()
        }
        Entries::Paged(tree) => read_picks(tree, wanted, true, draft)?.into_iter().map(counted).collect(),
    }
}

/// Picks fewer items than there are, none of them twice.
fn pick_distinct<'a>(
    tree: &'a Tree,
    count: usize,
    random: impl Fn() -> u64,
) -> Result<Vec<Item<'a>>, WireError> {
    tree.limit_named(count)?;
    // A Fisher-Yates shuffle of the ranks that keeps only those that have moved.
    let mut moved = BTreeMap::new();
    let swap = |next: usize| {
        let other = next + scaled(random(), tree.root().len() - next);
        let displaced = moved.get(&next).copied().unwrap_or(next);
        moved.insert(other, displaced).unwrap_or(other)
    };
    tree.pick(&(0..count).map(swap).collect::<Vec<_>>())
}
