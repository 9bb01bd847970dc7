//! Finds the members within an area. Of a set in pages it reads only the ranges of scores around the area.

use super::{
    grid::Position,
    query::{GeoQuery, SearchForm},
};
use crate::{
    Draft,
    collection::{Collection, Entries, Item, Score, ValueType, score_order},
    sorted_sets::span::ranks_of_scores,
};
use alloc::{format, vec, vec::Vec};
use bytes::Bytes;
use clockwise_core::{Knob, knob};
use clockwise_wire::{
    error::WireError,
    resp::{Args, Reply},
};

/// With `ANY`, a search first reads this many members from pages, and then as many again as it has read.
const FIRST_CANDIDATES: Knob = knob!(FIRST_CANDIDATES, 128, 1..=4);
/// Computing a distance takes about as long as passing this many items.
const DISTANCE_WORK: usize = 32;

struct Nearby {
    member: Bytes,
    score: f64,
    distance_m: f64,
}

fn find(
    form: SearchForm,
    stores: bool,
    args: &Args,
    draft: &Draft,
) -> Result<(GeoQuery, Vec<Nearby>), WireError> {
    let set = draft.entries(ValueType::SortedSet)?;
    let query = GeoQuery::parse(form, stores, args, &set)?;
    let enough = match query.count {
        Some(count) if query.takes_any => count,
        _ => usize::MAX,
    };
    // All searches run before one fails, so that their pages are loaded together.
    let ranges: Vec<_> =
        query.area.scores().into_iter().map(|scores| ranks_of_scores(&set, scores)).collect();
    let ranges = ranges.into_iter().collect::<Result<Vec<_>, _>>()?;
    if !query.takes_any {
        set.check_found(ranges.iter().map(ExactSizeIterator::len).sum())?;
    }
    let is_gradual = query.takes_any && matches!(set, Entries::Paged(_));
    let (mut places, mut candidates) = (Vec::new(), 0);
    for mut ranks in ranges {
        while !ranks.is_empty() && places.len() < enough {
            let len = if is_gradual {
                ranks.len().min(FIRST_CANDIDATES.get().max(candidates))
            } else {
                ranks.len()
            };
            candidates += len;
            set.check_found(candidates)?;
            draft.count_scanned(len * DISTANCE_WORK);
            let slice = set.slice(ranks.start..ranks.start + len)?;
            let inside = slice.iter().filter_map(|item| {
                let distance_m = query.area.distance_m(Position::of_score(item.score()))?;
                Some(Nearby { member: Bytes::copy_from_slice(item.key), score: item.score(), distance_m })
            });
            places.extend(inside.take(enough - places.len()));
            ranks.start += len;
        }
    }
    // `COUNT` alone asks for the nearest.
    let default_order = if query.count.is_some() && !query.takes_any { Some(false) } else { None };
    match query.is_descending.or(default_order) {
        Some(false) => places.sort_by(|a, b| a.distance_m.total_cmp(&b.distance_m)),
        Some(true) => places.sort_by(|a, b| b.distance_m.total_cmp(&a.distance_m)),
        None => {}
    }
    places.truncate(query.count.unwrap_or(usize::MAX));
    Ok((query, places))
}

/// The reply to a search that stores nothing.
pub(super) fn answered(form: SearchForm, args: &Args, draft: &Draft) -> Result<Reply, WireError> {
    let (query, places) = find(form, false, args, draft)?;
    let reply = |Nearby { member, score, distance_m }| {
        if !query.has_details() {
            return Reply::Bulk(member);
        }
        let mut parts = vec![Reply::Bulk(member)];
        if query.with_distance {
            parts.push(distance_reply(distance_m / query.unit_m));
        }
        if query.with_score {
            parts.push(Reply::Integer(score as i64));
        }
        if query.with_position {
            parts.push(position_reply(Position::of_score(score)));
        }
        Reply::Array(parts)
    };
    Ok(Reply::Array(places.into_iter().map(reply).collect()))
}

/// The sorted set that a search stores.
pub(super) fn stored(form: SearchForm, args: &Args, source: &Draft) -> Result<Collection, WireError> {
    let (query, places) = find(form, true, args, source)?;
    let score =
        |place: &Nearby| if query.stores_distance { place.distance_m / query.unit_m } else { place.score };
    let scores: Vec<Score> = places.iter().map(score).map(Score::new).collect();
    let mut items: Vec<_> =
        places.iter().zip(&scores).map(|(place, score)| Item::scored(&place.member, score)).collect();
    items.sort_unstable_by(score_order);
    Collection::pack(ValueType::SortedSet, items)
}

/// A string, also in RESP3.
pub(super) fn distance_reply(distance: f64) -> Reply {
    Reply::Bulk(format!("{:.4}", (distance * 1e4).round_ties_even() / 1e4).into())
}

pub(super) fn position_reply(position: Position) -> Reply {
    let number = |degrees: f64| {
        let text = format!("{degrees:.17}");
        Reply::Double(Bytes::copy_from_slice(text.trim_end_matches('0').trim_end_matches('.').as_bytes()))
    };
    Reply::Array(vec![number(position.longitude), number(position.latitude)])
}
