//! `COMMAND` and the `HELP` of other commands: descriptions made from the table, with the structure of Redis 7.

use crate::{
    COMMANDS, Command, CommandQuery, Flag, KeyFlag, ListFilter, all_specs,
    args::{Params, bytes_from, integer_at, is, syntax},
    command::row::*,
    find,
    table::{find_full, once::CW_ONCE, syntax::write_arguments},
};
use alloc::{format, vec::Vec};
use bytes::Bytes;
use clockwise_wire::{
    error::WireError,
    glob,
    resp::{Args, ReplyWriter},
};

const fn row(name: &'static str) -> CommandSpec {
    subcommand(name, Group::Server, &[Loading, Stale])
        .categories(&[Category::Connection])
        .metric(Metric::Info)
}

pub(crate) static COMMAND: CommandSpec = command("command", Group::Server, &[Loading, Stale])
    .args(-1, "")
    .docs("2.8.13", "Describes every command")
    .complexity("O(N) for N commands")
    .categories(&[Category::Connection])
    .tips(&[Unordered])
    .metric(Metric::Info)
    .parse(|_| Ok(CommandQuery::All.into()))
    .subcommands(&[
        row("command|count")
            .docs("2.8.13", "Answers the number of commands")
            .parse(|_| Ok(CommandQuery::Count.into())),
        row("command|docs")
            .args(-2, "[command [command ...]]")
            .docs("7.0.0", "Answers what is written about commands")
            .complexity("O(N) for N commands")
            .tips(&[Unordered])
            .parse(|args| Ok(CommandQuery::Docs(bytes_from(args, 2)).into())),
        row("command|getkeys")
            .args(-3, "command [argument [argument ...]]")
            .docs("2.8.13", "Answers the keys of a whole command")
            .complexity("O(N) for N arguments")
            .parse(|args| {
                Ok(CommandQuery::GetKeys(keys_of(args)?.into_iter().map(|(key, _)| key).collect()).into())
            }),
        row("command|getkeysandflags")
            .args(-4, "command [argument [argument ...]]")
            .docs("7.0.0", "Answers the keys of a whole command, and how it uses them")
            .complexity("O(N) for N arguments")
            .parse(|args| Ok(CommandQuery::GetKeysAndFlags(keys_of(args)?).into())),
        row("command|info")
            .args(-2, "[command [command ...]]")
            .docs("2.8.13", "Answers the rows of some commands")
            .complexity("O(N) for N commands")
            .tips(&[Unordered])
            .parse(|args| Ok(CommandQuery::Info(bytes_from(args, 2)).into())),
        row("command|list")
            .args(-2, "[FILTERBY MODULE module|ACLCAT category|PATTERN pattern]")
            .docs("7.0.0", "Answers the names of commands")
            .complexity("O(N) for N commands")
            .tips(&[Unordered])
            .parse(parse_list),
    ]);

fn parse_list(args: &Args) -> Result<Command, WireError> {
    let mut params = Params::from(args, 2);
    let filter = match (args.len(), params.next()) {
        (2, _) => ListFilter::All,
        (5, Some(word)) if is(word, "filterby") => {
            let by = params.value()?;
            let what = params.bytes()?;
            match by {
                word if is(word, "aclcat") => ListFilter::Category(what),
                word if is(word, "pattern") => ListFilter::Pattern(what),
                word if is(word, "module") => ListFilter::Module,
                _ => return Err(syntax()),
            }
        }
        _ => return Err(syntax()),
    };
    Ok(CommandQuery::List(filter).into())
}

/// The keys of the command that begins with the third argument, each with its use.
fn keys_of(args: &Args) -> Result<Vec<(Bytes, &'static [KeyFlag])>, WireError> {
    let spec =
        find(args.get(2).unwrap_or_default()).ok_or(WireError::answer("ERR Invalid command specified"))?;
    let spec = args.get(3).and_then(|word| spec.subcommand(word)).unwrap_or(spec);
    if !spec.has_keys() || spec.names_channels() {
        return Err(WireError::answer("ERR The command has no key arguments"));
    }
    if !spec.takes(args.len() - 2) {
        return Err(WireError::answer("ERR Invalid number of arguments specified for command"));
    }
    if let Some(index) = spec.counted_keys
        && !spec.has_flag(Flag::NoMandatoryKeys)
        && !integer_at(args, 2 + index)
            .is_ok_and(|count| (1..(args.len() - 2 - index) as i64).contains(&count))
    {
        return Err(WireError::answer("ERR Invalid arguments specified for command"));
    }
    if spec.has_keys_after_streams && spec.key_indices(args, 2).next().is_none() {
        return Err(WireError::answer("ERR Invalid arguments specified for command"));
    }
    // The keys of `CW.ONCE` are the keys of its inner command.
    let inner = args.get(4).and_then(find).filter(|inner| *spec == CW_ONCE && *inner != spec);
    let inner = inner.map(|inner| args.get(5).and_then(|word| inner.subcommand(word)).unwrap_or(inner));
    let args = args.tail(if inner.is_some() { 4 } else { 2 });
    let indices = inner.unwrap_or(spec).key_indices(&args, 0);
    Ok(indices.filter_map(|index| Some((args.bytes(index)?, spec.flags_of_key(&args, index)))).collect())
}

