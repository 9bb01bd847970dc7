//! Random items of a collection: `HRANDFIELD`, `SRANDMEMBER` and `ZRANDMEMBER`.

use super::replies::ReplyBudget;
use crate::{
    Draft,
    args::{is, negatable_at, syntax},
    collection::{Collection, Item, ValueType},
    reply::empty_array,
};
use alloc::vec::Vec;
use clockwise_wire::{
    error::WireError,
    resp::{Args, Reply},
};

/// A random number below `bound`; 0 if `bound` is 0.
pub(crate) fn random_below(bound: usize, draft: &Draft) -> usize {
    ((u128::from(draft.random()) * bound as u128) >> u64::BITS) as usize
}

/// Answers `COMMAND key [count [WORD]]`. `pair_word` is the option that asks for pairs, and `second` gives the second
/// element of a pair. A negative count allows repetitions.
pub(crate) fn random_items(
    args: &Args,
    draft: &Draft,
    kind: ValueType,
    pair_word: Option<&str>,
    second: impl Fn(&Collection, Item<'_>) -> Reply,
) -> Result<Reply, WireError> {
    let count = parse_count(args, pair_word)?;
    let collection = draft.whole(kind)?;
    let Some(count) = count else {
        let item = collection.iter().nth(random_below(collection.len(), draft));
        return Ok(item.map_or(Reply::Null, |item| collection.bulk(item.key)));
    };
    if collection.is_empty() {
        return Ok(empty_array());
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
    collection: &'a Collection,
    count: i64,
    has_pairs: bool,
    draft: &Draft,
) -> Result<Vec<Item<'a>>, WireError> {
    let mut items: Vec<Item<'a>> = collection.iter().collect();
    let wanted = usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX);
    if count >= 0 {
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
    ReplyBudget::check_count(wanted)?;
    let mut budget = ReplyBudget::default();
    let pick_one = |_| {
        let item = items[random_below(items.len(), draft)];
        budget.add(item.key.len())?;
        if has_pairs {
            budget.add(item.value.len())?;
        }
        Ok(item)
    };
    (0..wanted).map(pick_one).collect()
}
