//! Coordinates a transaction across slots (rules R123 to R128). The runner makes [prepares](OpenAttempt) of the commands.
//!
//! The coordinator ends with the batch that commits. The owners of the record then have the other slots resolved, as after a crash.

use super::{
    finish::Finish,
    stages::{Part, Stages},
};
use crate::{
    Change, ChangeResult, Exceeded,
    change::{
        ChangeRefusal,
        lock_step::{End, LockAnswer, LockStep, Locking, UsedKey},
    },
    limits::{ATTEMPT_PATIENCE_MS, ENCODING_BYTES, LEAST_ATTEMPTS, LOCKED_NAME_BYTES, SLOTS_PER_PATIENCE_MS},
    runner::{
        Answer, CommandResult, Ending, Event, Failure, Impact, Next, OpenAttempt, Procedure, Query, ReadFor,
        RunContext,
    },
};
use alloc::{boxed::Box, collections::VecDeque, vec, vec::Vec};
use bytes::Bytes;
use clockwise_core::{
    bug::Bug,
    changes::transaction::{AttemptId, AttemptState, TransactionRecord},
    protocol::request::Rejected,
    records::slot::Slot,
};
use core::mem::take;

/// The tag of a query that belongs to no unit.
const NO_UNIT: usize = usize::MAX;
/// The tag of a renewal, whose ending does not matter.
const RENEWAL: usize = NO_UNIT - 1;

/// An owner has aborted the attempt, or one of its requests has got no answer.
const INTERRUPTED: Failure = Failure::Refused(Bytes::from_static(
    b"TRYAGAIN failed or slow servers have interrupted each attempt of this transaction across slots; nothing was applied",
));

/// What the open queries are.
#[derive(Debug)]
enum Phase {
    /// There is no attempt.
    Idle,
    /// The first prepare, which creates the record. It is this unit of the first stage, or only reads the primary key.
    First(usize),
    /// With the number of prepares that had written before the stage.
    Stage(usize, usize),
    Validate,
    Commit,
    /// With its cause. If that may be applied, the commit has got no answer.
    Abort(Failure),
    /// The attempt cannot commit, and no record lists its locks. With the cause.
    Release(Failure),
    /// The level of the connection asks for more than a majority, so the reply waits for the resolves.
    Resolve,
}

/// Answers the result of each command. A failure applies nothing, unless it says that the outcome is unknown.
#[derive(Debug)]
pub(crate) struct AcrossSlots {
    stages: Stages,
    /// The answer is the result of the only command.
    is_one_command: bool,
    is_watched: bool,
    /// The first attempt that is blocked ends the transaction.
    pub(super) gives_way: bool,
    /// The id of the open or next attempt, once the first has begun.
    id: Option<u128>,
    phase: Phase,
    /// The units of the stage that have not started, or else the other queries of the phase.
    units: core::ops::Range<usize>,
    queries: VecDeque<Query>,
    open: usize,
    /// One of the open queries is a renewal.
    is_renewing: bool,
    /// The first failure of the phase.
    failure: Option<Failure>,
    /// What the commit or abort has found.
    state: Option<AttemptState>,
    results: Vec<CommandResult>,
    result_bytes: usize,
}

impl AcrossSlots {
    /// The guards of `WATCH` must come first.
    pub(crate) fn new(parts: Vec<Part>) -> AcrossSlots {
        let first = parts.first().and_then(Part::member).map(|it| &it.change);
        AcrossSlots {
            is_watched: matches!(first, Some(Change::IfUnchanged { .. } | Change::IfUnwritten(_))),
            stages: Stages::of(parts),
            is_one_command: false,
            gives_way: false,
            id: None,
            phase: Phase::Idle,
            units: 0..0,
            queries: VecDeque::new(),
            open: 0,
            is_renewing: false,
            failure: None,
            state: None,
            results: Vec::new(),
            result_bytes: 0,
        }
    }

    pub(crate) fn of_one(part: Part) -> AcrossSlots {
        AcrossSlots { is_one_command: true, ..AcrossSlots::new(vec![part]) }
    }

    pub(super) fn written(&self) -> impl Iterator<Item = Bytes> {
        self.stages.written.iter().cloned()
    }

    pub(super) fn primary(&mut self) -> &mut Bytes {
        &mut self.stages.primary
    }

