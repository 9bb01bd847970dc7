//! Geo commands. They work on sorted sets whose scores are positions.

mod area;
mod grid;
mod query;
mod search;

#[cfg(test)]
mod tests;

use crate::{
    Command, Derivation, Draft, Flag, Steps,
    args::{LimitedArgs, is, syntax},
    collection::ValueType,
    command::{ReadFn, row::*},
    compound::derivation::{Recipe, SelectFn, Selection},
    sorted_sets::add::zadd,
};
use alloc::{boxed::Box, string::ToString, vec::Vec};
use bytes::Bytes;
use clockwise_wire::{
    error::WireError,
    resp::{Args, Reply},
};
use grid::Position;
use query::{SearchForm, position_at, unit_at};
use search::{answered, distance_reply, position_reply, stored};

const ADD_OPTIONS: &[&str] = &["nx", "xx", "ch"];
const LOOKUP: &str = "O(log N) for each member that is named, with N members in the sorted set";
const SEARCH: &str = "O(log N + M log M), with N members in the sorted set and M near the area";

const fn reads(name: &'static str, complexity: &'static str) -> CommandSpec {
    readonly(name, Group::Geo, &[], Metric::GeoRead).complexity(complexity)
}

const fn stores(name: &'static str, flags: &[Flag]) -> CommandSpec {
    write(name, Group::Geo, flags, Metric::GeoWrite).complexity(SEARCH).key_flags(&[Ro, Access])
}

const fn may_store(name: &'static str) -> CommandSpec {
    stores(name, &[DenyOom, MovableKeys])
        .trailing_key(destination_index)
        .store_options(&["STORE", "STOREDIST"])
        .flags_by_key(|_, index| if index == 1 { &[Ro, Access] } else { &[Ow, Update] })
}

/// The syntax of a search with the options that all have.
macro_rules! search_syntax {
    ($area:literal, $more:literal) => {
        concat!($area, " [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] [ASC|DESC]", $more)
    };
}

pub(crate) static GEOADD: CommandSpec = write("geoadd", Group::Geo, &[DenyOom], Metric::GeoWrite)
    .small_reply()
    .args(-5, "key [NX|XX] [CH] longitude latitude member [longitude latitude member ...]")
    .docs("3.2.0", "Adds members or changes their positions; answers how many are new")
    .complexity(LOOKUP)
    .key_flags(&[Rw, Update])
    .modify(add)
    .event(KeyEvent::OnChange("zadd"));

fn add(args: &Args, draft: &mut Draft) -> Result<Reply, WireError> {
    let options = || args.iter().skip(2).take_while(|word| ADD_OPTIONS.iter().any(|option| is(word, option)));
    let (first, has) = (2 + options().count(), |option| options().any(|word| is(word, option)));
    if !(args.len() - first).is_multiple_of(3) || has("nx") && has("xx") {
        return Err(syntax());
    }
    let scores = (first..args.len()).step_by(3).map(|at| Ok(position_at(args, at)?.score().to_string()));
    let scores = scores.collect::<Result<Vec<_>, WireError>>()?;
    let pairs = scores.iter().zip(args.iter().skip(first + 2).step_by(3));
    let words = args.iter().take(first).chain(pairs.flat_map(|(score, member)| [score.as_bytes(), member]));
    zadd(&Args::from_slices(&words.collect::<Vec<_>>()), draft)
}

/// The positions of up to `most` members that follow the key.
fn positions(args: &Args, most: usize, draft: &Draft) -> Result<Vec<Option<Position>>, WireError> {
    let set = draft.entries(ValueType::SortedSet)?;
    let items = set.get_all(args.iter().skip(2).take(most))?;
    Ok(items.into_iter().map(|item| Some(Position::of_score(item?.score()))).collect())
}

pub(crate) static GEOPOS: CommandSpec = reads("geopos", LOOKUP)
    .split(Division::Lookup)
    .args(-2, "key [member [member ...]]")
    .docs("3.2.0", "Answers the longitude and the latitude of members")
    .read(|args, draft| {
        let found = positions(args, args.len(), draft)?.into_iter();
        Ok(Reply::Array(found.map(|position| position.map_or(Reply::NullArray, position_reply)).collect()))
    });

pub(crate) static GEOHASH: CommandSpec = reads("geohash", LOOKUP)
    .split(Division::Lookup)
    .args(-2, "key [member [member ...]]")
    .docs("3.2.0", "Answers the positions of members as geohashes")
    .read(|args, draft| {
        let reply = |position: Position| Reply::Bulk(Bytes::copy_from_slice(&position.geohash()));
        let found = positions(args, args.len(), draft)?.into_iter();
        Ok(Reply::Array(found.map(|position| position.map_or(Reply::Null, reply)).collect()))
    });

