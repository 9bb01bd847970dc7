//! Commands on one slot that take effect in their order, in as few changes as the limits allow.

use super::single::{OneChange, procedure_of};
use crate::{
    Call, Change, ChangeResult, Command, Flag, Metric, Weakening,
    change::ChangeRefusal,
    large::PieceSize,
    limits::{CHANGES, ECHO_BYTES, ENCODING_BYTES, SCANS, SHARD_VALUE_BYTES},
    resolve,
    runner::{
        Answer, CommandResult, Ending, Event, Failure, Guards, Impact, Next, Procedure, Query, RunContext,
    },
};
use alloc::{
    collections::{BTreeSet, VecDeque},
    vec::Vec,
};
use bytes::Bytes;
use clockwise_core::{limits::BATCH_KEYS, request::Rejected};
use core::mem::take;

/// One command of a group.
#[derive(Debug)]
pub(crate) struct GroupMember {
    pub(crate) key: Bytes,
    pub(crate) change: Change,
    /// The command, if by itself it needs no majority.
    pub(crate) plain: Option<Command>,
    pub(crate) writes: bool,
    /// The command may go through a whole value, bit by bit.
    scans: bool,
}

impl GroupMember {
    /// `change`: the call as a change of `key`.
    pub(crate) fn new(call: &Call, key: Bytes, change: Change) -> GroupMember {
        let is_plain = !matches!(call.command, Command::Modify { .. } | Command::Steps(_));
        let scans = matches!(call.spec.metric, Metric::Bitcount | Metric::Bitpos);
        GroupMember {
            key,
            change,
            plain: is_plain.then(|| call.command.clone()),
            writes: call.may_write(),
            scans,
        }
    }

    /// A part of a transaction on `anchor` that has come back because it was too large.
    pub(super) fn of_change(anchor: &Bytes, change: Change) -> GroupMember {
        let (key, change) =
            if let Change::On { key, change } = change { (key, *change) } else { (anchor.clone(), change) };
        let writes = match &change {
            Change::Command(args) => !resolve(args).is_ok_and(|spec| spec.has_flag(Flag::ReadOnly)),
            change => !matches!(change, Change::Error { .. }),
        };
        GroupMember { key, change, plain: None, writes, scans: false }
    }

    /// The change of a plain write that keeps its rank among other plain writes.
    fn overwrite(&self) -> Option<Change> {
        match self.plain.as_ref()? {
            Command::Set { value, expiry, .. } => {
                Some(Change::Overwrite { value: Some(value.clone()), expiry: *expiry })
            }
            Command::Delete { keys } if keys.len() == 1 => {
                Some(Change::Overwrite { value: None, expiry: None })
            }
            _ => None,
        }
    }

    fn impact(&self) -> Impact {
        if self.writes { Impact::Write } else { Impact::Read }
    }
}

/// How many commands at the front fit into one change beside these guards.
pub(crate) fn fitting<'a>(members: impl Iterator<Item = &'a GroupMember>, guards: &'a Guards) -> usize {
    let mut keys: BTreeSet<&Bytes> = guards.0.iter().map(|guard| &guard.key).collect();
    let mut bytes: usize = keys.iter().map(|key| key.len() + ENCODING_BYTES).sum();
    let (mut scans, mut anchor) = (0, None);
    let fits = |member: &&'a GroupMember| {
        let is_named = *anchor.get_or_insert(&member.key) != &member.key;
        bytes += member.change.value_bytes() + ENCODING_BYTES + if is_named { member.key.len() } else { 0 };
        scans += usize::from(member.scans);
        keys.insert(&member.key);
        bytes <= ECHO_BYTES && scans <= SCANS && keys.len() < BATCH_KEYS
    };
    members.take(CHANGES.saturating_sub(guards.0.len())).take_while(fits).count()
}

/// What a group promises.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Cohesion {
    /// A whole transaction on one key. It is divided only for a collection in pages.
    OneKey,
    /// A whole transaction. Pieces are a weakening.
    Atomic,
    /// The watched slot of a transaction that is not atomic.
    Guarded,
    /// Another slot of such a transaction. Plain commands run one by one if there is no majority.
    Slot,
    /// Commands of a pipeline, which share changes only to save round trips.
    Pipeline,
}

