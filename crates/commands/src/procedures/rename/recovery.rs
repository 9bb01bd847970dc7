//! Finishes a `RENAME` whose server has stopped, or is cut off.
//!
//! The client may have written the destination since. A recovery therefore replaces only the value that the command has seen there.

use super::delivery::Delivery;
use crate::{
    Change, ChangeResult,
    collection::Root,
    limits::{RENAME_BYTES_PER_MS, SLOWED_MS},
    runner::{Answer, Event, Failure, Impact, Next, Procedure, ReadFor, RunContext},
};
use alloc::vec;
use bytes::Bytes;
use clockwise_core::{changes::rename::RenameIntent, records::key::RenameKey};
use clockwise_wire::resp::Reply;

#[derive(Clone, Copy, Debug)]
enum RecoveryPhase {
    Intent,
    Value,
    /// Compares the destination with a digest. The command's own server gets `grace_ms` to move the value.
    Destination {
        digest: Option<u128>,
        grace_ms: u64,
    },
    /// The destination has changed. With a receipt, the command itself has changed it.
    Receipt {
        grace_ms: u64,
    },
    /// With the digest that the destination must have.
    Claim {
        digest: Option<u128>,
    },
    Deliver,
    Refuse,
}

/// Answers as a [`Delivery`] does, or null if there is nothing to do yet.
#[derive(Debug)]
pub(crate) struct RenameRecovery {
    key: Bytes,
    intent: RenameIntent,
    phase: RecoveryPhase,
}

impl RenameRecovery {
    pub(crate) fn new(key: Bytes) -> RenameRecovery {
        RenameRecovery { key, intent: RenameIntent::default(), phase: RecoveryPhase::Intent }
    }

    /// A read would wait while the destination is the source of another rename (rule R83), whose recovery may wait for this one.
    fn compare(&self, digest: Option<u128>, grace_ms: u64) -> (RecoveryPhase, Next) {
        let comparison = Change::Transaction(vec![Change::IfUnchanged { digest }]);
        (
            RecoveryPhase::Destination { digest, grace_ms },
            Next::change(&self.intent.to, comparison, Impact::Unseen),
        )
    }

    fn claim(&mut self, digest: Option<u128>, grace_ms: u64, wall_ms: u64) -> Option<(RecoveryPhase, Next)> {
        let unchanged = Change::IfUnchanged { digest: Some(self.intent.entry().digest()) };
        self.intent.is_claimed = true;
        let claim = Change::Transaction(vec![unchanged, Change::set(self.intent.entry().bytes, None)]);
        (self.intent.age_ms(wall_ms) >= grace_ms)
            .then(|| (RecoveryPhase::Claim { digest }, Next::change(&self.key, claim, Impact::Unseen)))
    }

    /// The next phase with its query. `None`: the recovery ends without a delivery.
    fn prepare(&mut self, answer: Answer, wall_ms: u64) -> Result<Option<(RecoveryPhase, Next)>, Failure> {
        if let RecoveryPhase::Claim { digest } = self.phase {
            let delivery = Delivery::new(self.intent.clone(), Some(Change::IfUnchanged { digest }));
            return Ok((answer.into_success()? != ChangeResult::Conflict)
                .then(|| (RecoveryPhase::Deliver, Next::run(delivery))));
        }
        if let RecoveryPhase::Destination { digest, grace_ms } = self.phase {
            return Ok(match answer.into_success()? {
                ChangeResult::Conflict if digest != self.intent.replaced => {
                    Some(self.compare(self.intent.replaced, grace_ms))
                }
                ChangeResult::Conflict => Some((
                    RecoveryPhase::Receipt { grace_ms },
                    Next::read(&self.intent.key(RenameKey::Receipt), ReadFor::Write),
                )),
                _ => self.claim(digest, grace_ms, wall_ms),
            });
        }
        Ok(match (self.phase, answer.into_value(wall_ms)?) {
            (RecoveryPhase::Intent, None) => None,
            (RecoveryPhase::Intent, Some(value)) => {
                self.intent = RenameIntent::decode(&self.key, value.bytes).ok_or_else(Failure::mismatch)?;
                Some((RecoveryPhase::Value, Next::read(&self.intent.key(RenameKey::Value), ReadFor::Write)))
            }
            (RecoveryPhase::Receipt { grace_ms }, Some(_)) => {
                self.claim(self.intent.replaced, grace_ms, wall_ms)
            }
            // A refusal would fail a command that is only slow.
            (RecoveryPhase::Receipt { grace_ms }, None) => {
                self.claim(self.intent.replaced, grace_ms + SLOWED_MS, wall_ms)
            }
            (_, value) => {
                let bytes = value.as_ref().and_then(Root::of).map_or(0, |root| root.item_bytes());
                let grace_ms = (bytes / RENAME_BYTES_PER_MS) as u64;
                Some(self.compare(None, grace_ms))
            }
        })
    }
}

impl Procedure for RenameRecovery {
    fn next(&mut self, event: Event, cx: &mut RunContext) -> Result<Next, Failure> {
        let Event::Ended(_, ending) = event else { return Ok(Next::read(&self.key, ReadFor::Write)) };
        let step = match (self.phase, ending) {
            (RecoveryPhase::Deliver, Err(Failure::Refused(_))) => {
                Some((RecoveryPhase::Refuse, Next::run(Delivery::refusal(self.intent.clone()))))
            }
            (RecoveryPhase::Deliver | RecoveryPhase::Refuse, ending) => return ending.map(Next::Done),
            (_, ending) => self.prepare(ending?, cx.wall_ms)?,
        };
        let Some((phase, next)) = step else { return Ok(Next::reply(Reply::Null)) };
        self.phase = phase;
        Ok(next)
    }
}