impl CommandQuery {
    /// Writes the answer.
    pub fn write(&self, writer: &mut ReplyWriter<'_>) {
        match self {
            CommandQuery::All => write_all_infos(writer),
            CommandQuery::Info(names) if names.is_empty() => write_all_infos(writer),
            CommandQuery::Info(names) => write_infos(names, writer),
            CommandQuery::Count => writer.integer(COMMANDS.len() as i64),
            CommandQuery::Docs(names) => write_all_docs(names, writer),
            CommandQuery::List(filter) => write_list(filter, writer),
            CommandQuery::GetKeys(keys) => {
                writer.array(keys.len());
                keys.iter().for_each(|key| writer.bulk(key));
            }
            CommandQuery::GetKeysAndFlags(keys) => {
                writer.array(keys.len());
                for (key, flags) in keys {
                    writer.array(2);
                    writer.bulk(key);
                    write_key_flags(flags, writer);
                }
            }
        }
    }
}

fn write_all_infos(writer: &mut ReplyWriter<'_>) {
    writer.array(COMMANDS.len());
    COMMANDS.iter().for_each(|spec| write_info(spec, writer));
}

fn write_infos(names: &[Bytes], writer: &mut ReplyWriter<'_>) {
    writer.array(names.len());
    for name in names {
        match find_full(name) {
            Some(spec) => write_info(spec, writer),
            None => writer.null_array(),
        }
    }
}

fn write_info(spec: &CommandSpec, writer: &mut ReplyWriter<'_>) {
    writer.array(10);
    writer.bulk(spec.name.as_bytes());
    writer.integer(spec.arity);
    let flags = Flag::ALL.iter().filter(|&&flag| spec.has_flag(flag));
    writer.set(flags.clone().count());
    flags.for_each(|flag| writer.simple(flag.name()));
    writer.integer(spec.first);
    writer.integer(spec.last);
    writer.integer(spec.step);
    let categories = Category::ALL.iter().filter(|&&category| spec.is_in(category));
    writer.set(categories.clone().count());
    categories.for_each(|category| writer.simple(&format!("@{}", category.name())));
    writer.set(spec.tips.len());
    spec.tips.iter().for_each(|tip| writer.bulk(tip.name().as_bytes()));
    write_key_specs(spec, writer);
    writer.array(spec.subcommands.len());
    spec.subcommands.iter().for_each(|spec| write_info(spec, writer));
}

fn write_key_flags(flags: &[KeyFlag], writer: &mut ReplyWriter<'_>) {
    writer.set(flags.len());
    flags.iter().for_each(|flag| writer.simple(flag.name()));
}

fn write_key_specs(spec: &CommandSpec, writer: &mut ReplyWriter<'_>) {
    if !spec.has_keys() {
        return writer.set(0);
    }
    let has_destination = !spec.destination_flags.is_empty();
    writer.set(1 + usize::from(has_destination) + spec.store_options.len());
    if has_destination {
        write_key_spec(spec.destination_flags, KeySearch::Index(1), Some((0, 1, 0)), writer);
    }
    if spec.has_keys_after_streams {
        let begin = KeySearch::Keyword("STREAMS", spec.arity.abs() - 3);
        return write_key_spec(spec.key_flags, begin, Some((-1, 1, 2)), writer);
    }
    if let Some(index) = spec.counted_keys {
        return write_key_spec(spec.key_flags, KeySearch::Index(index as i64), None, writer);
    }
    let first = spec.first + i64::from(has_destination);
    let last = if spec.last < 0 { spec.last } else { spec.last - first };
    write_key_spec(spec.key_flags, KeySearch::Index(first), Some((last, spec.step, 0)), writer);
    for word in spec.store_options {
        write_key_spec(&[Ow, Update], KeySearch::Keyword(word, spec.arity.abs()), Some((0, 1, 0)), writer);
    }
}