/// Answers the result of each command.
#[derive(Debug)]
pub(crate) struct CommandGroup {
    rest: VecDeque<GroupMember>,
    cohesion: Cohesion,
    /// `None`: no change has been too large.
    size: Option<PieceSize>,
    /// So many commands are under way as one transaction. 0: the first one runs by itself.
    sent: usize,
    /// So many commands run by themselves, plain ones as plain requests.
    apart: usize,
    /// The proposer knows [`Change::Overwrite`], as far as has been seen.
    overwrites: bool,
    results: Vec<CommandResult>,
    bytes: usize,
}

impl CommandGroup {
    pub(crate) fn new(members: Vec<GroupMember>, cohesion: Cohesion) -> CommandGroup {
        let overwrites = matches!(cohesion, Cohesion::Slot | Cohesion::Pipeline);
        let is_one_request =
            matches!(&members[..], [only] if only.plain.as_ref().is_none_or(Command::has_one_key));
        CommandGroup {
            bytes: members.iter().map(|member| member.change.value_bytes() + size_of_val(member)).sum(),
            rest: members.into(),
            cohesion,
            size: None,
            sent: 0,
            apart: usize::from(overwrites && is_one_request),
            overwrites,
            results: Vec::new(),
        }
    }

    /// A whole transaction that was too large.
    pub(super) fn too_large(members: Vec<GroupMember>) -> CommandGroup {
        CommandGroup {
            size: Some(PieceSize::below(members.len())),
            ..CommandGroup::new(members, Cohesion::Atomic)
        }
    }

    fn send(&mut self, cx: &mut RunContext) -> Result<Next, Failure> {
        let Some(first) = self.rest.front() else {
            return Ok(Next::Done(Answer::Results(take(&mut self.results))));
        };
        let most = if self.apart > 0 { 0 } else { self.size.map_or(usize::MAX, PieceSize::items) };
        let count = fitting(self.rest.iter().take(most), &cx.guards);
        if matches!(self.cohesion, Cohesion::OneKey | Cohesion::Atomic)
            && (count < self.rest.len() || self.size.is_some())
        {
            cx.weaken(Weakening::NonAtomicTransaction)?;
        }
        self.sent = count;
        if count == 0 {
            let plain =
                first.plain.clone().filter(|_| self.apart > 0).and_then(|plain| procedure_of(plain, &cx.env));
            return Ok(match plain {
                Some(procedure) => Next::Ask(Query::Run(procedure)),
                None if self.apart > 0 || cx.guards.is_empty() && first.change.value_bytes() < ECHO_BYTES => {
                    Next::run(OneChange::new(first.key.clone(), first.change.clone(), first.impact()))
                }
                None => Next::run(OneChange::too_large(first.key.clone(), first.change.clone())),
            });
        }
        self.overwrites &= cx.env.allows_batches;
        let (mut used, mut has_used_all) = (BTreeSet::new(), false);
        let changes = self.rest.iter().take(count).map(|member| {
            // A write that a transaction has not seen must win over all that the transaction derives from the key.
            let is_blind = self.cohesion == Cohesion::Pipeline || used.insert(&member.key) && !has_used_all;
            has_used_all |= match &member.change {
                Change::Command(args) if self.cohesion == Cohesion::Slot => {
                    resolve(args).is_ok_and(|spec| spec.has_several_keys())
                }
                change => matches!(change, Change::Eval(_)),
            };
            let overwrite = (self.overwrites && is_blind).then(|| member.overwrite()).flatten();
            overwrite.unwrap_or_else(|| member.change.clone()).on(&member.key, &first.key)
        });
        let impact = self.rest.iter().take(count).find(|member| member.writes).unwrap_or(first).impact();
        Ok(Next::change(&first.key, Change::Transaction(changes.collect()), impact))
    }

