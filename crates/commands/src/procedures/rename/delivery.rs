//! Takes a parked value to its destination, or back. Any number of servers may do so at the same time.
//!
//! The receipt decides. It is written once: together with the value, or as a refusal that rules out every later attempt.

use crate::{
    Change, ChangeResult, Expiry, SetReply,
    compound::set_entry,
    limits::{RECEIPT_MS, SPENT_RECEIPT_MS},
    procedures::paged::{ReadWhole, StoreWhole},
    reply::integer,
    runner::{Answer, Ending, Event, Failure, Impact, Next, Procedure, ReadFor, RunContext},
};
use alloc::{format, vec, vec::Vec};
use bytes::Bytes;
use clockwise_core::{
    changes::change::Entry,
    changes::rename::{REFUSED, RenameIntent, STORED},
    records::key::{self, RenameKey},
};
use clockwise_wire::{error::echo, resp::Reply};

#[derive(Debug)]
enum DeliveryPhase {
    Fetch,
    Store,
    /// Refuses the value, unless the receipt exists.
    Refuse,
    /// Deletes the parked value and the intent.
    Clean,
    /// Moves a refused value to the source, or else to this conflict key.
    Return(Bytes),
    /// Lets the receipt expire soon, and then ends in this way.
    Expire(Ending),
}

/// Answers 1 if the destination has got the value, and 0 if the source has it again.
#[derive(Debug)]
pub(super) struct Delivery {
    intent: RenameIntent,
    /// The comparison of the destination. `None`: any value is replaced.
    condition: Option<Change>,
    phase: DeliveryPhase,
}

impl Delivery {
    pub(super) fn new(intent: RenameIntent, condition: Option<Change>) -> Delivery {
        Delivery { intent, condition, phase: DeliveryPhase::Fetch }
    }

    /// For a value that cannot be stored.
    pub(super) fn refusal(intent: RenameIntent) -> Delivery {
        Delivery { intent, condition: None, phase: DeliveryPhase::Refuse }
    }

    /// `None`: the value has expired, or the receipt exists.
    fn store(&mut self, value: Option<Entry>) -> Next {
        let (to, receipt) = (&self.intent.to, self.intent.key(RenameKey::Receipt));
        let mut changes = vec![Change::IfUnchanged { digest: None }.on(&receipt, to)];
        changes.extend(self.condition.take());
        changes.push(Change::set(STORED, Some(Expiry::InMs(RECEIPT_MS))).on(&receipt, to));
        changes.push(value.map_or(Change::Delete, |value| set_entry(value, None)));
        self.phase = DeliveryPhase::Store;
        Next::run(StoreWhole::new(to.clone(), Change::Transaction(changes), Impact::Idempotent))
    }

    fn refuse(&mut self) -> Next {
        self.phase = DeliveryPhase::Refuse;
        Next::change(&self.intent.key(RenameKey::Receipt), set_once(REFUSED, RECEIPT_MS), Impact::Unseen)
    }

    /// Applies changes to the parked value, and deletes the intent.
    fn unpark(&self, mut changes: Vec<Change>, impact: Impact) -> Next {
        let parked = self.intent.key(RenameKey::Value);
        changes.push(Change::Delete.on(&self.intent.key(RenameKey::Intent), &parked));
        Next::change(&parked, Change::Transaction(changes), impact)
    }

    fn clean(&mut self) -> Next {
        self.phase = DeliveryPhase::Clean;
        self.unpark(vec![Change::Delete], Impact::Unseen)
    }

    fn give_back(&mut self) -> Next {
        let conflict = self.intent.conflict_key();
        let moves = [&self.intent.from, &conflict].map(|to| Change::MoveTo { to: to.clone(), note: None });
        self.phase = DeliveryPhase::Return(conflict);
        self.unpark(moves.into(), Impact::Idempotent)
    }

    fn expire(&mut self, ending: Ending) -> Next {
        self.phase = DeliveryPhase::Expire(ending);
        let change = Change::Expire { ms: SPENT_RECEIPT_MS, from_now: true, only_if: None };
        Next::change(&self.intent.key(RenameKey::Receipt), change, Impact::Unseen)
    }
}

/// Sets a key that does not exist, and answers its old value.
pub(super) fn set_once(value: Bytes, expires_in_ms: u64) -> Change {
    let expiry = Some(Expiry::InMs(expires_in_ms));
    Change::Set { value, expiry, keeps_expiry: false, only_if: Some(false), reply: SetReply::Old }
}

impl Procedure for Delivery {
    fn next(&mut self, event: Event, cx: &mut RunContext) -> Result<Next, Failure> {
        let Event::Ended(_, ending) = event else {
            return Ok(match self.phase {
                DeliveryPhase::Refuse => self.refuse(),
                _ => Next::run(ReadWhole::new(self.intent.key(RenameKey::Value), ReadFor::Write)),
            });
        };
        let is_stored = |is_stored: bool| Answer::Result(integer(is_stored).into());
        Ok(match core::mem::replace(&mut self.phase, DeliveryPhase::Fetch) {
            DeliveryPhase::Fetch => self.store(ending?.into_value(cx.wall_ms)?),
            DeliveryPhase::Store => match ending?.into_success()? {
                ChangeResult::Conflict => self.refuse(),
                _ => self.clean(),
            },
            // The conflict may have been with an earlier attempt that has stored the value.
            DeliveryPhase::Refuse => match ending.and_then(Answer::into_success).map_err(Failure::in_part)? {
                ChangeResult::Reply(Reply::Bulk(receipt)) if receipt == STORED => self.clean(),
                _ => self.give_back(),
            },
            DeliveryPhase::Clean => match ending.and_then(Answer::into_success) {
                Ok(_) => self.expire(Ok(is_stored(true))),
                // The intent is left, so a recovery cleans up, and needs the receipt for that.
                Err(_) => Next::Done(is_stored(true)),
            },
            DeliveryPhase::Return(conflict) => {
                let moves = ending?.into_success()?.into_reply();
                let name = echo(key::name(&conflict));
                let place = match moves.as_elements() {
                    Some([Reply::Integer(1), ..]) => return Ok(self.expire(Ok(is_stored(false)))),
                    Some([_, Reply::Integer(1), ..]) => {
                        "other clients have created both keys; the value is under"
                    }
                    _ => {
                        "another client has written the destination; the value is under its old key, or under"
                    }
                };
                self.expire(Err(Failure::InPart(format!("{place} '{name}'").into())))
            }
            DeliveryPhase::Expire(ending) => Next::Done(ending?),
        })
    }
}