/// Where the keys of a key specification begin.
#[derive(Clone, Copy)]
enum KeySearch {
    Index(i64),
    /// Behind this word, which is searched from this argument on.
    Keyword(&'static str, i64),
}

/// `range`: the last key, counted from `begin`, the step, and 2 if only half of these arguments are keys.
/// `None`: argument `begin` is the number of keys.
fn write_key_spec(
    flags: &[KeyFlag],
    begin: KeySearch,
    range: Option<(i64, i64, i64)>,
    writer: &mut ReplyWriter<'_>,
) {
    writer.map(3);
    writer.bulk(b"flags");
    write_key_flags(flags, writer);
    writer.bulk(b"begin_search");
    match begin {
        KeySearch::Index(index) => write_spec("index", &[("index", index)], writer),
        KeySearch::Keyword(word, from) => {
            for texts in [["type", "keyword", "spec"], ["keyword", word, "startfrom"]] {
                writer.map(2);
                texts.iter().for_each(|text| writer.bulk(text.as_bytes()));
            }
            writer.integer(from);
        }
    }
    writer.bulk(b"find_keys");
    match range {
        Some((last, step, limit)) => {
            write_spec("range", &[("lastkey", last), ("keystep", step), ("limit", limit)], writer)
        }
        None => write_spec("keynum", &[("keynumidx", 0), ("firstkey", 1), ("keystep", 1)], writer),
    }
}

fn write_spec(kind: &str, fields: &[(&str, i64)], writer: &mut ReplyWriter<'_>) {
    writer.map(2);
    writer.bulk(b"type");
    writer.bulk(kind.as_bytes());
    writer.bulk(b"spec");
    writer.map(fields.len());
    for (name, value) in fields {
        writer.bulk(name.as_bytes());
        writer.integer(*value);
    }
}

fn write_all_docs(names: &[Bytes], writer: &mut ReplyWriter<'_>) {
    let specs: Vec<&CommandSpec> = match names {
        [] => COMMANDS.to_vec(),
        names => names.iter().filter_map(|name| find_full(name)).collect(),
    };
    writer.map(specs.len());
    specs.iter().for_each(|spec| write_docs(spec, writer));
}

fn write_docs(spec: &CommandSpec, writer: &mut ReplyWriter<'_>) {
    writer.bulk(spec.name.as_bytes());
    let facts = [
        ("summary", spec.summary),
        ("since", spec.since),
        ("group", spec.group.name()),
        ("complexity", spec.complexity),
    ];
    let more = [!spec.syntax.is_empty(), !spec.subcommands.is_empty()];
    writer.map(facts.len() + more.into_iter().filter(|there| *there).count());
    for (name, fact) in facts {
        writer.bulk(name.as_bytes());
        writer.bulk(fact.as_bytes());
    }
    if !spec.syntax.is_empty() {
        writer.bulk(b"arguments");
        write_arguments(spec.syntax, writer);
    }
    if !spec.subcommands.is_empty() {
        writer.bulk(b"subcommands");
        writer.map(spec.subcommands.len());
        spec.subcommands.iter().for_each(|spec| write_docs(spec, writer));
    }
}

fn write_list(filter: &ListFilter, writer: &mut ReplyWriter<'_>) {
    let names: Vec<&str> = all_specs().filter(|spec| matches(filter, spec)).map(|spec| spec.name).collect();
    writer.array(names.len());
    names.iter().for_each(|name| writer.bulk(name.as_bytes()));
}

fn matches(filter: &ListFilter, spec: &CommandSpec) -> bool {
    match filter {
        ListFilter::All => true,
        ListFilter::Module => false,
        ListFilter::Pattern(pattern) => glob::matches(pattern, spec.name.as_bytes(), true),
        ListFilter::Category(name) => Category::find(name).is_some_and(|category| spec.is_in(category)),
    }
}

/// Writes the answer to `CLIENT HELP` and the `HELP` of other commands.
pub fn write_help(spec: &CommandSpec, writer: &mut ReplyWriter<'_>) {
    writer.array(1 + 2 * spec.subcommands.len());
    let name = spec.name.to_ascii_uppercase();
    writer.simple(&format!("{name} <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"));
    for spec in spec.subcommands {
        writer.simple(format!("{} {}", spec.word().to_ascii_uppercase(), spec.syntax).trim_end());
        writer.simple(&format!("    {}.", spec.summary));
    }
}
