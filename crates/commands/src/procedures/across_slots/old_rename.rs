//! Ends a `RENAME` that a release up to 0.6 has left unfinished. That had parked the value under a hidden key, beside an intent.
//!
//! A value that has reached its destination is dropped. Any other one goes to the destination if that is unchanged and has not refused
//! it, or else to the source if that is empty, or else to the conflict key.

use crate::{
    Change, Rename, Steps,
    procedures::stepwise::procedure_of_steps,
    runner::{Answer, Event, Failure, Impact, Next, Procedure, Query, ReadFor, RunContext},
};
use alloc::vec;
use bytes::Bytes;
use clockwise_core::{
    changes::rename::{RenameIntent, STORED},
    records::key::{self, TransactionKey},
};
use clockwise_wire::resp::Reply;

/// What the open query is about.
#[derive(Clone, Copy, Debug)]
enum Step {
    Intent,
    Receipt,
    Destination,
    Source,
    Move,
    Clean,
}

/// The steps of one transaction. Answers the name that the value has got, or null.
#[derive(Debug)]
pub(super) struct OldRename {
    key: Bytes,
    intent: RenameIntent,
    step: Step,
    name: Option<Bytes>,
}

impl OldRename {
    pub(super) fn new(key: Bytes) -> OldRename {
        OldRename { key, intent: RenameIntent::default(), step: Step::Intent, name: None }
    }

    fn move_to(&mut self, to: Bytes) -> (Step, Next) {
        self.name = Some(to.slice_ref(key::name(&to)));
        let rename = Rename::new(self.intent.key(TransactionKey::RenameValue), to, false);
        (Step::Move, Next::Ask(Query::Run(procedure_of_steps(Steps::Rename(rename), None))))
    }

    fn clean(&self) -> (Step, Next) {
        let parked = Change::Delete.on(&self.intent.key(TransactionKey::RenameValue), &self.key);
        (
            Step::Clean,
            Next::change(&self.key, Change::Transaction(vec![Change::Delete, parked]), Impact::Write),
        )
    }

    fn after(&mut self, answer: Answer, wall_ms: u64) -> Result<(Step, Next), Failure> {
        let read = |step, key: &Bytes| (step, Next::read(key, ReadFor::Write));
        let value = match (self.step, answer) {
            // The value may have expired. After any other error it must stay.
            (Step::Move, Answer::Result(result))
                if result.is_error() && result != Rename::no_such_key().into() =>
            {
                return Err(Failure::of_error(result));
            }
            (Step::Move | Step::Clean, _) => None,
            (_, read) => read.into_value(wall_ms)?,
        };
        Ok(match (self.step, value) {
            (Step::Intent, Some(value)) => {
                self.intent = RenameIntent::decode(&self.key, value.bytes).ok_or_else(Failure::mismatch)?;
                read(Step::Receipt, &self.intent.key(TransactionKey::RenameReceipt))
            }
            (Step::Intent | Step::Clean, _) => {
                (Step::Clean, Next::reply(self.name.take().map_or(Reply::Null, Reply::Bulk)))
            }
            (Step::Receipt, None) => read(Step::Destination, &self.intent.to),
            (Step::Receipt, Some(receipt)) if receipt.bytes == STORED => self.clean(),
            (Step::Destination, value)
                if value.as_ref().is_none_or(|it| Some(it.digest()) == self.intent.replaced) =>
            {
                self.move_to(self.intent.to.clone())
            }
            (Step::Receipt | Step::Destination, _) => read(Step::Source, &self.intent.from),
            (Step::Source, None) => self.move_to(self.intent.from.clone()),
            (Step::Source, Some(_)) => self.move_to(self.intent.conflict_key()),
            (Step::Move, _) => self.clean(),
        })
    }
}

impl Procedure for OldRename {
    fn next(&mut self, event: Event, cx: &mut RunContext) -> Result<Next, Failure> {
        let Event::Ended(_, ending) = event else { return Ok(Next::read(&self.key, ReadFor::Write)) };
        let (step, next) = self.after(ending?, cx.wall_ms)?;
        self.step = step;
        Ok(next)
    }
}
