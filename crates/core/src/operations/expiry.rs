//! Holds back the reads and listings that have found an expired value, until the proposer has decided the expiry (rule R76).
//! The proposer also judges the values that a flush may have deleted (rule R88). A read that has found a lock asks it in the same way, and so waits in its queue.
//!
//! The further requests carry the ticket of the client's request, so they are forwarded like any other.

use crate::{
    Knob,
    bug::Bug,
    changes::transaction::{AttemptId, Lock},
    knob,
    limits::EXPIRY_WINDOW_MS,
    local::replica::Context,
    operations::roles::reaches_majority,
    protocol::request::{Level, Need, Op, Outcome, Rejected, Request, Ticket},
    records::key::StoredKey,
    records::slot::Slot,
    records::tree::is_collectable,
    records::version::{Record, Value, Version},
    time::hlc::{Hlc, Now},
};
use alloc::{boxed::Box, collections::BTreeMap, vec, vec::Vec};
use bytes::Bytes;

/// The most keys of one listing that are decided at a time. They fit into one batch.
const DECIDED_KEYS: Knob = knob!(DECIDED_KEYS, 128, 1..=4);

/// The proposer's answer. It names a key that exists, because the requests of a listing share their ticket.
pub(crate) fn verdict(key: &Bytes, exists: bool) -> Bytes {
    if exists { key.clone() } else { Bytes::new() }
}

/// Whether a value of the sharded keyspace has expired, or may do so before the reply to a read is written.
#[inline]
pub(crate) fn is_near_expiry(key: &[u8], expires_ms: Option<u64>, cx: &Context<'_>) -> bool {
    expires_ms.is_some_and(|at_ms| at_ms < cx.now.wall_ms.saturating_add(EXPIRY_WINDOW_MS))
        && StoredKey::parse(key).database().is_some_and(|it| it.namespace().is_none())
        && !cx.config.bug.is(Bug::ExpiryUndecided)
}

/// Whether all values of a key of the sharded keyspace have expired. Until the proposer has deleted them, a slower clock brings them back.
#[inline]
pub(crate) fn needs_tombstone(key: &[u8], record: &Record, cx: &Context<'_>) -> bool {
    let expires_ms = |it: &Version| if it.value == Value::Freed { Some(0) } else { it.expires_ms };
    record.versions.iter().any(|it| is_near_expiry(key, expires_ms(it), cx))
        && record.plain(cx.now.wall_ms).is_none()
}

/// Whether GC may collect a record whose values this server's clock has not seen expire. Reads have then found the key gone.
#[inline]
pub(crate) fn has_outrun_clock(watermark: Hlc, record: &Record, cx: &Context<'_>) -> bool {
    cx.now.wall_ms < watermark.wall_ms() && !record.versions.is_empty() && is_collectable(record, watermark)
}

/// Whether a value has expired only by a time that no majority has confirmed. To decide that would delete it for good.
#[inline]
pub(crate) fn is_expiry_in_doubt(versions: &[Version], cx: &Context<'_>) -> bool {
    let (now_ms, doubt_ms) = (cx.now.wall_ms, cx.clocks.doubt_ms);
    doubt_ms > 0
        // A sole owner may never reach another clock.
        && (doubt_ms < u64::MAX || cx.layout.replicas() > 1)
        && versions.iter().any(|it| it.expired(now_ms) && !it.expired(now_ms.saturating_sub(doubt_ms)))
}

/// Whether a read of the sharded keyspace may ask the proposer. Lower levels are chosen so that no majority is awaited.
pub(crate) fn asks_proposer(key: &[u8], level: Level, cx: &Context<'_>) -> bool {
    level.need != Need::LocalQuorum && cx.overlaps(Slot::of(key), level.need)
}

/// Where a read or a listing takes place.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Keyspace {
    /// Only the proposer's clock counts, and a read fails without a decision.
    Namespace,
    /// A read waits until the proposer's clock agrees with this server's. Without a decision, a strict read fails, and any other goes by
    /// this server's clock.
    Sharded { is_strict: bool },
}

impl Keyspace {
    fn needs_decision(self) -> bool {
        self != Keyspace::Sharded { is_strict: false }
    }
}

