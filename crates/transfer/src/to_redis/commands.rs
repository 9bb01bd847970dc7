//! A value as the ordinary commands that build it. `RESTORE` would need the whole value in memory, and a format for each version.

use crate::{Result, Value};
use clockwise_commands::{
    collection::{Score, ValueType},
    stream_form::{GroupState, StreamEntry, StreamId, StreamState},
};
use clockwise_wire::resp::encode_command;
use std::collections::BTreeSet;

/// The size of the items of one command, unless it has only one.
const COMMAND_BYTES: usize = 64 * 1024;

/// The major and minor version of a Redis.
pub(super) type RedisVersion = (u32, u32);
/// Takes one command.
pub(super) type Emit<'a> = &'a mut dyn FnMut(&[&[u8]]) -> Result<()>;

/// Encoded commands.
#[derive(Default)]
pub(super) struct CommandBuffer {
    pub(super) bytes: Vec<u8>,
    pub(super) count: usize,
}

impl CommandBuffer {
    pub(super) fn push(&mut self, command: &[&[u8]]) {
        encode_command(&mut self.bytes, command);
        self.count += 1;
    }

    /// Commands that replace a key atomically, so they may run twice.
    pub(super) fn replacing(
        key: &[u8],
        value: &Value,
        expires_ms: Option<u64>,
        version: RedisVersion,
    ) -> Result<CommandBuffer> {
        let mut commands = CommandBuffer::default();
        match (value, expires_ms) {
            (Value::String(string), None) => commands.push(&[b"SET", key, string]),
            (Value::String(string), Some(ms)) if version >= (6, 2) => {
                commands.push(&[b"SET", key, string, b"PXAT", ms.to_string().as_bytes()]);
            }
            _ => {
                commands.push(&[b"MULTI"]);
                commands.push(&[b"UNLINK", key]);
                build(key, value, version, &mut |command| {
                    commands.push(command);
                    Ok(())
                })?;
                commands.commit(key, expires_ms);
            }
        }
        Ok(commands)
    }

    /// Ends the transaction that writes a key.
    pub(super) fn commit(&mut self, key: &[u8], expires_ms: Option<u64>) {
        if let Some(ms) = expires_ms {
            self.push(&[b"PEXPIREAT", key, ms.to_string().as_bytes()]);
        }
        self.push(&[b"EXEC"]);
    }
}

/// The commands that add to a value of this type, and that answer its length.
pub(super) fn command_names(kind: ValueType) -> (&'static [u8], &'static [u8]) {
    match kind {
        ValueType::String => (b"SET", b"STRLEN"),
        ValueType::Hash => (b"HSET", b"HLEN"),
        ValueType::Set => (b"SADD", b"SCARD"),
        ValueType::SortedSet => (b"ZADD", b"ZCARD"),
        ValueType::List => (b"RPUSH", b"LLEN"),
        ValueType::Stream => (b"XADD", b"XLEN"),
    }
}

/// Emits the commands that give a missing key this value. Returns the value's length.
pub(super) fn build(key: &[u8], value: &Value, version: RedisVersion, emit: Emit<'_>) -> Result<usize> {
    let (kind, (add, _)) = (value.kind(), command_names(value.kind()));
    if let Value::String(string) = value {
        return emit(&[add, key, string]).map(|()| string.len());
    }
    if let Some(state) = value.stream_state()? {
        return build_stream(key, value, &state, version, emit);
    }
    for block in value.blocks() {
        for piece in block?.pieces(COMMAND_BYTES, COMMAND_BYTES) {
            let scored = piece.iter().take_while(|_| kind == ValueType::SortedSet);
            let scores: Vec<String> = scored.map(|item| Score::text(item.score())).collect();
            let mut command = vec![add, key];
            for (at, item) in piece.iter().enumerate() {
                command.extend(scores.get(at).map(String::as_bytes));
                command.push(item.key);
                if kind == ValueType::Hash {
                    command.push(item.value);
                }
            }
            emit(&command)?;
        }
    }
    Ok(value.items())
}

