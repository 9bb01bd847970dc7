//! Runs [`Steps`], which know only whole values, on keys of any slots and values of any size.

use super::stream_turn::StreamTurn;
use crate::{
    Change, ChangeResult, PagedChange, Step, StepOutcome, Steps,
    change::ChangeRefusal,
    collection::{Collection, ValueType},
    compound::Extent,
    limits::SHARD_VALUE_BYTES,
    procedures::paged::{ReadWhole, StoreWhole},
    runner::Query,
    runner::{Answer, Event, Failure, Impact, Next, Procedure, ReadFor, RunContext},
};
use alloc::{boxed::Box, vec::Vec};
use bytes::Bytes;
use clockwise_core::{Knob, changes::change::Entry, knob, protocol::request::Rejected};
use clockwise_wire::resp::{Args, Reply};

/// The longest command that is sent as one read.
const ONE_READ_BYTES: Knob = knob!(ONE_READ_BYTES, 2 * 1024 * 1024, 16..=256);

/// Makes a transaction of some steps.
type Atomically = fn(Steps) -> Box<dyn Procedure>;

/// `atomically` is `None` if the steps run within a transaction.
pub(super) fn procedure_of_steps(steps: Steps, atomically: Option<Atomically>) -> Box<dyn Procedure> {
    match &steps {
        Steps::Pop(pop) if let Some(read) = &pop.streams => Box::new(StreamTurn::new(pop, read, None)),
        _ => Box::new(Stepwise {
            steps,
            atomically,
            has_begun: false,
            is_one_read: false,
            is_transaction: false,
        }),
    }
}

#[derive(Debug)]
struct Stepwise {
    steps: Steps,
    atomically: Option<Atomically>,
    has_begun: bool,
    /// The command is under way as one change.
    is_one_read: bool,
    /// That read was too large, and the command is under way as a transaction.
    is_transaction: bool,
}

impl Stepwise {
    fn outcome_of(&mut self, answer: Answer, cx: &RunContext) -> Result<StepOutcome, Failure> {
        match answer {
            Answer::Result(result @ ChangeResult::TooLarge(_)) => Err(Failure::of_error(result)),
            Answer::Result(result) => Ok(StepOutcome::Changed(result)),
            read if self.steps.stores_sources() => read.into_source(cx.wall_ms).map(StepOutcome::Value),
            read => read.into_value(cx.wall_ms).map(StepOutcome::Value),
        }
    }

    /// The whole command as one change that only reads, so that all its sources are from one moment. Or the selection from its source.
    fn as_one_read(&self, cx: &RunContext) -> Option<Next> {
        let Steps::Derive(derivation) = &self.steps else { return None };
        let selection = if derivation.reads_destination() { None } else { derivation.selection_in_pages() };
        let (key, args) =
            selection.map(|(key, selection)| (key, &selection.args)).or(derivation.as_read_of_slot())?;
        let change = |args| {
            if selection.is_some() { PagedChange::Select { args }.into() } else { Change::Command(args) }
        };
        let is_local = !self.steps.writes() && cx.env.is_below_majority(ReadFor::Derivation);
        (cx.env.reads_in_changes() && !is_local && args.frame_bytes() <= ONE_READ_BYTES.get())
            .then(|| Next::change(key, change(args.clone()), Impact::Unseen))
    }

    /// Takes the result of [`PagedChange::Select`]. If the proposer could not select, the steps read the whole source.
    fn on_selected(&mut self, result: ChangeResult) -> StepOutcome {
        if result.is_error() && ChangeRefusal::of(&result).is_none() {
            return StepOutcome::Changed(result);
        }
        let selected = match result.into_reply() {
            Reply::Null => Some(Collection::empty(ValueType::SortedSet)),
            Reply::Bulk(bytes) => Collection::of(&Entry::new(bytes, None, true)),
            _ => None,
        };
        if let (Steps::Derive(derivation), Some(selected)) = (&mut self.steps, selected) {
            derivation.take_selected(selected);
        }
        StepOutcome::Begun
    }

