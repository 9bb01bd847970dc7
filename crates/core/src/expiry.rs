//! Holds back the reads and listings of a namespace that have found an expired value, until the proposer has decided the expiry (rule R76).
//! The proposer also judges the values that a flush may have deleted (rule R88).
//!
//! The further requests carry the ticket of the client's request, so they are forwarded like any other.

use crate::{
    Knob,
    hlc::Now,
    knob,
    replica::Context,
    request::{Level, Op, Outcome, Rejected, Request, Ticket},
    slot::Slot,
};
use alloc::{boxed::Box, collections::BTreeMap, vec, vec::Vec};
use bytes::Bytes;

/// The most keys of one listing that are decided at a time. They fit into one batch.
const DECIDED_KEYS: Knob = knob!(DECIDED_KEYS, 128, 1..=4);

/// The proposer's answer. It names a key that exists, because the requests of a listing share their ticket.
pub(crate) fn verdict(key: &Bytes, exists: bool) -> Bytes {
    if exists { key.clone() } else { Bytes::new() }
}

/// What follows an outcome.
#[derive(Debug)]
pub(crate) enum ExpiryStep {
    /// The outcome, as it is now, goes to the client.
    Answer,
    /// The outcome is used up. These requests, if any, begin in the slot.
    Ask(Slot, Vec<Request>),
}

/// An answer that waits for decisions.
#[derive(Debug)]
struct HeldAnswer {
    outcome: Outcome,
    /// The last [`DECIDED_KEYS`] are being decided.
    overdue: Vec<Bytes>,
    in_flight: usize,
    /// Those of them that exist.
    alive: Vec<Bytes>,
    failure: Option<Rejected>,
}

/// A read or a listing.
#[derive(Debug)]
struct OpenRead {
    slot: Slot,
    /// The read, unless it has been repeated.
    read: Option<(Bytes, Level)>,
    decides_expiry: bool,
    timeout_ms: u64,
    /// Monotonic milliseconds.
    deadline_ms: u64,
    held: Option<Box<HeldAnswer>>,
}

/// The open reads and listings of namespaces. Each has a request at the coordinator, whose limits bound them.
#[derive(Debug, Default)]
pub(crate) struct ExpiryGate {
    open: BTreeMap<Ticket, OpenRead>,
}

impl ExpiryGate {
    #[inline]
    pub(crate) fn is_idle(&self) -> bool {
        self.open.is_empty()
    }

    /// A client's read begins, or with `None` a listing.
    pub(crate) fn begin(
        &mut self,
        ticket: Ticket,
        slot: Slot,
        read: Option<(Bytes, Level)>,
        timeout_ms: u64,
        cx: &Context<'_>,
    ) {
        let deadline_ms = cx.now.mono_ms.saturating_add(timeout_ms);
        let decides_expiry = read.as_ref().is_some_and(|(key, _)| cx.decides_expiry(key));
        self.open
            .insert(ticket, OpenRead { slot, read, decides_expiry, timeout_ms, deadline_ms, held: None });
    }

    /// Takes the reply with this index in the outbox.
    pub(crate) fn on_reply(&mut self, at: usize, cx: &mut Context<'_>) -> ExpiryStep {
        let (ticket, outcome) = &mut cx.out.replies[at];
        let Some(open) = self.open.get_mut(ticket) else { return ExpiryStep::Answer };
        let step = match open.held.take() {
            None => open.on_found(outcome, cx.now),
            Some(held) => open.on_verdict(held, outcome, cx.now),
        };
        if matches!(step, ExpiryStep::Answer) {
            self.open.remove(ticket);
        }
        step
    }
}

impl OpenRead {
    fn on_found(&mut self, outcome: &mut Outcome, now: Now) -> ExpiryStep {
        let overdue = match (&mut *outcome, &self.read) {
            (Outcome::Read(found), Some((key, _)))
                if found.may_be_flushed
                    || self.decides_expiry
                        && found.record.versions.iter().any(|it| it.expired(now.wall_ms)) =>
            {
                vec![key.clone()]
            }
            (Outcome::Read(found), _) if self.decides_expiry => {
                // The reply is written later, when the time may have come.
                found.record.versions.iter_mut().for_each(|version| version.is_found_alive = true);
                return ExpiryStep::Answer;
            }
            (Outcome::Listed(page), _) if !page.overdue.is_empty() => core::mem::take(&mut page.overdue),
            _ => return ExpiryStep::Answer,
        };
        let held =
            HeldAnswer { outcome: outcome.clone(), overdue, in_flight: 0, alive: Vec::new(), failure: None };
        self.decide(Box::new(held), now)
    }

    fn request(&self, key: Bytes, op: Op, level: Level, now: Now) -> Request {
        Request { key, op, level, timeout_ms: self.deadline_ms.saturating_sub(now.mono_ms).max(1) }
    }

    fn decide(&mut self, mut held: Box<HeldAnswer>, now: Now) -> ExpiryStep {
        let request =
            |key: &Bytes| self.request(key.clone(), Op::Rmw { change: Bytes::new() }, Level::MAJORITY, now);
        let requests: Vec<_> = held.overdue.iter().rev().take(DECIDED_KEYS.get()).map(request).collect();
        (held.in_flight, held.failure, held.alive) = (requests.len(), None, Vec::new());
        self.held = Some(held);
        ExpiryStep::Ask(self.slot, requests)
    }

    fn on_verdict(&mut self, mut held: Box<HeldAnswer>, outcome: &mut Outcome, now: Now) -> ExpiryStep {
        match *outcome {
            Outcome::Changed(ref verdict) if !verdict.reply.is_empty() => {
                held.alive.push(verdict.reply.clone())
            }
            // Reads must go on when the disk has no room even for a tombstone.
            Outcome::Changed(_) | Outcome::Rejected(Rejected::DiskFull) => {}
            Outcome::Rejected(reason) => held.failure = Some(reason),
            Outcome::Unknown { required, acked } => {
                held.failure = Some(Rejected::ReadTimeout { required, acked })
            }
            _ => held.failure = Some(Rejected::BadRequest),
        }
        held.in_flight -= 1;
        if held.in_flight > 0 {
            self.held = Some(held);
            return ExpiryStep::Ask(self.slot, Vec::new());
        }
        match (held.failure, &mut held.outcome) {
            // The proposer has failed. The next one can decide the same again.
            (Some(Rejected::ReadTimeout { .. }), _) if now.mono_ms < self.deadline_ms => {
                return self.decide(held, now);
            }
            (Some(reason), answer) => *answer = Outcome::Rejected(reason),
            (None, Outcome::Listed(page)) => {
                page.keys.append(&mut held.alive);
                held.overdue.truncate(held.overdue.len().saturating_sub(DECIDED_KEYS.get()));
                if !held.overdue.is_empty() {
                    self.deadline_ms = now.mono_ms.saturating_add(self.timeout_ms);
                    return self.decide(held, now);
                }
            }
            (None, Outcome::Read(found)) if held.alive.is_empty() => found.record.versions.clear(),
            // The proposer's clock is behind this one, or the key has been written meanwhile.
            (None, _) => {
                let (key, level) = self.read.take().expect("only the first answer to a read is held");
                return ExpiryStep::Ask(self.slot, vec![self.request(key, Op::Get, level, now)]);
            }
        }
        *outcome = held.outcome;
        ExpiryStep::Answer
    }
}
