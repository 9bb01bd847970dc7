//! Commands that read several sets or sorted sets, or store their result under another key: `SINTER`, `ZUNIONSTORE`,
//! `ZRANGESTORE` and their relatives. This module has their rows and parsers; `compound::derivation` has their steps.

#[cfg(test)]
mod tests;

use crate::{
    Command, Draft, Flag, Keys, Steps,
    args::{LimitedArgs, Params, answer, integer_at, is, syntax},
    collection::{Score, ValueType},
    command::row::*,
    compound::{
        algebra::{Aggregate, Formula, Operation, Output},
        derivation::{Derivation, Recipe, Selection},
    },
    sorted_sets::ranges::stored_range,
};
use alloc::{boxed::Box, format, vec::Vec};
use clockwise_wire::{decimal, error::WireError, resp::Args};
use core::ops::Range;

const COMPLEXITY: &str = "O(N log N) for N members in all sources";

/// A row whose sources are all arguments.
const fn reads(name: &'static str, group: Group) -> CommandSpec {
    let metric = if matches!(group, Group::Set) { Metric::SetRead } else { Metric::SortedSetRead };
    readonly(name, group, &[], metric).key_range(1, -1, 1).complexity(COMPLEXITY)
}

/// A row that begins with the number of its sources.
const fn reads_counted(name: &'static str, group: Group) -> CommandSpec {
    reads(name, group).key_range(0, 0, 0).counted_keys(1).add_flags(&[MovableKeys])
}

/// A row that begins with its destination.
const fn stores(name: &'static str, group: Group, flags: &[Flag]) -> CommandSpec {
    let metric = if matches!(group, Group::Set) { Metric::SetWrite } else { Metric::SortedSetWrite };
    let spec = write(name, group, flags, metric).add_flags(&[DenyOom]).complexity(COMPLEXITY);
    spec.key_flags(&[Ro, Access]).destination(&[Ow, Update])
}

pub(crate) static SUNION: CommandSpec = reads("sunion", Group::Set)
    .args(-2, "key [key ...]")
    .docs("1.0.0", "Answers the members that are in any of the sets")
    .tips(&[Unordered])
    .parse(|args| of_sets(Operation::Union, Output::Members, args));

pub(crate) static SINTER: CommandSpec = reads("sinter", Group::Set)
    .args(-2, "key [key ...]")
    .docs("1.0.0", "Answers the members that are in all of the sets")
    .tips(&[Unordered])
    .parse(|args| of_sets(Operation::Intersection, Output::Members, args));

pub(crate) static SDIFF: CommandSpec = reads("sdiff", Group::Set)
    .args(-2, "key [key ...]")
    .docs("1.0.0", "Answers the members of the first set that are in no other")
    .tips(&[Unordered])
    .parse(|args| of_sets(Operation::Difference, Output::Members, args));

pub(crate) static SUNIONSTORE: CommandSpec = stores("sunionstore", Group::Set, &[])
    .args(-3, "destination key [key ...]")
    .docs("1.0.0", "Stores the members that are in any of the sets, and answers their number")
    .key_range(1, -1, 1)
    .parse(|args| of_sets(Operation::Union, Output::Collection, args))
    .event(KeyEvent::Store("sunionstore"));

pub(crate) static SINTERSTORE: CommandSpec = stores("sinterstore", Group::Set, &[])
    .args(-3, "destination key [key ...]")
    .docs("1.0.0", "Stores the members that are in all of the sets, and answers their number")
    .key_range(1, -1, 1)
    .destination(&[Rw, Update])
    .parse(|args| of_sets(Operation::Intersection, Output::Collection, args))
    .event(KeyEvent::Store("sinterstore"));

pub(crate) static SDIFFSTORE: CommandSpec = stores("sdiffstore", Group::Set, &[])
    .args(-3, "destination key [key ...]")
    .docs("1.0.0", "Stores the members of the first set that are in no other, and answers their number")
    .key_range(1, -1, 1)
    .parse(|args| of_sets(Operation::Difference, Output::Collection, args))
    .event(KeyEvent::Store("sdiffstore"));