pub(crate) static GEODIST: CommandSpec = reads("geodist", LOOKUP)
    .args(-4, "key member1 member2 [M|KM|FT|MI]")
    .docs("3.2.0", "Answers the distance between two members")
    .read(|args, draft| {
        let unit_m = match args.len() {
            4 => 1.0,
            5 => unit_at(args, 4)?,
            _ => return Err(syntax()),
        };
        let [Some(from), Some(to)] = positions(args, 2, draft)?[..] else { return Ok(Reply::Null) };
        Ok(distance_reply(from.distance_m(to) / unit_m))
    });

const AROUND_POSITION: ReadFn = |args, draft| answered(SearchForm::AroundPosition, args, draft);
const AROUND_MEMBER: ReadFn = |args, draft| answered(SearchForm::AroundMember, args, draft);

pub(crate) static GEORADIUS: CommandSpec = may_store("georadius")
    .args(-6, search_syntax!("key longitude latitude radius M|KM|FT|MI", " [STORE key|STOREDIST key]"))
    .docs("3.2.0", "Answers or stores the members within a distance of a position")
    .parse(|args| match destination_index(args, 0) {
        Some(to) => store(args, 1, to, |args, source| stored(SearchForm::AroundPosition, args, source)),
        None => Command::read(args, 1, AROUND_POSITION),
    })
    .event(KeyEvent::Store("georadiusstore"));

pub(crate) static GEORADIUS_RO: CommandSpec = reads("georadius_ro", SEARCH)
    .args(-6, search_syntax!("key longitude latitude radius M|KM|FT|MI", ""))
    .docs("3.2.10", "Answers the members within a distance of a position")
    .parse(|args| Command::read(args, 1, AROUND_POSITION));

pub(crate) static GEORADIUSBYMEMBER: CommandSpec = may_store("georadiusbymember")
    .args(-5, search_syntax!("key member radius M|KM|FT|MI", " [STORE key|STOREDIST key]"))
    .docs("3.2.0", "Answers or stores the members within a distance of a member")
    .parse(|args| match destination_index(args, 0) {
        Some(to) => store(args, 1, to, |args, source| stored(SearchForm::AroundMember, args, source)),
        None => Command::read(args, 1, AROUND_MEMBER),
    })
    .event(KeyEvent::Store("georadiusstore"));

pub(crate) static GEORADIUSBYMEMBER_RO: CommandSpec = reads("georadiusbymember_ro", SEARCH)
    .args(-5, search_syntax!("key member radius M|KM|FT|MI", ""))
    .docs("3.2.10", "Answers the members within a distance of a member")
    .parse(|args| Command::read(args, 1, AROUND_MEMBER));

pub(crate) static GEOSEARCH: CommandSpec = reads("geosearch", SEARCH)
    .args(
        -7,
        search_syntax!(
            "key [FROMMEMBER member|FROMLONLAT longitude latitude] [BYRADIUS radius unit|BYBOX width height unit]",
            ""
        ),
    )
    .docs("6.2.0", "Answers the members within a circle or a box")
    .parse(|args| Command::read(args, 1, |args, draft| answered(SearchForm::Options, args, draft)));

pub(crate) static GEOSEARCHSTORE: CommandSpec = stores("geosearchstore", &[DenyOom])
    .args(
        -8,
        "destination source [FROMMEMBER member|FROMLONLAT longitude latitude] [BYRADIUS radius unit|BYBOX width \
         height unit] [COUNT count [ANY]] [ASC|DESC] [STOREDIST]",
    )
    .docs("6.2.0", "Stores the members within a circle or a box, and answers their number")
    .key_range(1, 2, 1)
    .destination(&[Ow, Update])
    .parse(|args| store(args, 2, 1, |args, source| stored(SearchForm::Options, args, source))).event(KeyEvent::Store("geosearchstore"));

/// The key of the last `STORE` or `STOREDIST` in the command that begins with argument `at`. Rights and the write both follow this.
fn destination_index(args: &Args, at: usize) -> Option<usize> {
    let (mut indices, mut last) = (at + 5..args.len(), None);
    while let Some(word) = indices.next().and_then(|index| args.get(index)) {
        if is(word, "store") || is(word, "storedist") {
            last = indices.next().or(last);
        }
    }
    last
}

fn store(args: &Args, from: usize, to: usize, function: SelectFn) -> Result<Command, WireError> {
    let recipe = Recipe::Select(Selection { function, args: args.clone() });
    let derivation = Derivation::new(args.clone(), [args.key(from)?].into(), Some(args.key(to)?), recipe);
    Ok(Command::Steps(Steps::Derive(Box::new(derivation))))
}
