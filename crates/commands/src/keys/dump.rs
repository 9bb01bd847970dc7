//! `DUMP` and `RESTORE`, with which Clockwise exchanges values with Redis and Valkey. The module `rdb` has the format.

use crate::{
    Change, Command, Draft, Expiry, Fault, Restore, SetReply, Steps,
    args::{LimitedArgs, Params, answer, is, syntax},
    collection::ValueType,
    command::row::*,
    limits::UNPAGED_BYTES,
    rdb::{self, PayloadError},
    reply::{BUSY, HAS_SIBLINGS, error},
    string_value::StringReader,
};
use alloc::format;
use bytes::Bytes;
use clockwise_core::changes::change::Entry;
use clockwise_wire::{
    error::WireError,
    limits::BULK_BYTES,
    resp::{Args, Reply},
};

pub(crate) static DUMP: CommandSpec = readonly("dump", Group::Generic, &[], Metric::Dump)
    .args(2, "key")
    .docs("2.6.0", "Answers a value in the form that RESTORE of Redis takes")
    .complexity("O(N) for N bytes")
    .tips(&[Nondeterministic])
    .read(|_, draft| dump(draft));

fn dump(draft: &Draft) -> Result<Reply, WireError> {
    let Some(entry) = draft.entry() else { return Ok(Reply::Null) };
    let payload = match ValueType::of(entry) {
        _ if entry.has_siblings => return Ok(error(HAS_SIBLINGS)),
        ValueType::String => rdb::encode_string(&StringReader::of(draft)?.whole()?.unwrap_or_default()),
        ValueType::Stream => rdb::encode_stream(&draft.whole(ValueType::Stream)?)
            .ok_or(WireError::answer(Fault::Damaged.text()))?,
        kind => rdb::encode_collection(&draft.whole(kind)?),
    };
    Ok(Reply::Bulk(payload.into()))
}

pub(crate) static RESTORE: CommandSpec = write("restore", Group::Generic, &[DenyOom], Metric::Set)
    .args(-4, "key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]")
    .docs("2.6.0", "Creates a key from a value that DUMP has answered")
    .complexity("O(N) for N bytes")
    .key_flags(&[Ow, Update])
    .categories(&[Category::Keyspace, Category::Dangerous])
    .parse(parse_restore)
    .event(KeyEvent::Store("restore"));

pub(crate) static RESTORE_ASKING: CommandSpec =
    write("restore-asking", Group::Server, &[DenyOom, Asking], Metric::Set)
        .args(-4, "key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]")
        .docs("3.0.0", "The same as RESTORE; MIGRATE of a Redis cluster sends it")
        .complexity("O(N) for N bytes")
        .key_flags(&[Ow, Update])
        .categories(&[Category::Keyspace, Category::Dangerous])
        .parse(parse_restore)
        .event(KeyEvent::Store("restore"));

/// Whether `REPLACE` and `ABSTTL` are given.
fn restore_options(args: &Args) -> Result<(bool, bool), WireError> {
    let mut params = Params::from(args, 4);
    let (mut replaces, mut absolute) = (false, false);
    let (mut idle, mut frequency) = (false, false);
    while let Some(word) = params.next() {
        if is(word, "replace") {
            replaces = true;
        } else if is(word, "absttl") {
            absolute = true;
        // `IDLETIME` and `FREQ` matter only to servers that track reads, so they are only validated.
        } else if is(word, "idletime") && !frequency {
            idle = true;
            if params.integer()? < 0 {
                return Err(WireError::answer("ERR Invalid IDLETIME value, must be >= 0"));
            }
        } else if is(word, "freq") && !idle {
            frequency = true;
            if !(0..=255).contains(&params.integer()?) {
                return Err(WireError::answer("ERR Invalid FREQ value, must be >= 0 and <= 255"));
            }
        } else {
            return Err(syntax());
        }
    }
    Ok((replaces, absolute))
}

fn parse_restore(args: &Args) -> Result<Command, WireError> {
    let (key, (replaces, absolute)) = (args.key(1)?, restore_options(args)?);
    match content(args, absolute) {
        Ok((None, expiry)) => {
            // The key is copied, because a slice would keep the payload in memory.
            let (key, payload) = (Bytes::copy_from_slice(&key), args.bytes(3).unwrap_or_default());
            Ok(Command::Steps(Steps::Restore(Restore::new(key, payload, expiry, replaces))))
        }
        Ok((Some(Entry { bytes: value, typed, .. }), expiry)) => {
            let (only_if, reply) = ((!replaces).then_some(false), SetReply::Busy);
            let change = match typed {
                true => Change::Put { value, expiry, only_if, reply },
                false => Change::Set { value, expiry, keeps_expiry: false, only_if, reply },
            };
            Ok(Command::Modify { key, change })
        }
        // If the key exists, `BUSYKEY` takes precedence over this error.
        Err(WireError::Answer(_)) if !replaces => Command::read(args, 1, |args, draft| match draft.entry() {
            Some(_) => Ok(error(BUSY)),
            None => Err(content(args, false).expect_err("the same arguments were refused above")),
        }),
        Err(error) => Err(error),
    }
}

/// The value if it is small, and when it expires.
fn content(args: &Args, absolute: bool) -> Result<(Option<Entry>, Option<Expiry>), WireError> {
    let expiry = match Params::from(args, 2).integer()? {
        0 => None,
        ms => {
            let ms =
                u64::try_from(ms).map_err(|_| WireError::answer("ERR Invalid TTL value, must be >= 0"))?;
            Some(if absolute { Expiry::AtMs(ms) } else { Expiry::InMs(ms) })
        }
    };
    Ok((restored(args.get(3).unwrap_or_default())?, expiry))
}

/// `None`: the value is too large to be decoded while other clients wait.
fn restored(payload: &[u8]) -> Result<Option<Entry>, WireError> {
    // The length is judged first, because the checksum would take long.
    let decoded = match rdb::is_string(payload) {
        true if payload.len() > BULK_BYTES => Err(PayloadError::StringTooLong),
        false if payload.len() > UNPAGED_BYTES => Err(PayloadError::TooLarge),
        _ => rdb::decode_up_to(payload, UNPAGED_BYTES),
    };
    match decoded {
        Ok(entry) => Ok(Some(entry)),
        Err(PayloadError::TooLarge) => Ok(None),
        // The limit depends on the keyspace, which only the steps know.
        Err(PayloadError::StringTooLong) if rdb::is_string(payload) => Ok(None),
        Err(error) => Err(answer(format!("ERR {error}"))),
    }
}
