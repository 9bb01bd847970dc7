//! Commands on one slot that take effect in their order, in as few changes as the limits allow.

use super::{
    single::{OneChange, procedure_of},
    validation::Validation,
};
use crate::{
    Call, Change, ChangeResult, Command, Exceeded, Flag, Weakening,
    apply::named_keys,
    change::{
        ChangeRefusal,
        piece::{OVERTAKEN, envelope_bytes},
    },
    limits::{
        ChangeLimits, ENCODING_BYTES, PIECE_ITEMS, PIECE_RESTARTS, ROUND_RESULT_BYTES, SHARD_VALUE_BYTES,
    },
    procedures::paged::PieceSize,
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
use clockwise_core::{protocol::request::Rejected, records::slot::Slot};
use core::mem::take;

/// The reply of each command that is left. A client must not repeat the whole transaction, so the code is not `TRYAGAIN`.
const CUT_SHORT: &str = "ERR this command was not applied: its transaction is too large to be atomic, and a key has been written by \
    another client or has expired between two pieces";

/// One command of a group.
#[derive(Debug)]
pub(crate) struct GroupMember {
    pub(crate) key: Bytes,
    pub(crate) change: Change,
    /// The command, if by itself it needs no majority.
    pub(crate) plain: Option<Command>,
    pub(crate) writes: bool,
}

impl GroupMember {
    /// `change`: the call as a change of `key`.
    pub(crate) fn new(call: &Call, key: Bytes, change: Change) -> GroupMember {
        let is_plain = !matches!(call.command, Command::Modify { .. } | Command::Steps(_));
        GroupMember { key, change, plain: is_plain.then(|| call.command.clone()), writes: call.may_write() }
    }

    /// A part of a transaction on `anchor` that has come back because it was too large.
    pub(super) fn of_change(anchor: &Bytes, change: Change) -> GroupMember {
        let (key, change) =
            if let Change::On { key, change } = change { (key, *change) } else { (anchor.clone(), change) };
        let writes = match &change {
            Change::Command(args) => !resolve(args).is_ok_and(|spec| spec.has_flag(Flag::ReadOnly)),
            change => !matches!(change, Change::Error { .. }),
        };
        GroupMember { key, change, plain: None, writes }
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

    /// Runs a command that is too large by itself. `error` names the limit.
    fn divide(&self, error: Bytes) -> Next {
        Next::run(OneChange::too_large(self.key.clone(), self.change.clone(), error))
    }

    /// A read has no effect that could be unknown.
    pub(super) fn result(&self, result: CommandResult) -> CommandResult {
        match result {
            Err(Failure::Unknown { required, acked }) if !self.writes => {
                Err(Failure::Rejected(Rejected::ReadTimeout { required, acked }))
            }
            result => result,
        }
    }

    fn impact(&self) -> Impact {
        if self.writes { Impact::Write } else { Impact::Read }
    }
}

/// How many commands at the front fit into one change beside these guards.
pub(crate) fn fitting<'a>(
    members: impl Iterator<Item = &'a GroupMember>,
    guards: &'a Guards,
    limits: &ChangeLimits,
) -> usize {
    let mut keys: BTreeSet<&Bytes> = guards.0.iter().map(|guard| &guard.key).collect();
    let has_few_keys = members.size_hint().1.is_some_and(|count| count + keys.len() < limits.batch_keys);
    let mut bytes: usize = guards.0.iter().map(|guard| guard.bytes() + ENCODING_BYTES).sum();
    let mut anchor = None;
    let fits = |member: &&'a GroupMember| {
        let is_named = *anchor.get_or_insert(&member.key) != &member.key;
        bytes += member.change.value_bytes() + ENCODING_BYTES + if is_named { member.key.len() } else { 0 };
        if !has_few_keys {
            keys.insert(&member.key);
        }
        bytes <= limits.echo_bytes() && keys.len() < limits.batch_keys
    };
    members.take(limits.commands.saturating_sub(guards.0.len())).take_while(fits).count()
}

