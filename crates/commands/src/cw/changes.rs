//! `CW.CHANGES`, with which change feeds are added, read and acknowledged.

use crate::{
    Command, FeedCommand, FeedQuery, FeedStart, ServerCommand,
    args::{Params, answer, is, syntax},
    command::row::*,
    feed::FeedPosition,
};
use alloc::{format, string::String};
use clockwise_core::records::slot::Slot;
use clockwise_wire::{decimal, error::WireError, namespace::check_spelling, resp::Args};

/// How long a feed waits for its consumer without `KEEP`.
const DEFAULT_KEEP_MS: u64 = 24 * 3_600_000;

const fn row(name: &'static str, flags: &'static [crate::Flag], summary: &'static str) -> CommandSpec {
    subcommand(name, Group::Generic, flags).docs("0.7.0", summary).tips(&[Nondeterministic]).barrier()
}

const READS: &[crate::Flag] = &[ReadOnly, NoScript];

pub(crate) static CW_CHANGES: CommandSpec = command("cw.changes", Group::Generic, &[NoScript])
    .args(-2, "")
    .docs("0.7.0", "Feeds that deliver the latest state of each changed key")
    .complexity("Depends on subcommand.")
    .subcommands(&[
        row(
            "cw.changes|ack",
            READS,
            "Stores the position of a consumer, so that older deletes may be forgotten",
        )
        .args(4, "name position")
        .parse(|args| {
            let position = FeedStart::position(args.get(3).unwrap_or_default()).map_err(refusal)?;
            Ok(FeedCommand::Acknowledge(name(args)?, position).into())
        }),
        row("cw.changes|add", ADMIN, "Makes a feed of the connection's keyspace")
            .args(-3, "name [MATCH pattern] [KEEP milliseconds]")
            .parse(parse_add),
        row(
            "cw.changes|list",
            READS,
            "Answers the feeds of the connection's keyspace with their lag, as JSON",
        )
        .parse(|_| Ok(FeedCommand::List.into())),
        row(
            "cw.changes|read",
            READS,
            "Answers a position, the changes up to it as lines of JSON, and the lag",
        )
        .args(-3, "name [FROM position|START] [SLOTS first-last] [COUNT count] [BLOCK milliseconds]")
        .complexity("O(N) for N changes")
        .parse(parse_read),
        row("cw.changes|remove", ADMIN, "Deletes a feed")
            .args(3, "name")
            .parse(|args| Ok(FeedCommand::Remove(name(args)?).into())),
    ]);

impl From<FeedCommand> for Command {
    fn from(command: FeedCommand) -> Command {
        Command::Server(ServerCommand::Feed(command.into()))
    }
}

fn refusal(why: impl core::fmt::Display) -> WireError {
    answer(format!("ERR {why}"))
}

fn name(args: &Args) -> Result<String, WireError> {
    let name = String::from_utf8_lossy(args.get(2).unwrap_or_default());
    check_spelling("feed", &name).map(|()| name.into_owned()).map_err(refusal)
}

pub(super) fn parse_add(args: &Args) -> Result<Command, WireError> {
    let (name, mut params) = (name(args)?, Params::from(args, 3));
    let (mut pattern, mut keep_ms) = (None, DEFAULT_KEEP_MS);
    while let Some(word) = params.next() {
        match word {
            word if is(word, "match") => {
                let text = String::from_utf8(params.pattern()?.into());
                pattern = Some(text.map_err(|_| refusal("the pattern of a feed must be UTF-8"))?);
            }
            word if is(word, "keep") => keep_ms = params.count()?,
            _ => return Err(syntax()),
        }
    }
    Ok(FeedCommand::Add { name, pattern, keep_ms }.into())
}

fn parse_read(args: &Args) -> Result<Command, WireError> {
    let (mut query, mut params) = (FeedQuery::default(), Params::from(args, 3));
    while let Some(word) = params.next() {
        let option = FeedQuery::OPTIONS.into_iter().find(|option| is(word, option)).ok_or_else(syntax)?;
        query.set(option, params.value()?).map_err(refusal)?;
    }
    Ok(FeedCommand::Read(name(args)?, query).into())
}

impl FeedStart {
    /// Parses a position. The error says what is wrong.
    pub fn position(text: &[u8]) -> Result<FeedPosition, &'static str> {
        FeedPosition::parse(text).ok_or("the position is damaged or cut off")
    }
}

impl FeedQuery {
    /// The names of the options, for all interfaces.
    pub const OPTIONS: [&str; 4] = ["from", "slots", "count", "block"];

    /// Sets one of the [options](FeedQuery::OPTIONS). The error says what is wrong.
    pub fn set(&mut self, option: &str, text: &[u8]) -> Result<(), &'static str> {
        match option {
            "from" if is(text, "start") => self.from = FeedStart::Start,
            "from" => self.from = FeedStart::At(FeedStart::position(text)?),
            "slots" => {
                let slot = |text: &[u8]| Slot::new(decimal::parse_u64(text)?.try_into().ok()?);
                let mut ends = text.splitn(2, |byte| *byte == b'-').map(slot);
                let range =
                    ends.next().flatten().zip(ends.next().flatten()).filter(|(first, last)| first <= last);
                self.slots = Some(range.ok_or("slots must be a range within 0-16383, such as 0-8191")?);
            }
            "count" => {
                self.count =
                    decimal::parse_u64(text).filter(|it| *it > 0).ok_or("count must be a number from 1")?
            }
            _ => self.block_ms = decimal::parse_u64(text).ok_or("block must be a number of milliseconds")?,
        }
        Ok(())
    }
}
