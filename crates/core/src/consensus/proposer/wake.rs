//! The servers whose clients wait for a value in a key. The proposer wakes them when it decides one (rule R46).
//!
//! A server is noted when its [`Op::Await`](crate::protocol::request::Op::Await) arrives, before the change is applied. So each write that the
//! change does not see is followed by a wake-up. A note may be lost, which only delays a client: its server asks again from time to time.

use crate::{
    base::ids::MemberNumber,
    bug::Bug,
    limits::{WAKE_NOTE_MS, WAKE_NOTES},
    local::replica::{Context, key_hash},
    operations::Origin,
    protocol::message::Body,
    protocol::outbox::Action,
    protocol::task::Members,
    records::slot::Slot,
    records::version::Write,
};
use alloc::collections::BTreeSet;
use bytes::Bytes;

/// Hashes of keys, each with a server that waits. Hashes keep the notes small whatever the length of the keys.
type Notes = BTreeSet<(u64, MemberNumber)>;

/// The notes of one shard, in two generations, so that they expire without a scan.
#[derive(Debug, Default)]
pub(crate) struct WakeNotes {
    newer: Notes,
    older: Notes,
    /// When `newer` becomes `older`, in monotonic milliseconds.
    rotates_ms: u64,
}

impl WakeNotes {
    /// Notes that the server from which a request comes waits for this key.
    pub(crate) fn note(&mut self, origin: Origin, key: &[u8], cx: &Context<'_>) {
        if self.newer.len() >= WAKE_NOTES.get() {
            self.rotate(cx);
        }
        self.newer
            .insert((key_hash(&cx.layout.spec().digest_key, key), origin.peer().unwrap_or(cx.config.me)));
    }

    /// Time passed.
    pub(super) fn tick(&mut self, cx: &Context<'_>) {
        if cx.now.mono_ms >= self.rotates_ms {
            self.rotate(cx);
        }
    }

    fn rotate(&mut self, cx: &Context<'_>) {
        self.older = core::mem::take(&mut self.newer);
        self.rotates_ms = cx.now.mono_ms + WAKE_NOTE_MS;
    }

    /// A read-modify-write has taken effect with this write.
    #[inline]
    pub(super) fn written(&mut self, write: &Write, cx: &mut Context<'_>) {
        if !(self.newer.is_empty() && self.older.is_empty()) && write.has_value() {
            self.wake(&write.key, cx);
        }
    }

    /// Wakes the servers that wait for a key, and forgets them.
    #[inline(never)]
    fn wake(&mut self, key: &Bytes, cx: &mut Context<'_>) {
        if cx.config.bug.is(Bug::WakeNotSent) {
            return;
        }
        let hash = key_hash(&cx.layout.spec().digest_key, key);
        let mut servers = Members::new();
        for notes in [&mut self.newer, &mut self.older] {
            while let Some(&note) =
                notes.range((hash, MemberNumber(0))..=(hash, MemberNumber(u32::MAX))).next()
            {
                notes.remove(&note);
                if !servers.contains(&note.1) {
                    servers.push(note.1);
                }
            }
        }
        if let Some(at) = servers.iter().position(|server| *server == cx.config.me) {
            servers.swap_remove(at);
            cx.out.actions.push(Action::Wake(key.clone()));
        }
        // A server that has sent `Op::Await` knows this message.
        if !servers.is_empty() {
            cx.send_all(servers, Some(Slot::of(key)), 0, Body::Wake { key: key.clone() });
        }
    }
}