/// The limit because of which not all commands are [`fitting`].
pub(crate) fn passed_limit<'a>(
    members: impl Iterator<Item = &'a GroupMember> + Clone,
    guards: &'a Guards,
    limits: &ChangeLimits,
) -> Exceeded {
    let count = fitting(members.clone(), guards, limits);
    let mut with_any_keys = *limits;
    with_any_keys.batch_keys = usize::MAX;
    if count + guards.0.len() >= limits.commands {
        Exceeded::Commands(limits.commands)
    } else if fitting(members, guards, &with_any_keys) > count {
        Exceeded::Keys(limits.batch_keys)
    } else {
        Exceeded::RequestBytes(limits.change_bytes)
    }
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

/// The state of a transaction in pieces that has a read set.
#[derive(Debug)]
struct CheckedPieces {
    slot: Slot,
    has_written: bool,
    /// The commands since the last piece that has written. A conflict takes their results back.
    unconfirmed: Vec<GroupMember>,
    /// The [`Validation`] before the next piece has begun, ...
    is_validated: bool,
    /// ... and has not ended.
    is_validating: bool,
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
    /// The first command is too large by itself, with this error.
    oversized: Option<Bytes>,
    checked: Option<CheckedPieces>,
    restarts: usize,
    results: Vec<CommandResult>,
    bytes: usize,
}

impl CommandGroup {
    pub(crate) fn new(members: Vec<GroupMember>, cohesion: Cohesion) -> CommandGroup {
        let is_one_request =
            matches!(&members[..], [only] if only.plain.as_ref().is_none_or(Command::has_one_key));
        CommandGroup {
            bytes: members.iter().map(|member| member.change.value_bytes() + size_of_val(member)).sum(),
            rest: members.into(),
            cohesion,
            size: None,
            sent: 0,
            apart: usize::from(is_one_request && matches!(cohesion, Cohesion::Slot | Cohesion::Pipeline)),
            oversized: None,
            checked: None,
            restarts: 0,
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

    /// How many commands the next change has. Begins the read set if these are not all.
    fn next_count(&mut self, cx: &mut RunContext) -> Result<usize, Failure> {
        if self.apart > 0 {
            return Ok(0);
        }
        let Some(first) = self.rest.front() else { return Ok(0) };
        let most = if self.oversized.is_some() { 0 } else { self.size.map_or(usize::MAX, PieceSize::items) };
        let mut limits = *cx.env.limits();
        if self.checked.is_none() {
            let count = fitting(self.rest.iter().take(most), &cx.guards, &limits);
            if count == self.rest.len() && self.size.is_none() || self.cohesion == Cohesion::Pipeline {
                return Ok(count);
            }
            if matches!(self.cohesion, Cohesion::OneKey | Cohesion::Atomic) {
                if cx.env.is_namespaced() {
                    cx.exceeded = Some(passed_limit(self.rest.iter(), &cx.guards, &limits).text().into());
                }
                cx.weaken(Weakening::NonAtomicTransaction)?;
            }
            let slot = Slot::of(&first.key);
            if self.rest.len() == 1 || !cx.read_sets.begin(slot, Some(named_keys), &cx.env) {
                return Ok(count);
            }
            self.checked = Some(CheckedPieces {
                slot,
                has_written: false,
                unconfirmed: Vec::new(),
                is_validated: false,
                is_validating: false,
            });
        }
        limits.change_bytes -= envelope_bytes(limits.batch_keys);
        // The transaction is not atomic anyway, so a piece need not hold up others for long.
        Ok(fitting(self.rest.iter().take(most.min(PIECE_ITEMS.get())), &cx.guards, &limits))
    }

    /// Whether the next piece may write. `count`: as in `sent`.
    fn writes(&self, count: usize) -> bool {
        self.rest.iter().take(count.max(1)).any(|member| member.writes)
    }

    /// A piece compares only its own keys. All others are compared before the first write, and at the end.
    fn validation(&mut self, count: usize, cx: &RunContext) -> Option<Validation> {
        let writes = self.writes(count);
        let checked = self.checked.as_mut().filter(|checked| !checked.is_validated)?;
        // A script may use any key, also one whose note does not fit into its envelope.
        let lacks_notes = !cx.read_sets.fit(checked.slot, &cx.env)
            && self.rest.iter().take(count).any(|member| matches!(member.change, Change::Eval(_)));
        let is_due = match self.rest.len() {
            0 => !checked.unconfirmed.is_empty(),
            left => writes && (!checked.has_written || lacks_notes || count.max(1) == left),
        };
        let mut keys = if is_due { cx.read_sets.unwritten(checked.slot).collect() } else { Vec::new() };
        // A command that runs by itself may read without a change, which would leave no note.
        if let (0, Some(first)) = (count, self.rest.front()) {
            named_keys(&first.key, &first.change, &mut |key, uses| {
                if uses.reads {
                    keys.push(key.clone());
                }
            });
        }
        (checked.is_validated, checked.is_validating) = (!keys.is_empty(), !keys.is_empty());
        checked.is_validating.then(|| Validation::new(keys))
    }

    /// Starts again if nothing is written yet. Otherwise the client needs the replies so far, which may hold what was deleted.
    fn on_overtaken(&mut self, ending: Ending, cx: &mut RunContext) -> Result<(), Failure> {
        if !ending.as_ref().is_err_and(|failure| !failure.may_be_applied()) {
            self.finish([ending.and_then(Answer::into_result)]);
        }
        let CheckedPieces { has_written, unconfirmed, .. } = self.end_checks(cx).expect("it has a read set");
        for member in unconfirmed.into_iter().rev() {
            self.bytes -= self.results.pop().and_then(Result::ok).map_or(0, |result| result.memory_bytes());
            self.rest.push_front(member);
        }
        if has_written {
            self.results.extend(self.rest.drain(..).map(|_| Err(Failure::Refused(CUT_SHORT.into()))));
        } else if self.restarts == PIECE_RESTARTS {
            return Err(Failure::Refused(OVERTAKEN.into()));
        }
        (self.restarts, self.oversized) = (self.restarts + 1, None);
        Ok(())
    }

    fn end_checks(&mut self, cx: &mut RunContext) -> Option<CheckedPieces> {
        self.checked.take().inspect(|checked| cx.read_sets.end(checked.slot))
    }

    fn on_ending(&mut self, ending: Ending, cx: &mut RunContext) -> Result<(), Failure> {
        if let Some(checked) = &mut self.checked {
            if cx.read_sets.is_overtaken(checked.slot) {
                return self.on_overtaken(ending, cx);
            }
            if take(&mut checked.is_validating) {
                return ending.map(drop);
            }
        }
        if self.sent == 0 { self.on_single(ending) } else { self.on_transaction(ending, cx) }
    }

    fn send(&mut self, cx: &mut RunContext) -> Result<Next, Failure> {
        if self.cohesion == Cohesion::Pipeline && cx.reply_room.is_some() && !self.rest.is_empty() {
            let bytes = self.results.iter().flatten().map(ChangeResult::memory_bytes).sum();
            if bytes >= ROUND_RESULT_BYTES.get() {
                self.bytes -= bytes;
                return Ok(Next::Pause(take(&mut self.results), bytes));
            }
        }
        if self.apart > 0 {
            self.end_checks(cx);
        }
        let count = self.next_count(cx)?;
        if let Some(validation) = self.validation(count, cx) {
            return Ok(Next::run(validation));
        }
        let Some(first) = self.rest.front() else {
            return Ok(Next::Done(Answer::Results(take(&mut self.results))));
        };
        self.sent = count;
        if let Some(error) = self.oversized.take() {
            return Ok(first.divide(error));
        }
        if count == 0 {
            let plain = match &first.plain {
                Some(plain) if self.apart > 0 => procedure_of(plain.clone()),
                _ => None,
            };
            return Ok(match plain {
                Some(procedure) => Next::Ask(Query::Run(procedure)),
                None if self.apart > 0
                    || self.checked.is_none()
                        && cx.guards.is_empty()
                        && first.change.value_bytes() < cx.env.limits().echo_bytes() =>
                {
                    Next::run(OneChange::new(first.key.clone(), first.change.clone(), first.impact()))
                }
                None => first.divide(Exceeded::RequestBytes(cx.env.limits().change_bytes).text().into()),
            });
        }
        // A namespace has no plain writes to rank, and a preview could not take an overwrite back.
        let overwrites =
            matches!(self.cohesion, Cohesion::Slot | Cohesion::Pipeline) && !cx.env.is_namespaced();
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
            let overwrite = (overwrites && is_blind).then(|| member.overwrite()).flatten();
            overwrite.unwrap_or_else(|| member.change.clone()).on(&member.key, &first.key)
        });
        let impact = self.rest.iter().take(count).find(|member| member.writes).unwrap_or(first).impact();
        let change = Change::Transaction(changes.collect());
        Ok(match cx.env.is_namespaced() {
            // It may need listings.
            true => Next::run(OneChange::new(first.key.clone(), change, impact)),
            false => Next::change(&first.key, change, impact),
        })
    }

    /// Takes the results of the commands that are under way.
    fn finish(&mut self, results: impl IntoIterator<Item = CommandResult>) {
        let writes = self.writes(self.sent);
        for result in results {
            let member = self.rest.pop_front().expect("each result has a command");
            let result = member.result(result);
            self.bytes += result.as_ref().map_or(0, ChangeResult::memory_bytes);
            self.results.push(result);
            if let Some(checked) = &mut self.checked {
                (checked.has_written, checked.is_validated) = (checked.has_written || writes, false);
                if writes { checked.unconfirmed.clear() } else { checked.unconfirmed.push(member) }
            }
        }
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
        self.finish([result]);
        Ok(())
    }

    fn on_transaction(&mut self, ending: Ending, cx: &mut RunContext) -> Result<(), Failure> {
        let result = match ending.and_then(Answer::into_result) {
            Ok(ChangeResult::Transaction(results)) if results.len() == self.sent => {
                self.finish(results.into_iter().map(Ok));
                self.size.iter_mut().for_each(PieceSize::grow);
                return Ok(());
            }
            Ok(result) => result,
            Err(failure) => return self.on_failure(failure),
        };
        match (ChangeRefusal::of(&result), self.cohesion) {
            _ if cx.env.is_namespaced() => Err(Failure::of_error(result)),
            (Some(ChangeRefusal::TooManyBytes), Cohesion::OneKey) => Err(Failure::of_error(result)),
            (Some(ChangeRefusal::TooLarge | ChangeRefusal::TooManyBytes), _) => {
                self.shrink(Failure::of_error(result).text().into(), cx);
                Ok(())
            }
            _ => self.on_failure(Failure::of_error(result)),
        }
    }

    fn shrink(&mut self, error: Bytes, cx: &mut RunContext) {
        cx.work_bytes += SHARD_VALUE_BYTES + 1;
        match &mut self.size {
            Some(size) => _ = size.shrink(self.sent),
            None => self.size = Some(PieceSize::below(self.sent)),
        }
        if take(&mut self.sent) == 1 {
            self.oversized = Some(error);
            self.checked.iter_mut().for_each(|checked| checked.is_validated = false);
        }
    }

    fn on_failure(&mut self, failure: Failure) -> Result<(), Failure> {
        match self.cohesion {
            Cohesion::Pipeline if failure.may_be_applied() => {
                self.finish(core::iter::repeat_n(Err(failure), self.sent))
            }
            // Each command gets the reply that it would get if it ran alone.
            Cohesion::Pipeline => self.apart = self.sent,
            Cohesion::Slot
                if failure.is_unavailable() && self.rest.iter().all(|member| member.plain.is_some()) =>
            {
                self.apart = self.rest.len()
            }
            _ => return Err(failure),
        }
        Ok(())
    }
}

impl Procedure for CommandGroup {
    fn next(&mut self, event: Event, cx: &mut RunContext) -> Result<Next, Failure> {
        let next = match event {
            Event::Ready => self.send(cx),
            Event::Ended(_, ending) => self.on_ending(ending, cx).and_then(|()| self.send(cx)),
        };
        if matches!(next, Ok(Next::Done(_)) | Err(_)) {
            self.end_checks(cx);
        }
        next
    }

    fn memory_bytes(&self) -> usize {
        self.bytes
    }
}