    fn begin_attempt(&mut self, cx: &mut RunContext) -> Result<(), Failure> {
        cx.transactions.watched += u32::from(self.is_watched && self.id.is_none());
        let id = *self.id.get_or_insert_with(|| AttemptId::first(cx.unique_id()));
        let (Stages { list, written, primary, results, .. }, retries) = (&self.stages, id as u16);
        let locking = match retries {
            0 if written.is_empty() => Locking::Nothing,
            0 => Locking::Writes,
            _ if cx.env.bug.is(Bug::RetryLocksNoReads) && !written.is_empty() => Locking::Writes,
            _ => Locking::All,
        };
        check_names(written)?;
        let record = self.pending_record(cx);
        cx.attempt = Some(Box::new(OpenAttempt::new(id, locking, record.entry().bytes, cx.wall_ms)));
        cx.retries_overload = true;
        (self.results, self.result_bytes) = (vec![Err(Failure::mismatch()); *results], 0);
        let first = list[0].iter().position(|unit| unit.slot() == Some(Slot::of(primary)));
        match first {
            // The steps of a first attempt that may write are sequential, so the first one can create the record.
            _ if locking == Locking::Nothing || list[0][0].slot().is_none() && retries == 0 => {
                self.begin_stage(0, cx)
            }
            Some(_) if cx.env.bug.is(Bug::LocksBeforeRecord) => self.begin_stage(0, cx),
            Some(unit) => (self.phase, self.units) = (Phase::First(unit), unit..unit + 1),
            None => {
                self.queries.push_back(Query::Read(primary.clone(), ReadFor::Write));
                self.phase = Phase::First(NO_UNIT);
            }
        }
        Ok(())
    }

    /// The owners wait longer for a large transaction.
    fn pending_record(&self, cx: &RunContext) -> TransactionRecord {
        let prepares: usize = self.stages.list.iter().map(Vec::len).sum();
        let patience_ms = ATTEMPT_PATIENCE_MS + (prepares / SLOTS_PER_PATIENCE_MS) as u32;
        TransactionRecord {
            state: AttemptState::Pending,
            coordinator: cx.env.server,
            patience_ms,
            keys: self.written().collect(),
        }
    }

    fn begin_stage(&mut self, stage: usize, cx: &RunContext) {
        self.phase = Phase::Stage(stage, cx.attempt.as_ref().map_or(0, |it| it.writes));
        self.units = 0..self.stages.list[stage].len();
    }

    fn stage(&self) -> usize {
        if let Phase::Stage(stage, _) = self.phase { stage } else { 0 }
    }

    fn take(&mut self, tag: usize, ending: Ending, cx: &RunContext) -> Result<(), Failure> {
        match self.phase {
            Phase::First(_) | Phase::Stage(..) if tag != NO_UNIT => self.take_results(tag, ending, cx),
            Phase::Validate | Phase::Commit | Phase::Abort(_) => {
                if let LockAnswer::Ended(state) = ending?.into_lock_answer()? {
                    self.state = state;
                }
                Ok(())
            }
            _ => ending.map(drop),
        }
    }

    fn take_results(&mut self, tag: usize, ending: Ending, cx: &RunContext) -> Result<(), Failure> {
        let unit = &self.stages.list[self.stage()][tag];
        let has_written =
            matches!((&self.phase, &cx.attempt), (Phase::Stage(_, before), Some(it)) if it.writes > *before);
        let result = match ending.and_then(Answer::into_result) {
            Err(Failure::Refused(error)) => ChangeResult::error(error),
            other => other?,
        };
        let results = match result {
            ChangeResult::Transaction(results) if results.len() == unit.places.len() => results,
            // As in Redis, a command with an error does not stop the others. But it must have had no effect.
            result
                if unit.slot().is_none()
                    && !(result.is_error() && (has_written || ChangeRefusal::is_limit(&result))) =>
            {
                vec![result]
            }
            error => return Err(Failure::of_error(error)),
        };
        for (place, result) in unit.places.iter().zip(results) {
            self.result_bytes += result.memory_bytes() + ENCODING_BYTES;
            self.results[*place] = Ok(result);
        }
        let most_bytes = cx.env.limits().change_bytes;
        match self.result_bytes > most_bytes && !self.is_one_command {
            true => Err(Failure::exceeding(Exceeded::ReplyBytes(most_bytes))),
            false => Ok(()),
        }
    }

