//! `CW.KEYS`: hot keys, largest keys, keys with siblings, and a search by pattern. `CW.VERIFY`: hashes of stored values.

use crate::{
    AdminCommand, Command, KeyQuery, KeyReport, KeyspaceCommand,
    args::{LimitedArgs, Params, is, syntax},
    command::row::*,
};
use alloc::{boxed::Box, format, vec::Vec};
use clockwise_wire::{error::WireError, resp::Args};

/// The longest question of another server. Most of it may be the rules of a user, who is part of a policy of 1 MiB.
const QUESTION_BYTES: usize = 2 << 20;

const SCAN_OPTIONS: &str = "[MATCH pattern] [DB database] [LIMIT count] [CURSOR cursor] [BUDGET ms]";

const fn report(name: &'static str, options: &'static str, summary: &'static str) -> CommandSpec {
    subcommand(name, Group::Generic, &[ReadOnly, NoScript])
        .args(-2, options)
        .docs("0.1.0", summary)
        .complexity("O(N) for N keys")
        .tips(&[Nondeterministic])
        .barrier()
}

pub(crate) static CW_KEYS: CommandSpec = container("cw.keys", Group::Generic)
    .add_flags(&[ReadOnly])
    .docs("0.1.0", "Finds hot keys, large keys and keys with siblings in the whole cluster")
    .subcommands(&[
        report(
            "cw.keys|hot",
            "[MATCH pattern] [DB database] [LIMIT count]",
            "Answers the keys with the most requests, as JSON",
        )
        .complexity("O(N) for N members")
        .parse(|args| parse_query(args, KeyReport::Hot)),
        report(
            "cw.keys|largest",
            SCAN_OPTIONS,
            "Answers the largest keys of some slots and a cursor, as JSON",
        )
        .parse(|args| parse_query(args, KeyReport::Largest)),
        subcommand("cw.keys|local", Group::Generic, ADMIN)
            .args(3, "question")
            .docs("0.1.0", "Answers this server's part of a report that another server makes")
            .complexity("O(N) for N keys")
            .tips(&[Nondeterministic])
            .barrier()
            .parse(|args| {
                let question = args.limited(2, "question", QUESTION_BYTES)?;
                Ok(Command::Keyspace(KeyspaceCommand::LocalReport { question }))
            }),
        report(
            "cw.keys|locked",
            SCAN_OPTIONS,
            "Answers the keys of some slots that transactions have locked and a cursor, as JSON",
        )
        .parse(|args| parse_query(args, KeyReport::Locked)),
        report("cw.keys|search", SCAN_OPTIONS, "Answers some keys with their sizes and a cursor, as JSON")
            .parse(|args| parse_query(args, KeyReport::Search)),
        report(
            "cw.keys|siblings",
            SCAN_OPTIONS,
            "Answers the keys of some slots that have concurrent values and a cursor, as JSON",
        )
        .parse(|args| parse_query(args, KeyReport::Siblings)),
    ]);

pub(crate) static CW_VERIFY: CommandSpec = command("cw.verify", Group::Cluster, ADMIN)
    .args(2, "question")
    .docs("0.6.0", "Answers hashes of the values that this server stores, as JSON")
    .complexity("O(N) for N records")
    .tips(&[Nondeterministic])
    .barrier()
    .parse(|args| {
        let question = args.limited(1, "question", QUESTION_BYTES)?;
        Ok(Command::Admin(AdminCommand::Verify { question }))
    });

/// A repeated option is a syntax error.
fn parse_query(args: &Args, report: KeyReport) -> Result<Command, WireError> {
    let (mut query, mut seen) = (KeyQuery::new(report), Vec::new());
    let mut params = Params::from(args, 2);
    while let Some(word) = params.next() {
        let word_of = |option: &'static str| option.trim_end_matches("_ms");
        let option = report.options().iter().copied().find(|option| is(word, word_of(option)));
        let option = option.filter(|option| !seen.contains(option)).ok_or_else(syntax)?;
        seen.push(option);
        let invalid = |why| WireError::Answer(format!("ERR invalid {}: {why}", word_of(option)).into());
        query.set(option, params.value()?).map_err(invalid)?;
    }
    Ok(Command::Keyspace(KeyspaceCommand::Report(Box::new(query))))
}