/// What follows an outcome.
#[derive(Debug)]
pub(crate) enum ExpiryStep {
    /// The outcome, as it is now, goes to the client.
    Answer,
    /// The outcome is consumed. These requests, if any, begin.
    Ask(Vec<Request>),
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

/// What a read does about a lock.
#[derive(Debug)]
enum AtLock {
    /// It waits at the proposer.
    Waits,
    /// It is doing so. With its answer if nobody can tell the outcome, and the slot that decides.
    Waiting(Box<Outcome>, Slot),
    /// It has passed the proposer. A lock is later than that, so its old value was current during the read.
    HasPassed,
    /// Its level does not ask the proposer, so it takes the old value.
    Ignores,
}

/// A read or a listing.
#[derive(Debug)]
struct OpenRead {
    keyspace: Keyspace,
    /// The read, unless it has been repeated for the last time.
    read: Option<(Bytes, Level)>,
    decides_expiry: bool,
    timeout_ms: u64,
    /// Monotonic milliseconds.
    deadline_ms: u64,
    held: Option<Box<HeldAnswer>>,
    /// The read is repeated with the next tick.
    is_paused: bool,
    at_lock: AtLock,
}

/// The open reads and listings. Each has a request at the coordinator, or had one since the last tick, so its limits bound them.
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
        keyspace: Keyspace,
        read: Option<(Bytes, Level)>,
        timeout_ms: u64,
        cx: &Context<'_>,
    ) {
        let deadline_ms = cx.now.mono_ms.saturating_add(timeout_ms);
        let decides_expiry = read.as_ref().is_some_and(|(key, _)| cx.decides_expiry(key));
        let (held, is_paused, at_lock) = (None, false, AtLock::Waits);
        self.open.insert(
            ticket,
            OpenRead { keyspace, read, decides_expiry, timeout_ms, deadline_ms, held, is_paused, at_lock },
        );
    }

    /// A read of the sharded keyspace enters only with its answer, so that other reads cost nothing here.
    pub(crate) fn begin_sharded(&mut self, ticket: Ticket, read: Request, cx: &Context<'_>) {
        if !self.open.contains_key(&ticket) {
            let (keyspace, asks) = (
                Keyspace::Sharded { is_strict: read.level.strict },
                asks_proposer(&read.key, read.level, cx),
            );
            self.begin(ticket, keyspace, Some((read.key, read.level)), read.timeout_ms, cx);
            self.open.entry(ticket).and_modify(|it| {
                it.at_lock = match asks {
                    true if cx.config.bug.is(Bug::GetPassesLock) => AtLock::HasPassed,
                    true => AtLock::Waits,
                    false => AtLock::Ignores,
                }
            });
        }
    }

    /// The reads that are to be repeated now.
    pub(crate) fn take_paused(&mut self, now: Now) -> Vec<(Ticket, Request)> {
        let mut reads = Vec::new();
        for (ticket, open) in self.open.iter_mut().filter(|(_, it)| it.is_paused) {
            open.is_paused = false;
            let (key, level) = open.read.clone().expect("no listing is paused");
            reads.push((*ticket, open.request(key, Op::Get, level, now)));
        }
        reads
    }

    /// Takes the reply with this index in the outbox.
    pub(crate) fn on_reply(&mut self, at: usize, cx: &mut Context<'_>) -> ExpiryStep {
        let ticket = cx.out.replies[at].0;
        let Some(open) = self.open.get_mut(&ticket) else { return ExpiryStep::Answer };
        let primary = match (&open.at_lock, &cx.out.replies[at].1) {
            (AtLock::Waiting(_, primary), _) => Some(*primary),
            (_, Outcome::Read(found)) => AttemptId::holding(&found.record).map(|it| it.primary),
            _ => None,
        };
        let is_undecidable = primary.is_some_and(|slot| reaches_majority(slot, Level::MAJORITY, cx).is_err());
        let is_available = |(key, _): &(Bytes, Level)| !cx.layout_record.always_needs_majority(Slot::of(key));
        let may_give_up = !open.keyspace.needs_decision() && open.read.as_ref().is_some_and(is_available);
        match open.pass_lock(&mut cx.out.replies[at].1, may_give_up, is_undecidable, cx.now) {
            Some(ExpiryStep::Answer) => {
                self.open.remove(&ticket);
                return ExpiryStep::Answer;
            }
            Some(ask) => return ask,
            None => {}
        }
        let outcome = &cx.out.replies[at].1;
        let is_expired = match (open.keyspace, outcome, &open.read) {
            (Keyspace::Sharded { .. }, Outcome::Read(found), Some((key, _))) => {
                needs_tombstone(key, &found.record, cx)
            }
            _ => false,
        };
        let (ticket, outcome) = &mut cx.out.replies[at];
        let step = match open.held.take() {
            None => open.on_found(outcome, is_expired, cx.now),
            Some(held) => open.on_verdict(held, outcome, cx.now),
        };
        if matches!(step, ExpiryStep::Answer) {
            self.open.remove(ticket);
        }
        step
    }
}

