//! `RENAME` and `RENAMENX` across slots (`docs/internals/runner.md`).
//!
//! One batch *parks* the value under a hidden key of its slot, beside an intent. From then on no other client can change or take the
//! value, and writers of the source begin a new one. A [`Delivery`] stores the value at the destination exactly once.

mod delivery;
mod recovery;

pub(super) use recovery::RenameRecovery;

use crate::{
    Change, ChangeResult, Rename,
    compound::rename::NO_SUCH_KEY,
    limits::RESERVATION_MS,
    procedures::paged::WholeRead,
    reply::{error, integer, ok},
    runner::{Answer, Ending, Event, Failure, Impact, Next, Procedure, ReadFor, RunContext},
};
use alloc::{boxed::Box, vec};
use bytes::Bytes;
use clockwise_core::{
    changes::{pages::generation_of, rename::RenameIntent},
    protocol::request::Rejected,
    records::key::RenameKey,
};
use clockwise_wire::resp::Reply;
use delivery::{Delivery, set_once};

#[derive(Debug)]
enum RenamePhase {
    Source,
    Destination,
    /// `RENAMENX` waits for others with its destination. Each would park a value that it might not be able to give back.
    Reserve,
    Park,
    /// With the failure of an earlier delivery.
    Deliver(Option<Failure>),
    /// The delivery has certainly failed. Without a claim and a new source, the value can go back without a receipt.
    Undo(Failure),
    /// Deletes the reservation, and then ends in this way.
    Release(Box<Result<Next, Failure>>),
}

#[derive(Debug)]
pub(super) struct Renaming {
    command: Rename,
    intent: RenameIntent,
    phase: RenamePhase,
    is_reserved: bool,
}

impl Renaming {
    pub(super) fn new(command: Rename) -> Renaming {
        let intent =
            RenameIntent { from: command.from.clone(), to: command.to.clone(), ..RenameIntent::default() };
        Renaming { command, intent, phase: RenamePhase::Source, is_reserved: false }
    }

    fn enter(&mut self, phase: RenamePhase, next: Next) -> Next {
        self.phase = phase;
        next
    }

    fn reservation(&self) -> Bytes {
        Bytes::copy_from_slice(&self.intent.id.to_le_bytes())
    }

    fn reserve(&mut self) -> Next {
        let to = &self.intent.to;
        let reserve =
            set_once(self.reservation(), RESERVATION_MS).on(&self.intent.key(RenameKey::Reservation), to);
        let change = Change::Transaction(vec![Change::IfUnchanged { digest: None }, reserve]);
        self.enter(RenamePhase::Reserve, Next::change(&self.intent.to, change, Impact::Unseen))
    }

    fn on_reserved(&mut self, result: ChangeResult, cx: &RunContext) -> Result<Next, Failure> {
        match result.into_reply().as_elements() {
            None => Ok(Next::reply(integer(0))),
            Some([Reply::Bulk(holder)]) if *holder != self.reservation() => {
                match cx.env.may_keep_waiting(0, self.intent.age_ms(cx.wall_ms)) {
                    true => Ok(self.enter(RenamePhase::Reserve, Next::Sleep)),
                    false => Err(Failure::Rejected(Rejected::Overloaded)),
                }
            }
            Some(_) => {
                self.is_reserved = true;
                Ok(self.park())
            }
        }
    }

    fn park(&mut self) -> Next {
        let note = Some(Box::new((self.intent.key(RenameKey::Intent), self.intent.entry().bytes)));
        let change = Change::MoveTo { to: self.intent.key(RenameKey::Value), note };
        self.enter(RenamePhase::Park, Next::change(&self.intent.from, change, Impact::Conditional))
    }

    fn on_parked(&mut self, result: ChangeResult) -> Result<Next, Failure> {
        if Answer::Result(result).into_success()? == integer(0).into() {
            return Ok(Next::reply(error(NO_SUCH_KEY)));
        }
        let condition = self.command.only_new.then_some(Change::IfUnchanged { digest: None });
        Ok(self.enter(RenamePhase::Deliver(None), Next::run(Delivery::new(self.intent.clone(), condition))))
    }

