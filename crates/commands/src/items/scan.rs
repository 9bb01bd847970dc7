//! `HSCAN`, `SSCAN` and `ZSCAN`. One call answers all items of a short collection, as Redis does.

use crate::{
    Draft,
    args::{Params, is, loose_u64, syntax},
    collection::{Entries, Item, ValueType},
    reply::bulk,
};
use alloc::{string::ToString, vec, vec::Vec};
use clockwise_wire::{
    error::WireError,
    glob::Pattern,
    resp::{Args, Reply},
};

/// How many items a call visits in pages without `COUNT`.
const DEFAULT_COUNT: usize = 10;

/// Answers a scan. `second` gives the element that follows the key of an item, if the type has one.
pub(crate) fn scan(
    args: &Args,
    draft: &Draft,
    kind: ValueType,
    second: impl Fn(&Entries, Item<'_>) -> Option<Reply>,
) -> Result<Reply, WireError> {
    let cursor = args.get(2).and_then(loose_u64).ok_or(WireError::answer("ERR invalid cursor"))?;
    let collection = draft.entries(kind)?;
    let (mut elements, mut next) = (Vec::new(), 0);
    // Redis reads the options only if the key exists.
    if !collection.is_empty() {
        let (pattern, count, omits_values) = parse_options(args, kind)?;
        let matches = |item: &Item<'_>| {
            let (matches, steps) =
                pattern.as_ref().map_or((true, 0), |pattern| pattern.matches_with_steps(item.key));
            // Four steps take about as long as passing one item.
            draft.count_scanned(steps / 4);
            matches
        };
        let mut answer = |item: Item<'_>| {
            elements.push(collection.bulk(item.key));
            if !omits_values {
                elements.extend(second(&collection, item));
            }
        };
        match &collection {
            Entries::Inline(items) => items.iter().filter(matches).for_each(&mut answer),
            Entries::Paged(tree) if cursor == 0 && tree.root().is_short() => {
                tree.items(0..collection.len())?.filter(matches).for_each(&mut answer)
            }
            Entries::Paged(tree) => {
                let items;
                (items, next) = tree.scan(cursor, count)?;
                items.into_iter().filter(matches).for_each(&mut answer);
            }
        }
    }
    let next = if next == 0 { bulk("0") } else { Reply::Bulk(next.to_string().into()) };
    Ok(Reply::Array(vec![next, Reply::Array(elements)]))
}

/// Returns the last `MATCH`, the last `COUNT`, and whether there is a `NOVALUES`.
fn parse_options(args: &Args, kind: ValueType) -> Result<(Option<Pattern>, usize, bool), WireError> {
    let mut omits_values = false;
    let (mut params, mut pattern, mut count) = (Params::from(args, 3), None, DEFAULT_COUNT);
    while let Some(word) = params.next() {
        if is(word, "match") {
            pattern = Some(params.pattern()?);
        } else if is(word, "count") {
            count = params.count()? as usize;
        } else if is(word, "novalues") && kind == ValueType::Hash {
            omits_values = true;
        } else {
            return Err(syntax());
        }
    }
    Ok((pattern.map(Pattern::new), count, omits_values))
}