fn text(value: impl ToString) -> Vec<u8> {
    value.to_string().into_bytes()
}

fn build_stream(
    key: &[u8],
    value: &Value,
    state: &StreamState,
    version: RedisVersion,
    emit: Emit<'_>,
) -> Result<usize> {
    // A stream may have neither entries nor groups.
    emit(&[b"XGROUP", b"CREATE", key, b"new", b"0", b"MKSTREAM"])?;
    emit(&[b"XGROUP", b"DESTROY", key, b"new"])?;
    // Only an entry that exists can become pending. A deleted one gets a placeholder until then.
    let pending: BTreeSet<StreamId> =
        state.groups.values().flat_map(|it| it.pending.keys().copied()).collect();
    let (mut pending, mut deleted, mut length) = (pending.into_iter().peekable(), Vec::new(), 0);
    let mut add_placeholders = |before: Option<StreamId>, is_leading: bool, emit: Emit<'_>| -> Result<()> {
        while let Some(id) = pending.next_if(|id| before.is_none_or(|before| *id <= before)) {
            if Some(id) != before {
                emit(&[b"XADD", key, &text(id), b"", b""])?;
                // The leading ones are trimmed, which leaves the highest deleted id as it is.
                if !is_leading {
                    deleted.push(id);
                }
            }
        }
        Ok(())
    };
    for block in value.blocks() {
        for entry in block?.iter().map_while(StreamEntry::of) {
            add_placeholders(Some(entry.id), length == 0, emit)?;
            let id = text(entry.id);
            emit(&Vec::from_iter([&b"XADD"[..], key, &id].into_iter().chain(entry.strings())))?;
            length += 1;
        }
    }
    add_placeholders(None, length == 0, emit)?;
    state.groups.iter().try_for_each(|(name, group)| build_group(key, name, group, version, emit))?;
    deleted.into_iter().try_for_each(|id| emit(&[b"XDEL", key, &text(id)]))?;
    emit(&[b"XTRIM", key, b"MAXLEN", &text(length)])?;
    let last = text(state.head.last_id);
    if version < (7, 0) {
        return emit(&[b"XSETID", key, &last]).map(|()| length);
    }
    let (added, highest_deleted) = (text(state.head.entries_added), text(state.head.max_deleted_id));
    emit(&[b"XSETID", key, &last, b"ENTRIESADDED", &added, b"MAXDELETEDID", &highest_deleted])?;
    // Redis may limit this count to that of the added entries, so it comes last.
    for (name, GroupState { position, .. }) in &state.groups {
        if let Some(read) = position.entries_read {
            emit(&[b"XGROUP", b"SETID", key, name, &text(position.last_id), b"ENTRIESREAD", &text(read)])?;
        }
    }
    Ok(length)
}

fn build_group(
    key: &[u8],
    name: &[u8],
    group: &GroupState,
    version: RedisVersion,
    emit: Emit<'_>,
) -> Result<()> {
    emit(&[b"XGROUP", b"CREATE", key, name, &text(group.position.last_id)])?;
    for consumer in group.consumers.keys() {
        match version >= (6, 2) {
            true => emit(&[b"XGROUP", b"CREATECONSUMER", key, name, consumer])?,
            false => emit(&[b"XREADGROUP", b"GROUP", name, consumer, b"STREAMS", key, b"0"])?,
        }
    }
    for (id, pending) in &group.pending {
        let (id, time, count) = (text(id), text(pending.delivered_ms), text(pending.deliveries));
        let claim: [&[u8]; 6] = [b"XCLAIM", key, name, &pending.consumer, b"0", &id];
        emit(&[claim, [b"TIME", &time, b"RETRYCOUNT", &count, b"FORCE", b"JUSTID"]].concat())?;
    }
    Ok(())
}