    /// The sources of one slot must be from one moment, although they do not fit into one change.
    fn too_large(&mut self, error: ChangeResult, cx: &RunContext) -> Result<Next, Failure> {
        let Some(atomically) = self.atomically.filter(|_| !cx.env.is_namespaced()) else {
            return Err(Failure::of_error(error));
        };
        self.is_transaction = true;
        Ok(Next::Ask(Query::Run(atomically(self.steps.clone()))))
    }

    fn read(&self, key: Bytes) -> Next {
        let purpose = if self.steps.writes() { ReadFor::Write } else { ReadFor::Derivation };
        match self.steps.extent() {
            // Only a namespace has long strings, and there the command is one change.
            Extent::Root | Extent::String => Next::read(&key, purpose),
            Extent::Whole => Next::run(ReadWhole::new(key, purpose)),
            Extent::Members(members) => {
                let words = [&b"smismember"[..], &key].into_iter().chain(members.iter().map(|item| item.key));
                let lookup = Args::from_slices(&words.collect::<Vec<_>>());
                Next::run(ReadWhole::new(key, purpose).only(lookup))
            }
        }
    }
}

impl Procedure for Stepwise {
    fn next(&mut self, event: Event, cx: &mut RunContext) -> Result<Next, Failure> {
        let begins = !core::mem::replace(&mut self.has_begun, true);
        if begins && let Some(next) = self.as_one_read(cx) {
            self.is_one_read = true;
            return Ok(next);
        }
        if begins && matches!(self.steps, Steps::Restore(_)) {
            // A short payload may be a large collection that is compressed.
            cx.work_bytes += SHARD_VALUE_BYTES + 1;
            cx.retries_overload = true;
            return Ok(Next::Continue);
        }
        let outcome = match event {
            Event::Ended(_, ending) if self.is_transaction => return ending.map(Next::Done),
            Event::Ready => StepOutcome::Begun,
            Event::Ended(_, ending) if core::mem::take(&mut self.is_one_read) => match ending {
                Ok(Answer::Result(result)) if self.steps.writes() => self.on_selected(result),
                Ok(Answer::Result(result)) if !result.is_error() => {
                    return Ok(Next::Done(Answer::Result(result)));
                }
                Ok(Answer::Result(result))
                    if ChangeRefusal::is_limit(&result) && self.atomically.is_some() =>
                {
                    return self.too_large(result, cx);
                }
                Err(Failure::Rejected(Rejected::RecordTooLarge)) if !self.steps.writes() => {
                    return self.too_large(ChangeResult::error(Failure::batch_too_large().text()), cx);
                }
                // Separate reads take sources of any size, and need no space and perhaps no majority. They find any other error again.
                Ok(_) => StepOutcome::Begun,
                Err(failure)
                    if matches!(failure, Failure::Rejected(Rejected::DiskFull))
                        || failure.is_unavailable() && (!cx.env.read.strict || self.steps.writes()) =>
                {
                    cx.transactions.key_by_key += u32::from(!self.steps.writes());
                    StepOutcome::Begun
                }
                Err(failure) => return Err(failure),
            },
            Event::Ended(_, ending) => self.outcome_of(ending?, cx)?,
        };
        let step = self.steps.next(outcome);
        // Many small sources add up. The other commands hold few values, or must not pay for a thread with each small step.
        if matches!(self.steps, Steps::Derive(_)) {
            cx.work_bytes = cx.work_bytes.max(self.memory_bytes());
        }
        Ok(match step {
            Step::Read(key) => self.read(key),
            Step::Change(key, change) => Next::run(StoreWhole::new(key, change, Impact::Conditional)),
            Step::Pause => Next::Yield,
            Step::Reply(reply) => Next::reply(reply),
        })
    }

    fn memory_bytes(&self) -> usize {
        self.steps.memory_bytes()
    }
}
