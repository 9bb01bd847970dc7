//! `HSCAN`, `SSCAN` and `ZSCAN`. A collection is read whole, so one call answers all items, as Redis does for small ones.

use crate::{
    Draft,
    args::{LimitedArgs, Params, is, loose_u64, syntax},
    collection::{Collection, Item, ValueType},
    reply::bulk,
};
use alloc::{vec, vec::Vec};
use clockwise_wire::{
    error::WireError,
    glob::Pattern,
    resp::{Args, Reply},
};

/// Answers a scan. `second` gives the element that follows the key of an item, if the type has one.
pub(crate) fn scan(
    args: &Args,
    draft: &Draft,
    kind: ValueType,
    second: impl Fn(&Collection, Item<'_>) -> Option<Reply>,
) -> Result<Reply, WireError> {
    args.get(2).and_then(loose_u64).ok_or(WireError::answer("ERR invalid cursor"))?;
    let collection = draft.whole(kind)?;
    let mut elements = Vec::new();
    // Redis reads the options only if the key exists.
    if !collection.is_empty() {
        let pattern = parse_options(args)?;
        let matches = |item: &Item<'_>| {
            let (matches, steps) =
                pattern.as_ref().map_or((true, 0), |pattern| pattern.matches_with_steps(item.key));
            // Four steps take about as long as passing one item.
            draft.count_scanned(steps / 4);
            matches
        };
        for item in collection.iter().filter(matches) {
            elements.push(collection.bulk(item.key));
            elements.extend(second(&collection, item));
        }
    }
    Ok(Reply::Array(vec![bulk("0"), Reply::Array(elements)]))
}

/// Checks `MATCH` and `COUNT`, and returns the last pattern.
fn parse_options(args: &Args) -> Result<Option<Pattern>, WireError> {
    let (mut params, mut pattern) = (Params::from(args, 3), None);
    while let Some(word) = params.next() {
        if is(word, "match") {
            pattern = Some(args.pattern(params.position())?);
            params.next();
        } else if !is(word, "count") || params.integer()? < 1 {
            return Err(syntax());
        }
    }
    Ok(pattern.map(Pattern::new))
}
