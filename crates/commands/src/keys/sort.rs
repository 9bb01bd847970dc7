//! `SORT` and `SORT_RO`. With patterns or `STORE` they go in [steps](crate::compound::sort); otherwise they are reads of one key.

use crate::{
    Command, Draft, Flag, Sort, Step, StepOutcome, Steps,
    args::{LimitedArgs, syntax},
    collection::ValueType,
    command::row::*,
    compound::sort::options::destination_index,
};
use alloc::boxed::Box;
use clockwise_core::changes::pages::generation_of;
use clockwise_wire::{
    error::WireError,
    resp::{Args, Reply},
};

const fn row(name: &'static str, flags: &[Flag], metric: Metric) -> CommandSpec {
    command(name, Group::Generic, flags)
        .complexity("O(N log N) for N elements, and one read for each key that a pattern names")
        .key_range(1, 1, 1)
        .key_flags(&[Ro, Access])
        .categories(&[Category::Set, Category::SortedSet, Category::List, Category::Dangerous])
        .metric(metric)
}

pub(crate) static SORT: CommandSpec = row("sort", &[Write, DenyOom, MovableKeys], Metric::ListWrite)
    .args(-2, "key [BY pattern] [LIMIT offset count] [GET pattern] [ASC|DESC] [ALPHA] [STORE destination]")
    .docs("1.0.0", "Sorts the elements of a list, set or sorted set, and answers or stores them")
    .trailing_key(destination_index)
    .flags_by_key(|_, index| if index == 1 { &[Ro, Access] } else { &[Ow, Update] })
    .parse(|args| parse_sort(args, true))
    .event(KeyEvent::Store("sortstore"));

pub(crate) static SORT_RO: CommandSpec = row("sort_ro", &[ReadOnly, MovableKeys], Metric::ListRead)
    .args(-2, "key [BY pattern] [LIMIT offset count] [GET pattern] [ASC|DESC] [ALPHA]")
    .docs("7.0.0", "Sorts the elements of a list, set or sorted set, and answers them")
    .parse(|args| parse_sort(args, false));

fn parse_sort(args: &Args, may_store: bool) -> Result<Command, WireError> {
    let sort = Sort::parse(args, args.key(1)?, may_store)?;
    if sort.is_one_read() {
        Command::read(args, 1, sort_value)
    } else {
        Ok(Command::Steps(Steps::Sort(Box::new(sort))))
    }
}

fn sort_value(args: &Args, draft: &Draft) -> Result<Reply, WireError> {
    let mut value = draft.entry().cloned();
    if let Some(entry) = &mut value {
        let kind = ValueType::of(entry);
        let length = draft.len_of(kind)?;
        if generation_of(entry).is_some()
            && !matches!(kind, ValueType::Hash | ValueType::Stream | ValueType::String)
        {
            *entry = draft.whole(kind)?.into_entry(None);
        }
        // Sorting passes each item about log N times and reads all bytes, which counts as work of the transaction or script.
        draft.count_scanned(length * length.checked_ilog2().unwrap_or(0) as usize + entry.bytes.len() / 4);
    }
    match Sort::parse(args, args.key(1)?, false)?.next(StepOutcome::Value(value)) {
        Step::Reply(reply) => Ok(reply),
        _ => Err(syntax()),
    }
}
