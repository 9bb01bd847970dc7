//! Backpressure for commands that write several keys. Once one write is applied, the command cannot be refused any more. So a
//! request that an overloaded server refuses is sent again with the next tick.
//!
//! Only requests that were certainly not applied are sent again. A command that makes no progress for long fails.

use crate::limits::SLOWED_MS;
use bytes::Bytes;
use std::collections::{BTreeSet, HashSet, VecDeque};

/// The key of a write, with its value; `None` for a delete.
pub(super) type KeyWrite = (Bytes, Option<Bytes>);

/// Whether a command should keep waiting for overloaded servers. `progress_ms`: its last progress, in wall-clock milliseconds.
/// `deadline_ms`: the deadline that the client has set, if any.
pub(super) fn may_keep_retrying(progress_ms: u64, deadline_ms: Option<u64>, wall_ms: u64) -> bool {
    wall_ms.abs_diff(progress_ms) < deadline_ms.unwrap_or(SLOWED_MS)
}

/// The writes of one command that may have to be sent again.
#[derive(Debug, Default)]
pub(crate) struct Resend {
    /// The started writes, from the oldest unfinished write on, each with whether it has finished.
    sent: VecDeque<(KeyWrite, bool)>,
    /// The index of the first write in `sent`.
    first: u32,
    refused: BTreeSet<u32>,
    /// Nothing starts until the next tick.
    rests: bool,
    /// When a write was last applied, in wall-clock milliseconds.
    pub(super) progress_ms: Option<u64>,
    /// The deadline that the client has set, if any.
    pub(super) deadline_ms: Option<u64>,
}

impl Resend {
    /// The next write starts for the first time.
    pub(super) fn note_sent(&mut self, write: KeyWrite) {
        self.sent.push_back((write, false));
    }

    /// A request will not be sent again.
    pub(super) fn note_ended(&mut self, part: u32) {
        if let Some(at) = self.place(part) {
            self.sent[at].1 = true;
        }
        while self.sent.front().is_some_and(|(_, has_ended)| *has_ended) {
            self.sent.pop_front();
            self.first += 1;
        }
    }

    fn place(&self, part: u32) -> Option<usize> {
        part.checked_sub(self.first).map(|at| at as usize).filter(|at| *at < self.sent.len())
    }

    /// A request was refused because of overload. Returns whether it is kept.
    pub(super) fn keeps(&mut self, part: u32, wall_ms: u64) -> bool {
        let keeps = self.place(part).is_some()
            && self
                .progress_ms
                .is_none_or(|progress_ms| may_keep_retrying(progress_ms, self.deadline_ms, wall_ms));
        if keeps {
            self.refused.insert(part);
            self.rests = true;
        }
        keeps
    }

    pub(super) fn rests(&self) -> bool {
        self.rests
    }

    /// Ends the backoff. Nothing may be in flight. A refused value is dropped if the command has sent a later write of its key.
    pub(super) fn wake(&mut self) {
        self.rests = false;
        let (mut later, mut replaced) = (HashSet::new(), Vec::new());
        for (at, ((key, value), _)) in self.sent.iter().enumerate().rev() {
            if !later.insert(key) && value.is_some() {
                replaced.push(self.first + at as u32);
            }
        }
        for part in replaced {
            self.refused.remove(&part);
            self.note_ended(part);
        }
    }

    /// The next write to resend.
    pub(super) fn peek(&self) -> Option<&KeyWrite> {
        self.place(*self.refused.first()?).map(|at| &self.sent[at].0)
    }

    /// Removes and returns the next write to resend, with its part number.
    pub(super) fn pop(&mut self) -> Option<(u32, KeyWrite)> {
        let write = self.peek()?.clone();
        Some((self.refused.pop_first()?, write))
    }

    /// Memory besides keys and values.
    pub(super) fn memory_bytes(&self) -> usize {
        self.sent.len() * size_of::<(KeyWrite, bool)>()
    }
}