    fn finish_first(&mut self, mut result: CommandResult) {
        // A read has no effect that could be unknown.
        if let (Some(GroupMember { writes: false, .. }), &Err(Failure::Unknown { required, acked })) =
            (self.rest.pop_front(), &result)
        {
            result = Err(Failure::Rejected(Rejected::ReadTimeout { required, acked }));
        }
        self.bytes += result.as_ref().map_or(0, ChangeResult::memory_bytes);
        self.results.push(result);
    }

    fn on_single(&mut self, ending: Ending) -> Result<(), Failure> {
        let result = ending.and_then(Answer::into_result);
        let has_begun = !self.results.is_empty();
        match result {
            _ if self.apart > 0 => self.apart -= 1,
            _ if self.cohesion == Cohesion::Pipeline => {}
            Ok(result) if !has_begun && ChangeRefusal::of(&result) == Some(ChangeRefusal::TooLarge) => {
                return Err(Failure::of_error(result));
            }
            // As in Redis, a command with an error does not stop the others.
            Ok(_) | Err(Failure::Refused(_)) => {}
            Err(failure) => return Err(failure),
        }
        self.finish_first(result);
        Ok(())
    }

    /// Returns the query for a command that is too large by itself.
    fn on_transaction(&mut self, ending: Ending, cx: &mut RunContext) -> Result<Option<Next>, Failure> {
        let result = match ending.and_then(Answer::into_result) {
            Ok(ChangeResult::Transaction(results)) if results.len() == self.sent => {
                results.into_iter().for_each(|result| self.finish_first(Ok(result)));
                self.size.iter_mut().for_each(PieceSize::grow);
                return Ok(None);
            }
            Ok(result) => result,
            Err(failure) => return self.on_failure(failure).map(|()| None),
        };
        match (ChangeRefusal::of(&result), self.cohesion) {
            (Some(ChangeRefusal::TooManyBytes), Cohesion::OneKey) => Err(Failure::of_error(result)),
            (Some(ChangeRefusal::TooLarge | ChangeRefusal::TooManyBytes), _) => self.shrink(cx),
            (Some(ChangeRefusal::UnknownCommand), Cohesion::Slot) if take(&mut self.overwrites) => Ok(None),
            _ => self.on_failure(Failure::of_error(result)).map(|()| None),
        }
    }

    fn shrink(&mut self, cx: &mut RunContext) -> Result<Option<Next>, Failure> {
        cx.work_bytes += SHARD_VALUE_BYTES + 1;
        match &mut self.size {
            Some(size) => _ = size.shrink(self.sent),
            None => self.size = Some(PieceSize::below(self.sent)),
        }
        if take(&mut self.sent) > 1 {
            return Ok(None);
        }
        if matches!(self.cohesion, Cohesion::OneKey | Cohesion::Atomic) {
            cx.weaken(Weakening::NonAtomicTransaction)?;
        }
        Ok(self
            .rest
            .front()
            .map(|first| Next::run(OneChange::too_large(first.key.clone(), first.change.clone()))))
    }

    fn on_failure(&mut self, failure: Failure) -> Result<(), Failure> {
        let is_unavailable = failure.lacks_majority() || failure == Failure::Rejected(Rejected::NotReady);
        match self.cohesion {
            Cohesion::Pipeline if failure.may_be_applied() => {
                (0..self.sent).for_each(|_| self.finish_first(Err(failure.clone())))
            }
            // Each command gets the reply that it would get without its neighbours.
            Cohesion::Pipeline => self.apart = self.sent,
            Cohesion::Slot if is_unavailable && self.rest.iter().all(|member| member.plain.is_some()) => {
                self.apart = self.rest.len()
            }
            _ => return Err(failure),
        }
        Ok(())
    }
}

impl Procedure for CommandGroup {
    fn next(&mut self, event: Event, cx: &mut RunContext) -> Result<Next, Failure> {
        match event {
            Event::Ready => {}
            Event::Ended(_, ending) if self.sent == 0 => self.on_single(ending)?,
            Event::Ended(_, ending) => {
                if let Some(next) = self.on_transaction(ending, cx)? {
                    return Ok(next);
                }
            }
        }
        self.send(cx)
    }

    fn memory_bytes(&self) -> usize {
        self.bytes
    }
}
