//! The steps of a `RESTORE` whose payload takes too long to decode while other clients wait.

use crate::{
    Change, Expiry, SetReply, Step, StepOutcome, rdb,
    reply::{BUSY, error},
};
use alloc::format;
use bytes::Bytes;
use clockwise_core::change::Entry;
use clockwise_wire::resp::Reply;

/// `RESTORE` with its progress.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Restore {
    pub(super) key: Bytes,
    /// Empty once it is decoded.
    pub(super) payload: Bytes,
    expiry: Option<Expiry>,
    replaces: bool,
}

impl Restore {
    /// `replaces`: also if the key exists.
    pub fn new(key: Bytes, payload: Bytes, expiry: Option<Expiry>, replaces: bool) -> Restore {
        Restore { key, payload, expiry, replaces }
    }

    pub(super) fn next(&mut self, outcome: StepOutcome) -> Step {
        match outcome {
            StepOutcome::Changed(result) => return Step::Reply(result.into_reply()),
            // As in Redis, `BUSYKEY` takes precedence over a bad payload. And nothing is loaded in vain.
            StepOutcome::Begun if !self.replaces => return Step::Read(self.key.clone()),
            StepOutcome::Value(Some(_)) => return Step::Reply(error(BUSY)),
            _ => {}
        }
        let (expiry, only_if, reply) = (self.expiry, (!self.replaces).then_some(false), SetReply::Busy);
        let change = match rdb::decode(&core::mem::take(&mut self.payload)) {
            Ok(Entry { bytes: value, typed: true, .. }) => Change::Put { value, expiry, only_if, reply },
            Ok(Entry { bytes: value, .. }) => {
                Change::Set { value, expiry, keeps_expiry: false, only_if, reply }
            }
            Err(error) => return Step::Reply(Reply::Error(format!("ERR {error}").into())),
        };
        Step::Change(self.key.clone(), change)
    }
}