pub(crate) static SINTERCARD: CommandSpec = reads_counted("sintercard", Group::Set)
    .args(-3, "numkeys key [key ...] [LIMIT limit]")
    .docs("7.0.0", "Answers the number of members that are in all of the sets")
    .parse(parse_sintercard);

pub(crate) static ZUNION: CommandSpec = reads_counted("zunion", Group::SortedSet)
    .args(-3, "numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE SUM|MIN|MAX] [WITHSCORES]")
    .docs("6.2.0", "Answers the members that are in any of the sorted sets")
    .parse(|args| of_sorted_sets(Operation::Union, Output::Members, args));

pub(crate) static ZINTER: CommandSpec = reads_counted("zinter", Group::SortedSet)
    .args(-3, "numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE SUM|MIN|MAX] [WITHSCORES]")
    .docs("6.2.0", "Answers the members that are in all of the sorted sets")
    .parse(|args| of_sorted_sets(Operation::Intersection, Output::Members, args));

pub(crate) static ZDIFF: CommandSpec = reads_counted("zdiff", Group::SortedSet)
    .args(-3, "numkeys key [key ...] [WITHSCORES]")
    .docs("6.2.0", "Answers the members of the first sorted set that are in no other")
    .parse(|args| of_sorted_sets(Operation::Difference, Output::Members, args));

pub(crate) static ZINTERCARD: CommandSpec = reads_counted("zintercard", Group::SortedSet)
    .args(-3, "numkeys key [key ...] [LIMIT limit]")
    .docs("7.0.0", "Answers the number of members that are in all of the sorted sets")
    .parse(|args| of_sorted_sets(Operation::Intersection, Output::Count(usize::MAX), args));

pub(crate) static ZUNIONSTORE: CommandSpec = stores("zunionstore", Group::SortedSet, &[MovableKeys])
    .args(-4, "destination numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE SUM|MIN|MAX]")
    .docs("2.0.0", "Stores the members that are in any of the sorted sets, and answers their number")
    .counted_keys(2)
    .parse(|args| of_sorted_sets(Operation::Union, Output::Collection, args))
    .event(KeyEvent::Store("zunionstore"));

pub(crate) static ZINTERSTORE: CommandSpec = stores("zinterstore", Group::SortedSet, &[MovableKeys])
    .args(-4, "destination numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE SUM|MIN|MAX]")
    .docs("2.0.0", "Stores the members that are in all of the sorted sets, and answers their number")
    .counted_keys(2)
    .parse(|args| of_sorted_sets(Operation::Intersection, Output::Collection, args))
    .event(KeyEvent::Store("zinterstore"));

pub(crate) static ZDIFFSTORE: CommandSpec = stores("zdiffstore", Group::SortedSet, &[MovableKeys])
    .args(-4, "destination numkeys key [key ...]")
    .docs(
        "6.2.0",
        "Stores the members of the first sorted set that are in no other, and answers their number",
    )
    .counted_keys(2)
    .parse(|args| of_sorted_sets(Operation::Difference, Output::Collection, args))
    .event(KeyEvent::Store("zdiffstore"));

pub(crate) static ZRANGESTORE: CommandSpec = stores("zrangestore", Group::SortedSet, &[])
    .args(-5, "destination key min max [BYSCORE|BYLEX] [REV] [LIMIT offset count]")
    .docs("6.2.0", "Stores the members between two ranks, scores or members, and answers their number")
    .complexity("O(N) for N members in the source")
    .key_range(1, 2, 1)
    .parse(|args| {
        stored_range(args, &Draft::default())?;
        let selection = Selection { function: stored_range, args: args.clone() };
        derive(args, 2..3, true, Recipe::Select(selection))
    })
    .event(KeyEvent::Store("zrangestore"));

