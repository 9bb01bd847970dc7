//! The steps of a `RESTORE` whose payload takes too long to decode while other clients wait.

use crate::{
    Change, Expiry, SetReply, Step, StepOutcome,
    collection::{ValueType, segments},
    limits::LONG_STRING_BYTES,
    rdb::{self, PayloadError},
    reply::{BUSY, error},
};
use alloc::{
    format,
    string::{String, ToString},
};
use bytes::Bytes;
use clockwise_core::{changes::change::Entry, limits::STRING_BYTES, records::key};
use clockwise_wire::{error::WireError, resp::Reply};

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
        let change = match self.decode() {
            Ok(Entry { bytes: value, typed: true, .. }) => Change::Put { value, expiry, only_if, reply },
            Ok(Entry { bytes: value, .. }) => {
                Change::Set { value, expiry, keeps_expiry: false, only_if, reply }
            }
            Err(error) => return Step::Reply(Reply::Error(format!("ERR {error}").into())),
        };
        Step::Change(self.key.clone(), change)
    }

    fn decode(&mut self) -> Result<Entry, String> {
        let payload = core::mem::take(&mut self.payload);
        if !rdb::is_string(&payload) {
            return rdb::decode(&payload).map_err(|error| error.to_string());
        }
        let most_bytes = if key::is_namespaced(&self.key) { LONG_STRING_BYTES } else { STRING_BYTES };
        match rdb::decode_string(&payload, most_bytes) {
            Ok(string) => Ok(super::string_entry(&string)),
            Err(PayloadError::StringTooLong) => {
                Err(format!("value is too long (at most {most_bytes} bytes)"))
            }
            Err(error) => Err(error.to_string()),
        }
    }
}

/// Fails if the change of a step stores a long string where there may be none.
pub(crate) fn check_long_string(change: &Change, key: &[u8]) -> Result<(), WireError> {
    match change {
        Change::Put { value, .. } if value.first() == Some(&(ValueType::String as u8)) => {
            segments::check_allowed(key)
        }
        _ => Ok(()),
    }
}