    fn undo(&mut self, failure: Failure) -> Next {
        let (from, intent, parked) =
            (&self.intent.from, self.intent.key(RenameKey::Intent), self.intent.key(RenameKey::Value));
        let changes = vec![
            Change::IfUnchanged { digest: Some(self.intent.entry().digest()) }.on(&intent, &parked),
            Change::IfUnchanged { digest: None }.on(from, &parked),
            Change::MoveTo { to: from.clone(), note: None },
            Change::Delete.on(&intent, &parked),
        ];
        self.enter(
            RenamePhase::Undo(failure),
            Next::change(&parked, Change::Transaction(changes), Impact::Write),
        )
    }

    fn on_delivered(&mut self, ending: Ending, earlier: Option<Failure>) -> Result<Next, Failure> {
        let result = match ending {
            Err(failure) if earlier.is_none() && !failure.may_be_applied() => return Ok(self.undo(failure)),
            ending => ending?.into_result()?,
        };
        Ok(match (result == integer(1).into(), earlier) {
            (true, _) => Next::reply(if self.command.only_new { integer(1) } else { ok() }),
            (false, None) if self.command.only_new => Next::Undone(Ok(Answer::Result(result))),
            (false, earlier) => Next::Undone(Err(earlier.unwrap_or(Failure::Rejected(Rejected::Overloaded)))),
        })
    }

    fn advance(&mut self, ending: Ending, cx: &mut RunContext) -> Result<Next, Failure> {
        match core::mem::replace(&mut self.phase, RenamePhase::Source) {
            RenamePhase::Source => {
                let Some(value) = ending?.into_source(cx.wall_ms)? else {
                    return Ok(Next::reply(error(NO_SUCH_KEY)));
                };
                // A collection that is too large to be read stays where it is.
                if generation_of(&value).is_some() {
                    WholeRead::begin(&value)?;
                }
                Ok(self.enter(RenamePhase::Destination, Next::read(&self.intent.to, ReadFor::Write)))
            }
            RenamePhase::Destination => {
                self.intent.replaced = ending?.into_value(cx.wall_ms)?.map(|value| value.digest());
                self.intent.id = cx.unique_id();
                cx.retries_overload = true;
                Ok(match (self.command.only_new, self.intent.replaced) {
                    (true, Some(_)) => Next::reply(integer(0)),
                    (true, None) => self.reserve(),
                    (false, _) => self.park(),
                })
            }
            RenamePhase::Reserve => self.on_reserved(ending?.into_success()?, cx),
            RenamePhase::Park => self.on_parked(ending?.into_result()?),
            RenamePhase::Deliver(earlier) => self.on_delivered(ending, earlier),
            RenamePhase::Undo(failure) => match ending?.into_success()? {
                // A recovery delivers the value when the destination answers again.
                ChangeResult::Conflict if matches!(failure, Failure::Rejected(_)) => Err(failure),
                ChangeResult::Conflict => Ok(self.enter(
                    RenamePhase::Deliver(Some(failure)),
                    Next::run(Delivery::refusal(self.intent.clone())),
                )),
                _ => Ok(Next::Undone(Err(failure))),
            },
            RenamePhase::Release(end) => *end,
        }
    }
}

impl Procedure for Renaming {
    fn next(&mut self, event: Event, cx: &mut RunContext) -> Result<Next, Failure> {
        let next = match (event, &self.phase) {
            (Event::Ready, RenamePhase::Reserve) => Ok(self.reserve()),
            (Event::Ready, _) => Ok(Next::read(&self.intent.from, ReadFor::Write)),
            (Event::Ended(_, ending), _) => self.advance(ending, cx),
        };
        // After a failure the reservation expires by itself, which gives a recovery time.
        if matches!(next, Ok(Next::Done(_) | Next::Undone(_))) && core::mem::take(&mut self.is_reserved) {
            let release =
                Next::change(&self.intent.key(RenameKey::Reservation), Change::Delete, Impact::Unseen);
            return Ok(self.enter(RenamePhase::Release(Box::new(next)), release));
        }
        next
    }
}
