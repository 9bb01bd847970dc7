//! `ACL LOG`: the latest refusals and failed logins of this server. Equal events within a minute share an entry, as in Redis.

use super::{Actor, AuditContext};
use crate::system::sync::Mutex;
use clockwise_commands::Topic;
use clockwise_core::limits::KEY_BYTES;
use clockwise_policy::{KeyAccess, User};
use clockwise_wire::resp::ReplyWriter;
use std::collections::VecDeque;

pub(super) const AUTH: &str = "auth";
pub(super) const COMMAND: &str = "command";
pub(super) const KEY: &str = "key";
pub(super) const CHANNEL: &str = "channel";

/// An event joins an equal entry that was updated within this time, in milliseconds.
const GROUP_MS: u64 = 60_000;
/// How many of the latest entries are compared with a new event.
const GROUP_ENTRIES: usize = 10;

/// The entries of `ACL LOG`.
#[derive(Debug, Default)]
pub(crate) struct AclLog(Mutex<Denials>);

#[derive(Debug, Default)]
struct Denials {
    next_id: u64,
    /// The setting `acllog-max-len`.
    most: usize,
    /// The latest first.
    entries: VecDeque<DenialEntry>,
}

#[derive(Clone, Debug)]
struct DenialEntry {
    id: u64,
    count: u64,
    reason: &'static str,
    context: AuditContext,
    object: Vec<u8>,
    actor: Actor,
    created_ms: u64,
    updated_ms: u64,
}

impl AclLog {
    pub(super) fn add(
        &self,
        actor: Actor,
        reason: &'static str,
        context: AuditContext,
        mut object: Vec<u8>,
        now_ms: u64,
    ) {
        // Rights are checked before the length of a key.
        object.truncate(KEY_BYTES);
        object.shrink_to_fit();
        let mut log = self.0.lock();
        let equal = log.entries.iter().take(GROUP_ENTRIES).position(|old| {
            (old.reason, old.context, &old.object, &old.actor.user) == (reason, context, &object, &actor.user)
                && now_ms.abs_diff(old.updated_ms) <= GROUP_MS
        });
        let (id, count, created_ms) = match equal.and_then(|at| log.entries.remove(at)) {
            Some(old) => (old.id, old.count + 1, old.created_ms),
            None => {
                log.next_id += 1;
                (log.next_id - 1, 1, now_ms)
            }
        };
        let entry = DenialEntry { id, count, reason, context, object, actor, created_ms, updated_ms: now_ms };
        log.entries.push_front(entry);
        let most = log.most;
        log.entries.truncate(most);
    }

    /// Sets the most entries. As in Redis, older ones go with the next event.
    pub(crate) fn keep(&self, most: usize) {
        self.0.lock().most = most;
    }

    /// `ACL LOG RESET`.
    pub(crate) fn reset(&self) {
        self.0.lock().entries.clear();
    }

    /// `ACL LOG count`. Keys that `reader` may not read are redacted, and so are channels that it may not use.
    pub(crate) fn write(&self, count: usize, now_ms: u64, reader: &User, writer: &mut ReplyWriter<'_>) {
        // Copied, so that no other shard waits while patterns are matched.
        let entries: Vec<DenialEntry> = self.0.lock().entries.iter().take(count).cloned().collect();
        writer.array(entries.len());
        for entry in entries {
            let is_hidden = match entry.reason {
                KEY => !reader.may_use_key(&entry.object, KeyAccess::Read),
                CHANNEL => !reader.may_use_channel(Topic::Channel, &entry.object),
                _ => false,
            };
            let number = |name: &str, value: u64, writer: &mut ReplyWriter<'_>| {
                writer.bulk(name.as_bytes());
                writer.integer(i64::try_from(value).unwrap_or(i64::MAX));
            };
            writer.map(10);
            number("count", entry.count, writer);
            for (name, value) in [
                ("reason", entry.reason.as_bytes()),
                ("context", entry.context.name().as_bytes()),
                ("object", if is_hidden { b"(redacted)" } else { &entry.object[..] }),
                ("username", entry.actor.user.as_bytes()),
            ] {
                writer.bulk(name.as_bytes());
                writer.bulk(value);
            }
            writer.bulk(b"age-seconds");
            writer.double(now_ms.saturating_sub(entry.updated_ms) as f64 / 1e3);
            writer.bulk(b"client-info");
            writer.bulk(entry.actor.client_info.trim_end().as_bytes());
            number("entry-id", entry.id, writer);
            number("timestamp-created", entry.created_ms, writer);
            number("timestamp-last-updated", entry.updated_ms, writer);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_events_within_a_minute_share_an_entry() {
        const ENTRIES: usize = 5;
        let log = AclLog::default();
        log.keep(ENTRIES);
        let add = |key: &str, now_ms| {
            let actor = Actor::http(b"shop", ([127, 0, 0, 1], 5).into());
            log.add(actor, KEY, AuditContext::TopLevel, key.into(), now_ms);
        };
        let entries = || log.0.lock().entries.iter().map(|it| (it.id, it.count)).collect::<Vec<_>>();
        [("a", 0), ("b", 1), ("a", GROUP_MS)].into_iter().for_each(|(key, now_ms)| add(key, now_ms));
        assert_eq!(entries(), [(0, 2), (1, 1)]);
        add("b", GROUP_MS + 2);
        assert_eq!(entries(), [(2, 1), (0, 2), (1, 1)]);
        (0..2 * ENTRIES).for_each(|number| add(&number.to_string(), GROUP_MS));
        assert_eq!(entries().len(), ENTRIES);
    }
}
