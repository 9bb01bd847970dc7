//! Runs [`Steps`], which know only whole values, on keys of any slots and values of any size.

use crate::{
    Change, ChangeResult, PagedChange, Step, StepOutcome, Steps, Weakening,
    change::ChangeRefusal,
    collection::{Collection, ValueType},
    compound::Extent,
    limits::SHARD_VALUE_BYTES,
    procedures::paged::{Pieces, ReadWhole, StoreWhole},
    runner::{Answer, Event, Failure, Impact, Next, Procedure, ReadFor, RunContext},
};
use alloc::{collections::BTreeMap, vec::Vec};
use bytes::Bytes;
use clockwise_core::{Knob, changes::change::Entry, knob, protocol::request::Rejected};
use clockwise_wire::resp::{Args, Reply};

/// The longest command that is sent as one read.
const ONE_READ_BYTES: Knob = knob!(ONE_READ_BYTES, 2 * 1024 * 1024, 16..=256);

#[derive(Debug)]
pub(super) struct Stepwise {
    steps: Steps,
    /// The key of the last step.
    key: Bytes,
    /// The change of the last step, if it can run in pieces.
    pieces: Option<Pieces>,
    /// For a key and the digest of its whole value: the digest of the root, which is what the proposer compares.
    digests: BTreeMap<(Bytes, u128), u128>,
    has_begun: bool,
    /// The command is under way as one change.
    is_one_read: bool,
    /// That read has failed, so the sources of one slot are read separately.
    is_key_by_key: bool,
}

impl Stepwise {
    pub(super) fn new(steps: Steps) -> Stepwise {
        Stepwise {
            steps,
            key: Bytes::new(),
            pieces: None,
            digests: BTreeMap::new(),
            has_begun: false,
            is_one_read: false,
            is_key_by_key: false,
        }
    }

    fn outcome_of(&mut self, answer: Answer, cx: &RunContext) -> Result<StepOutcome, Failure> {
        if let Answer::Whole(Some(value), Some(root)) = &answer
            && self.steps.compares_values()
        {
            self.digests.insert((self.key.clone(), value.digest()), root.digest());
        }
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
        (cx.env.reads_in_changes() && args.frame_bytes() <= ONE_READ_BYTES.get())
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

    fn read(&mut self, key: Bytes) -> Next {
        let purpose = if self.steps.writes() { ReadFor::Write } else { ReadFor::Derivation };
        self.key = key.clone();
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

    fn write(&mut self, key: Bytes, mut change: Change) -> Next {
        if let Change::Transaction(changes) = &mut change
            && let Some(Change::IfUnchanged { digest: Some(digest) }) = changes.first_mut()
            && let Some(root) = self.digests.get(&(key.clone(), *digest))
        {
            *digest = *root;
        }
        self.pieces = if let Change::Command(args) = &change { Pieces::of(&key, args) } else { None };
        Next::run(StoreWhole::new(key, change, Impact::Conditional))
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
        self.is_key_by_key |= self.is_one_read && !self.steps.writes();
        let outcome = match (event, self.pieces.take()) {
            (Event::Ready, _) => StepOutcome::Begun,
            (Event::Ended(_, ending), _) if core::mem::take(&mut self.is_one_read) => match ending {
                Ok(Answer::Result(result)) if self.steps.writes() => self.on_selected(result),
                Ok(Answer::Result(result)) if !result.is_error() => {
                    return Ok(Next::Done(Answer::Result(result)));
                }
                // Separate reads take sources of any size, and need no space and perhaps no majority. They find any other error again.
                Ok(_) | Err(Failure::Rejected(Rejected::RecordTooLarge | Rejected::DiskFull)) => {
                    StepOutcome::Begun
                }
                Err(failure) if cx.env.read.strict && !self.steps.writes() => return Err(failure),
                Err(failure) if failure.is_unavailable() => StepOutcome::Begun,
                Err(failure) => return Err(failure),
            },
            (Event::Ended(_, Ok(Answer::Result(ChangeResult::TooLarge(_)))), Some(pieces)) => {
                return Ok(Next::run(pieces));
            }
            (Event::Ended(_, ending), _) => self.outcome_of(ending?, cx)?,
        };
        let step = self.steps.next(outcome);
        // Many small sources add up. The other commands hold few values, or must not pay for a thread with each small step.
        if matches!(self.steps, Steps::Derive(_)) {
            cx.work_bytes = cx.work_bytes.max(self.memory_bytes());
        }
        Ok(match step {
            Step::Read(key) => self.read(key),
            Step::Change(key, change) => self.write(key, change),
            Step::Pause => Next::Yield,
            Step::Reply(reply) => {
                if self.is_key_by_key && !matches!(reply, Reply::Error(_)) {
                    cx.weaken(Weakening::KeyByKey)?;
                }
                Next::reply(reply)
            }
        })
    }

    fn memory_bytes(&self) -> usize {
        self.steps.memory_bytes()
    }
}