    /// All queries of a phase have ended. Begins the next one, or returns how the transaction goes on without queries.
    fn advance(&mut self, cx: &mut RunContext) -> Result<Option<Next>, Failure> {
        let failure = cx.attempt.as_mut().and_then(|it| it.failure.take()).or(self.failure.take());
        self.queries.clear();
        self.units = 0..0;
        match (core::mem::replace(&mut self.phase, Phase::Idle), failure) {
            (Phase::Idle, _) => self.begin_attempt(cx)?,
            (Phase::Commit | Phase::Abort(_), _) if self.state == Some(AttemptState::Committed) => {
                return Ok(self.committed(cx));
            }
            (Phase::Resolve, None) => return Ok(Some(self.finish(cx))),
            (Phase::Resolve, Some(failure)) => return Err(failure.in_part()),
            // The record of a committed attempt is soon deleted, so only one that says so proves an abort.
            (Phase::Abort(cause), _)
                if cause.may_be_applied()
                    && self.state.is_none()
                    && !cx.env.bug.is(Bug::MissingRecordIsAbort) =>
            {
                cx.attempt = None;
                return Err(cause);
            }
            (Phase::Abort(cause), _) if self.state.is_none() => self.release(cause, cx),
            (Phase::Abort(cause) | Phase::Release(cause), _)
            | (Phase::Commit, Some(cause @ Failure::Blocked(_))) => {
                return self.retry(cause, cx).map(Some);
            }
            (Phase::Commit, None) => self.release(INTERRUPTED, cx),
            (Phase::Commit, Some(cause)) => return self.abort(cause, cx),
            // Nothing takes effect without the commit.
            (_, Some(Failure::Unknown { .. })) => {
                return self.abort(INTERRUPTED, cx);
            }
            (_, Some(cause)) => return self.abort(cause, cx),
            (Phase::First(unit), None) => {
                self.begin_stage(0, cx);
                // The unit that has run goes to the front.
                if unit != NO_UNIT {
                    self.stages.list[0].swap(0, unit);
                    self.units.start = 1;
                }
            }
            (Phase::Stage(stage, _), None) if stage + 1 < self.stages.list.len() => {
                self.begin_stage(stage + 1, cx)
            }
            (Phase::Stage(..), None) => self.validate(cx),
            (Phase::Validate, None) => return self.commit(cx),
        }
        Ok(None)
    }

    /// The commit validates the primary slot. One further prepare of one key is itself the moment at which everything held.
    fn validate(&mut self, cx: &RunContext) {
        let (attempt, bug) = (open_attempt(cx), cx.env.bug);
        self.phase = Phase::Validate;
        let skips = if attempt.may_have_record { Bug::NoValidationRound } else { Bug::ReadsOnce };
        if attempt.later_keys <= 1 || bug.is(skips) {
            return;
        }
        for slot in
            attempt.slots.keys().filter(|slot| !attempt.may_have_record || **slot != attempt.id.primary)
        {
            let used = used_in(attempt, *slot, bug);
            let key = used.first().map(|it| it.key.clone());
            self.queries.extend(
                key.map(|key| Query::step(key, attempt.id, &LockStep::Validate(used), Impact::Unseen)),
            );
        }
    }

    fn commit(&mut self, cx: &mut RunContext) -> Result<Option<Next>, Failure> {
        let attempt = open_attempt(cx);
        if !attempt.may_have_record {
            return Ok(Some(self.finish(cx)));
        }
        let (used, locked) = (used_in(attempt, attempt.id.primary, cx.env.bug), locked_keys(attempt));
        if let Err(cause) = check_names(&locked) {
            return self.abort(cause, cx);
        }
        let commit = LockStep::End(End { commits: true, used, locked, is_complete: true });
        self.queries.push_back(Query::step(attempt.id.record_key(), attempt.id, &commit, Impact::Decisive));
        (self.phase, self.state) = (Phase::Commit, None);
        Ok(None)
    }

    fn committed(&mut self, cx: &mut RunContext) -> Option<Next> {
        let attempt = cx.attempt.take().expect("it has committed");
        if cx.env.writes_at_majority() {
            cx.transactions.keys.extend(locked_keys(&attempt));
            return Some(self.finish(cx));
        }
        self.queries
            .push_back(Query::Run(Box::new(Finish::at_write_level(attempt.id, locked_keys(&attempt)))));
        self.phase = Phase::Resolve;
        None
    }

    fn abort(&mut self, cause: Failure, cx: &mut RunContext) -> Result<Option<Next>, Failure> {
        let attempt = open_attempt(cx);
        if !attempt.may_have_record {
            return self.retry(cause, cx).map(Some);
        }
        let (locked, is_complete) = (locked_keys(attempt), !attempt.has_unknown_locks);
        // Requests that meet a lock which the record does not list have it released.
        let locked = if check_names(&locked).is_ok() { locked } else { Vec::new() };
        let abort = LockStep::End(End { locked, is_complete, ..End::default() });
        self.queries.push_back(Query::step(attempt.id.record_key(), attempt.id, &abort, Impact::Unseen));
        (self.phase, self.state) = (Phase::Abort(cause), None);
        Ok(None)
    }