/// The command with the sources at these indices. The destination is the first argument.
fn derive(args: &Args, sources: Range<usize>, stores: bool, recipe: Recipe) -> Result<Command, WireError> {
    let sources = sources.map(|index| args.key(index)).collect::<Result<Keys, _>>()?;
    let destination = stores.then(|| args.key(1)).transpose()?;
    Ok(Command::Steps(Steps::Derive(Box::new(Derivation::new(args.clone(), sources, destination, recipe)))))
}

fn formula(operation: Operation, kind: ValueType, output: Output) -> Formula {
    Formula { operation, kind, weights: Vec::new(), aggregate: Aggregate::Sum, output }
}

fn of_sets(operation: Operation, output: Output, args: &Args) -> Result<Command, WireError> {
    let stores = output == Output::Collection;
    let recipe = Recipe::Combine(formula(operation, ValueType::Set, output));
    derive(args, 1 + usize::from(stores)..args.len(), stores, recipe)
}

fn parse_sintercard(args: &Args) -> Result<Command, WireError> {
    let count = integer_at(args, 1).ok().filter(|count| *count > 0);
    let count = count.ok_or(WireError::answer("ERR numkeys should be greater than 0"))?;
    let sources = counted(args, 1, count)
        .ok_or(WireError::answer("ERR Number of keys can't be greater than number of args"))?;
    let plain = formula(Operation::Intersection, ValueType::Set, Output::Count(usize::MAX));
    let formula = parse_options(plain, args, &sources)?;
    derive(args, sources, false, Recipe::Combine(formula))
}

fn of_sorted_sets(operation: Operation, output: Output, args: &Args) -> Result<Command, WireError> {
    let stores = output == Output::Collection;
    let at = 1 + usize::from(stores);
    let count = integer_at(args, at)?;
    if count < 1 {
        let name = args.get(0).unwrap_or_default().to_ascii_lowercase();
        return Err(answer(format!(
            "ERR at least 1 input key is needed for '{}' command",
            name.escape_ascii()
        )));
    }
    let sources = counted(args, at, count).ok_or_else(syntax)?;
    let formula = parse_options(formula(operation, ValueType::SortedSet, output), args, &sources);
    derive(args, sources, stores, formula.map_or_else(Recipe::Invalid, Recipe::Combine))
}

/// The indices of the `count` arguments after argument `at`, if there are that many.
fn counted(args: &Args, at: usize, count: i64) -> Option<Range<usize>> {
    let count = usize::try_from(count).ok().filter(|count| *count < args.len() - at)?;
    Some(at + 1..at + 1 + count)
}

/// Adds the options that follow the sources.
fn parse_options(mut formula: Formula, args: &Args, sources: &Range<usize>) -> Result<Formula, WireError> {
    let counts = matches!(formula.output, Output::Count(_));
    let has_weights = !counts && formula.operation != Operation::Difference;
    let mut params = Params::from(args, sources.end);
    while let Some(word) = params.next() {
        if is(word, "weights") && has_weights && params.position() + sources.len() <= args.len() {
            let weights = sources.clone().map(|_| params.next().and_then(Score::parse));
            let weights = weights.collect::<Option<_>>();
            formula.weights = weights.ok_or(WireError::answer("ERR weight value is not a float"))?;
        } else if is(word, "aggregate") && has_weights {
            formula.aggregate = match params.value()? {
                word if is(word, "sum") => Aggregate::Sum,
                word if is(word, "min") => Aggregate::Min,
                word if is(word, "max") => Aggregate::Max,
                _ => return Err(syntax()),
            };
        } else if is(word, "withscores") && !counts && formula.output != Output::Collection {
            formula.output = Output::MembersWithScores;
        } else if is(word, "limit") && counts {
            let limit = decimal::parse_i64(params.value()?).and_then(|limit| usize::try_from(limit).ok());
            let limit = limit.ok_or(WireError::answer("ERR LIMIT can't be negative"))?;
            formula.output = Output::Count(if limit == 0 { usize::MAX } else { limit });
        } else {
            return Err(syntax());
        }
    }
    Ok(formula)
}
