//! `CW.PUT`, with which imports and restores write a block of keys of one slot as one change.

use crate::{
    Change, Command, Expiry, SetReply,
    args::{LimitedArgs, answer, is, not_negative_at, syntax},
    command::{row::*, wrong_arity},
    limits::UNPAGED_BYTES,
    rdb,
};
use alloc::{format, vec::Vec};
use bytes::Bytes;
use clockwise_core::{
    changes::change::Entry,
    records::key::{self, Database},
};
use clockwise_wire::{error::WireError, resp::Args};

const FIRST_KEY: usize = 2;
const KEY_ARGUMENTS: usize = 4;

pub(crate) static CW_PUT: CommandSpec = write("cw.put", Group::Generic, &[DenyOom, NoScript], Metric::Set)
    .split(Division::ByClient)
    .args(-6, "REPLACE|NX key expiry STRING|DUMP value [key expiry STRING|DUMP value ...]")
    .docs(
        "0.7.0",
        "Stores several keys of one slot; answers the positions of those that NX has left as they are",
    )
    .complexity("O(N) for N bytes")
    .key_range(FIRST_KEY as i64, -1, KEY_ARGUMENTS as i64)
    .key_flags(&[Ow, Update])
    .categories(&[Category::Keyspace, Category::Dangerous])
    .not_redirected()
    .small_reply()
    .parse(parse_put);

/// Only the proposer decodes the values.
fn parse_put(args: &Args) -> Result<Command, WireError> {
    only_if(args)?;
    Ok(Command::Modify { key: args.key(FIRST_KEY)?, change: Change::Command(args.clone()) })
}

fn only_if(args: &Args) -> Result<Option<bool>, WireError> {
    match args.get(1).unwrap_or_default() {
        _ if args.len() % KEY_ARGUMENTS != FIRST_KEY => Err(wrong_arity(CW_PUT.name)),
        mode if is(mode, "nx") => Ok(Some(false)),
        mode if is(mode, "replace") => Ok(None),
        _ => Err(syntax()),
    }
}

/// The stored keys of a block, and for each the change of the `SET` or `RESTORE` that it stands for.
pub(crate) fn changes(args: &Args, database: Database) -> Result<(Vec<Bytes>, Vec<Change>), WireError> {
    let (only_if, reply) = (only_if(args)?, SetReply::Status);
    let change = |at: usize| {
        let at_ms = not_negative_at(args, at + 1, "ERR invalid expire time in 'cw.put' command")?;
        let (expiry, value) = ((at_ms > 0).then_some(Expiry::AtMs(at_ms as u64)), args.value(at + 3)?);
        let Entry { bytes: value, typed, .. } = match args.get(at + 2).unwrap_or_default() {
            form if is(form, "string") => Entry::string(value, None),
            form if is(form, "dump") => {
                rdb::decode_up_to(&value, UNPAGED_BYTES).map_err(|error| answer(format!("ERR {error}")))?
            }
            _ => return Err(syntax()),
        };
        let change = match () {
            () if typed => Change::Put { value, expiry, only_if, reply },
            () if only_if.is_none() && database.namespace().is_none() => {
                Change::Overwrite { value: Some(value), expiry }
            }
            () => Change::Set { value, expiry, keeps_expiry: false, only_if, reply },
        };
        Ok((key::stored(database, args.key(at)?), change))
    };
    (FIRST_KEY..args.len()).step_by(KEY_ARGUMENTS).map(change).collect()
}