    /// An owner that aborts an attempt knows only the keys that the commands name, and prepares may have followed its resolves.
    fn release(&mut self, cause: Failure, cx: &RunContext) {
        let attempt = open_attempt(cx);
        self.queries.push_back(Query::Run(Box::new(Finish::new(
            attempt.id,
            AttemptState::Aborted,
            locked_keys(attempt),
        ))));
        self.phase = Phase::Release(cause);
    }

    /// An attempt has certainly not committed. The next one keeps its age, and first waits at the key that has blocked it.
    fn retry(&mut self, cause: Failure, cx: &mut RunContext) -> Result<Next, Failure> {
        let ended = cx.attempt.take().expect("it has failed").id;
        let cause = if cause.may_be_applied() { INTERRUPTED } else { cause };
        let has_time = ended.retries() < LEAST_ATTEMPTS && cx.env.deadline_ms.is_none()
            || ended.retries() < u16::MAX && cx.env.may_keep_waiting(ended.began_ms(), cx.wall_ms);
        let next = match cause {
            Failure::Blocked(key) if has_time && !self.gives_way => {
                self.stages.primary = key;
                Next::Continue
            }
            Failure::Rejected(Rejected::NotReady | Rejected::ReadTimeout { .. }) if has_time => Next::Sleep,
            cause if cause == INTERRUPTED && has_time => Next::Sleep,
            cause => return Err(cause),
        };
        self.id = Some(ended.id + u128::from(!cx.env.bug.is(Bug::RetryKeepsId)));
        cx.transactions.retries += 1;
        Ok(next)
    }

    fn finish(&mut self, cx: &mut RunContext) -> Next {
        cx.attempt = None;
        cx.transactions.commits += 1;
        match self.results.pop_if(|_| self.is_one_command) {
            Some(Ok(result)) => Next::Done(Answer::Result(result)),
            _ => Next::Done(Answer::Results(take(&mut self.results))),
        }
    }
}

fn open_attempt(cx: &RunContext) -> &OpenAttempt {
    cx.attempt.as_ref().expect("only an idle transaction has no attempt")
}

fn used_in(attempt: &OpenAttempt, slot: Slot, bug: Bug) -> Vec<UsedKey> {
    let used = attempt.slots.get(&slot).into_iter().flat_map(|it| it.used.values());
    used.filter(|it| !(it.is_locked && bug.is(Bug::LocksTrusted))).cloned().collect()
}

fn locked_keys(attempt: &OpenAttempt) -> Vec<Bytes> {
    let used = attempt.slots.values().flat_map(|it| it.used.values());
    used.filter(|it| it.is_locked).map(|it| it.key.clone()).collect()
}

/// The record lists these keys.
fn check_names<'k>(keys: impl IntoIterator<Item = &'k Bytes>) -> Result<(), Failure> {
    match keys.into_iter().map(Bytes::len).sum::<usize>() > LOCKED_NAME_BYTES {
        true => Err(Failure::exceeding(Exceeded::NameBytes(LOCKED_NAME_BYTES))),
        false => Ok(()),
    }
}

impl Procedure for AcrossSlots {
    fn next(&mut self, event: Event, cx: &mut RunContext) -> Result<Next, Failure> {
        let has_room = matches!(event, Event::Ready);
        if let Event::Ended(tag, ending) = event {
            self.open -= 1;
            self.is_renewing &= tag != RENEWAL;
            let failure = if tag == RENEWAL { None } else { self.take(tag, ending, cx).err() };
            self.failure = self.failure.take().or(failure);
        }
        loop {
            let is_pending = matches!(self.phase, Phase::Stage(..) | Phase::Validate);
            if is_pending
                && has_room
                && !self.is_renewing
                && self.failure.is_none()
                && let Some(query) = cx.attempt.as_mut().and_then(|it| it.renewal(cx.wall_ms))
            {
                (self.open, self.is_renewing) = (self.open + 1, true);
                return Ok(Next::Start(RENEWAL, query));
            }
            if self.failure.is_none() && !(self.units.is_empty() && self.queries.is_empty()) {
                if !has_room {
                    return Ok(Next::Continue);
                }
                self.open += 1;
                return Ok(match self.units.next() {
                    Some(unit) => Next::Start(unit, self.stages.list[self.stage()][unit].query()),
                    None => Next::Start(NO_UNIT, self.queries.pop_front().expect("one of the two is left")),
                });
            }
            if self.open > 0 {
                // Each tick may make a renewal due.
                return Ok(if is_pending { Next::Sleep } else { Next::Wait });
            }
            if let Some(next) = self.advance(cx)? {
                return Ok(next);
            }
        }
    }

    fn memory_bytes(&self) -> usize {
        self.stages.bytes + self.result_bytes
    }
}
