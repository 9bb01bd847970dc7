//! Reads a collection with `HGETALL` and its relatives, where `DUMP` is missing or has an unknown encoding.

use super::server::RedisServer;
use crate::{Result, error::strange_reply, foreign::code_of};
use clockwise_commands::{
    collection::{Collection, Score, ValueType},
    rdb::{ItemBuffer, ItemsError, PayloadError},
};
use clockwise_wire::resp::Reply;

/// Most items of such a collection. One command reads all of them, so that they are of one moment.
pub(super) const ITEMS: u64 = 500_000;

/// `None`: the key is gone or has another type.
pub(super) fn read(
    server: &mut RedisServer,
    name: &[u8],
    kind: ValueType,
) -> Result<Option<Result<Collection, PayloadError>>> {
    let command: &[&[u8]] = match kind {
        ValueType::Hash => &[b"HGETALL", name],
        ValueType::Set => &[b"SMEMBERS", name],
        ValueType::SortedSet => &[b"ZRANGE", name, b"0", b"-1", b"WITHSCORES"],
        _ => &[b"LRANGE", name, b"0", b"-1"],
    };
    let reply = match server.call(command) {
        Err(error) if code_of(&error) == "WRONGTYPE" => return Ok(None),
        reply => reply?,
    };
    let strings: Option<Vec<&[u8]>> =
        reply.as_elements().and_then(|all| all.iter().map(Reply::as_bytes).collect());
    let strings = strings
        .ok_or_else(|| strange_reply(server.client.address(), &String::from_utf8_lossy(command[0])))?;
    if strings.is_empty() {
        return Ok(None);
    }
    if kind == ValueType::Hash && has_expiring_fields(server, name, &strings)? {
        return Ok(Some(Err(PayloadError::FieldExpiry)));
    }
    Ok(Some(collect(kind, &strings).map_err(PayloadError::from)))
}

pub(super) fn collect(kind: ValueType, strings: &[&[u8]]) -> Result<Collection, ItemsError> {
    let mut items = ItemBuffer::new(kind);
    for (at, string) in strings.iter().enumerate() {
        match kind {
            ValueType::SortedSet if at % 2 == 1 => {
                items.push_score(Score::parse(string).ok_or(ItemsError::NotANumber)?)?
            }
            _ => items.push(string)?,
        }
    }
    items.finish()
}

pub(super) fn has_expiring_fields(server: &mut RedisServer, name: &[u8], pairs: &[&[u8]]) -> Result<bool> {
    let count = (pairs.len() / 2).to_string();
    let mut command = vec![&b"HPTTL"[..], name, b"FIELDS", count.as_bytes()];
    command.extend(pairs.iter().step_by(2));
    match server.call(&command) {
        Ok(times) => {
            Ok(times.as_elements().unwrap_or_default().iter().any(|time| matches!(time, Reply::Integer(0..))))
        }
        // `NOPERM` would hide the expiries, so it stays an error.
        Err(error) if matches!(code_of(&error), "ERR" | "WRONGTYPE") => Ok(false),
        Err(error) => Err(error),
    }
}