impl OpenRead {
    /// Waits at the lock in an outcome, or takes it out. `None`: the outcome is that of a key without a lock.
    fn pass_lock(
        &mut self,
        outcome: &mut Outcome,
        may_give_up: bool,
        is_undecidable: bool,
        now: Now,
    ) -> Option<ExpiryStep> {
        let mut primary = None;
        if let Outcome::Read(found) = outcome
            && let Some(lock) = Lock::within(&found.record)
        {
            (found.record, primary) = (lock.aborted(&found.record), Some(lock.attempt.primary));
        }
        let (key, level) =
            self.read.clone().filter(|_| primary.is_some() || !matches!(self.at_lock, AtLock::Waits))?;
        let wait = |open: &OpenRead| {
            open.request(key.clone(), Op::Rmw { change: Bytes::new() }, Level::MAJORITY, now)
        };
        let request = match (&self.at_lock, &*outcome) {
            (AtLock::Ignores, _) => return Some(ExpiryStep::Answer),
            (AtLock::HasPassed, _) => return None,
            (AtLock::Waits, _) if is_undecidable && may_give_up => {
                return Some(ExpiryStep::Answer);
            }
            (AtLock::Waits, _) => {
                self.at_lock = AtLock::Waiting(Box::new(outcome.clone()), primary?);
                wait(self)
            }
            (_, Outcome::Changed(_)) => {
                // The wait may have outlasted the deadline, which the proposer has then extended.
                (self.at_lock, self.deadline_ms) =
                    (AtLock::HasPassed, self.deadline_ms.max(now.mono_ms + self.timeout_ms / 2));
                self.request(key, Op::Get, level, now)
            }
            // The proposer has failed. The next one can be asked again.
            (_, Outcome::Unknown { .. }) if now.mono_ms < self.decides_until_ms() => wait(self),
            (AtLock::Waiting(old, _), failure) => {
                let lacks_majority =
                    is_undecidable || matches!(failure, Outcome::Rejected(Rejected::NoQuorum { .. }));
                *outcome = match *failure {
                    _ if lacks_majority && may_give_up => (**old).clone(),
                    Outcome::Rejected(reason) => Outcome::Rejected(reason),
                    _ => Outcome::Rejected(Rejected::Locked),
                };
                return Some(ExpiryStep::Answer);
            }
        };
        Some(ExpiryStep::Ask(vec![request]))
    }

    fn on_found(&mut self, outcome: &mut Outcome, is_expired: bool, now: Now) -> ExpiryStep {
        let overdue = match (&mut *outcome, &self.read) {
            (Outcome::Read(found), Some((key, _)))
                if is_expired
                    || found.may_be_flushed
                    || self.decides_expiry
                        && found.record.versions.iter().any(|it| it.expired(now.wall_ms)) =>
            {
                vec![key.clone()]
            }
            (Outcome::Read(found), _) if self.decides_expiry => {
                // The reply is written later, when the value may have expired.
                found.record.versions.iter_mut().for_each(|version| version.is_found_alive = true);
                return ExpiryStep::Answer;
            }
            (Outcome::Read(found), read) if self.keyspace != Keyspace::Namespace => {
                // The proposer has said that the key exists, and its clock is far behind this one.
                let is_overruled = read.is_none() && found.record.plain(now.wall_ms).is_none();
                for version in &mut found.record.versions {
                    version.is_found_alive = is_overruled || !version.expired(now.wall_ms);
                }
                return ExpiryStep::Answer;
            }
            (Outcome::Listed(page), _) if !page.overdue.is_empty() => core::mem::take(&mut page.overdue),
            _ => return ExpiryStep::Answer,
        };
        let held =
            HeldAnswer { outcome: outcome.clone(), overdue, in_flight: 0, alive: Vec::new(), failure: None };
        self.decide(Box::new(held), now)
    }

    /// Until when decisions are awaited.
    fn decides_until_ms(&self) -> u64 {
        if self.keyspace.needs_decision() { self.deadline_ms } else { self.waits_until_ms() }
    }

    /// Until when a read of the sharded keyspace waits for the proposer or its clock. Time is left to answer without them.
    fn waits_until_ms(&self) -> u64 {
        self.deadline_ms - self.timeout_ms / 3
    }

    fn request(&self, key: Bytes, op: Op, level: Level, now: Now) -> Request {
        let until_ms = if op == Op::Get { self.deadline_ms } else { self.decides_until_ms() };
        Request { key, op, level, timeout_ms: until_ms.saturating_sub(now.mono_ms).max(1) }
    }

    fn decide(&mut self, mut held: Box<HeldAnswer>, now: Now) -> ExpiryStep {
        let request =
            |key: &Bytes| self.request(key.clone(), Op::Rmw { change: Bytes::new() }, Level::MAJORITY, now);
        let requests: Vec<_> = held.overdue.iter().rev().take(DECIDED_KEYS.get()).map(request).collect();
        (held.in_flight, held.failure, held.alive) = (requests.len(), None, Vec::new());
        self.held = Some(held);
        ExpiryStep::Ask(requests)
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
            return ExpiryStep::Ask(Vec::new());
        }
        let needs_decision = self.keyspace.needs_decision();
        let may_pause = self.keyspace != Keyspace::Namespace && now.mono_ms < self.waits_until_ms();
        match (held.failure, &mut held.outcome) {
            // The proposer has failed. The next one can decide the same again.
            (Some(Rejected::ReadTimeout { .. }), _) if now.mono_ms < self.decides_until_ms() => {
                return self.decide(held, now);
            }
            (Some(_), Outcome::Listed(page)) if !needs_decision => page.keys.append(&mut held.alive),
            // The key has been extended, or the proposer's clock will soon agree with this one.
            (None, Outcome::Read(_)) if may_pause && !held.alive.is_empty() => {
                self.is_paused = true;
                return ExpiryStep::Ask(Vec::new());
            }
            (_, Outcome::Read(_)) if !needs_decision => {}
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
                return ExpiryStep::Ask(vec![self.request(key, Op::Get, level, now)]);
            }
        }
        *outcome = held.outcome;
        ExpiryStep::Answer
    }
}
