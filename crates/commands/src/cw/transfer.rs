//! `CW.SNAPSHOT`, `CW.LIST` and `CW.DUMP`, with which backups and exports read a cluster. They ignore the connection's level.

use crate::{
    Command, Cursor, DumpDetail, KeyspaceCommand,
    args::{LimitedArgs, Params, exclusive_option, is, syntax},
    command::row::*,
};
use clockwise_core::requests::snapshot::SnapshotQuery;
use clockwise_wire::{error::WireError, resp::Args};

pub(crate) static CW_DUMP: CommandSpec = readonly("cw.dump", Group::Generic, &[], Metric::CwGet)
    .args(-2, "key [DB number] [DIGEST|CONTEXT]")
    .docs("0.1.0", "Answers all values of a key with their expiries and a digest, at strict quorum")
    .not_redirected()
    .parse(parse_dump);

fn parse_dump(args: &Args) -> Result<Command, WireError> {
    let (mut database, mut detail) = (None, None);
    let mut params = Params::from(args, 2);
    while let Some(word) = params.next() {
        match word {
            word if is(word, "db") => database = exclusive_option(database, params.database()?)?,
            word if is(word, "digest") => detail = exclusive_option(detail, DumpDetail::Digest)?,
            word if is(word, "context") => detail = exclusive_option(detail, DumpDetail::Context)?,
            _ => return Err(syntax()),
        }
    }
    Ok(Command::Dump { key: args.key(1)?, database, detail: detail.unwrap_or(DumpDetail::Values) })
}

/// Keys that `CW.LIST` examines without `COUNT`, ...
const DEFAULT_COUNT: u64 = 1_000;
/// ... and the highest `COUNT`: the reply is written in one step of the shard.
const MOST_COUNT: u64 = 10_000;

pub(crate) static CW_LIST: CommandSpec = command("cw.list", Group::Generic, &[ReadOnly])
    .args(-2, "cursor [MATCH pattern] [COUNT count] [DIGESTS]")
    .docs("0.1.0", "Like SCAN, for all databases and all slots, at strict quorum")
    .complexity("O(N) for N keys")
    .tips(&[Nondeterministic])
    .metric(Metric::Scan)
    .barrier()
    .parse(parse_list);

fn parse_list(args: &Args) -> Result<Command, WireError> {
    let cursor = Cursor::parse(args.get(1).unwrap_or_default()).flatten();
    let from = cursor.ok_or(WireError::answer("ERR invalid cursor"))?;
    let (mut pattern, mut count, mut with_digests) = (None, DEFAULT_COUNT, false);
    let mut params = Params::from(args, 2);
    while let Some(word) = params.next() {
        match word {
            word if is(word, "match") => pattern = Some(params.pattern()?),
            word if is(word, "digests") => with_digests = true,
            word if is(word, "count") => count = params.count()?,
            _ => return Err(syntax()),
        }
    }
    Ok(Command::Keyspace(KeyspaceCommand::List { from, pattern, count: count.min(MOST_COUNT), with_digests }))
}

pub(crate) static CW_SNAPSHOT: CommandSpec = command("cw.snapshot", Group::Generic, &[ReadOnly, NoScript])
    .args(2, "query")
    .docs("0.4.0", "Takes, reads or ends a snapshot for a backup")
    .complexity("O(N) for N records")
    .tips(&[Nondeterministic])
    .metric(Metric::Scan)
    .barrier()
    .parse(parse_snapshot);

fn parse_snapshot(args: &Args) -> Result<Command, WireError> {
    let query = SnapshotQuery::decode(args.value(1)?);
    let query = query.map_err(|_| WireError::answer("ERR this version does not understand the query"))?;
    Ok(Command::Keyspace(KeyspaceCommand::Snapshot(query.into())))
}
