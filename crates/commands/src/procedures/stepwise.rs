//! Runs [`Steps`], which know only whole values, on keys of any slots and values of any size.

use crate::{
    Change, ChangeResult, Step, StepOutcome, Steps,
    large::{Pieces, ReadWhole, StoreWhole},
    limits::SHARD_VALUE_BYTES,
    runner::{Answer, Event, Failure, Impact, Next, Procedure, ReadFor, RunContext},
};
use alloc::collections::BTreeMap;
use bytes::Bytes;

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
}

impl Stepwise {
    pub(super) fn new(steps: Steps) -> Stepwise {
        Stepwise { steps, key: Bytes::new(), pieces: None, digests: BTreeMap::new(), has_begun: false }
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
            read => read.into_value(cx.wall_ms).map(StepOutcome::Value),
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
        if !core::mem::replace(&mut self.has_begun, true) && matches!(self.steps, Steps::Restore(_)) {
            // A short payload may be a large collection that is compressed.
            cx.work_bytes += SHARD_VALUE_BYTES + 1;
            cx.is_patient = true;
            return Ok(Next::Continue);
        }
        let outcome = match (event, self.pieces.take()) {
            (Event::Ready, _) => StepOutcome::Begun,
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
        let purpose = if self.steps.writes() { ReadFor::Write } else { ReadFor::Derivation };
        Ok(match step {
            Step::Read(key) if self.steps.needs_items() => {
                self.key = key.clone();
                Next::run(ReadWhole::new(key, purpose))
            }
            Step::Read(key) => Next::read(&key, purpose),
            Step::Change(key, change) => self.write(key, change),
            Step::Pause => Next::Yield,
            Step::Reply(reply) => Next::reply(reply),
        })
    }

    fn memory_bytes(&self) -> usize {
        self.steps.memory_bytes()
    }
}
