//! The errors that a Redis client gets for requests that were not done.
//!
//! Clients retry after `TRYAGAIN` and `CLUSTERDOWN`, some of them many times without a pause. So these errors are sent
//! immediately, and mean that certainly nothing was applied and that a retry may succeed. Clients do not retry after the other
//! codes: `UNKNOWN`, because the write may have been applied; `READTIMEOUT`, because each attempt takes until the
//! deadline; and all errors that a retry would not change.

use crate::{ChangeResult, Exceeded, limits::GATHER_BYTES};
use alloc::{borrow::ToOwned, format, string::String};
use bytes::Bytes;
use clockwise_core::{
    limits::SIBLINGS,
    protocol::request::{Outcome, Rejected},
};
use clockwise_wire::{error::WireError, resp::Reply};

const LOCKED: &str = "TRYAGAIN other transactions across slots have held a key for too long; nothing was applied. `clockwise keys \
                      --locked` shows what blocks a key";
const NO_QUORUM_REMEDY: &str = "too few of the key's owners answer; nothing was applied. Bring them back: `clockwise status` names \
                                them. Data that must stay writable without them needs CW.SET or the level quorum:sloppy";

/// Why a request or a command was not done.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Failure {
    /// Certainly not applied.
    Rejected(Rejected),
    /// The values that a command over several keys reads are too large for one reply.
    ReplyTooLarge,
    /// Not applied, with this error.
    Refused(Bytes),
    /// Not applied, because a watched key was written. The reply is null.
    Conflict,
    /// Not applied, because another client has locked or written this key during an attempt.
    Blocked(Bytes),
    /// Applied in part, before this error.
    InPart(Bytes),
    /// May have been applied.
    Unknown {
        /// Acknowledgements needed.
        required: u8,
        /// Acknowledgements received.
        acked: u8,
    },
}

impl Failure {
    /// The failure in an outcome, if it is one.
    pub fn of(outcome: &Outcome) -> Option<Failure> {
        match *outcome {
            Outcome::Rejected(why) => Some(Failure::Rejected(why)),
            Outcome::Unknown { required, acked } => Some(Failure::Unknown { required, acked }),
            _ => None,
        }
    }

    /// The failure to report if another write of the command was already applied: the outcome of the command as a whole
    /// is then unknown.
    pub fn in_part(self) -> Failure {
        match self {
            Failure::Rejected(Rejected::NoQuorum { required, .. }) => Failure::Unknown { required, acked: 0 },
            Failure::Rejected(_) => Failure::Unknown { required: 1, acked: 0 },
            Failure::Unknown { .. } | Failure::InPart(_) => self,
            _ => Failure::InPart(self.text().trim_end_matches("; nothing was applied").to_owned().into()),
        }
    }

    /// What [`Rejected::RecordTooLarge`] means for a read-modify-write. The commands have counted its keys before.
    pub fn batch_too_large() -> Failure {
        Failure::exceeding(Exceeded::RecordBytes(clockwise_core::limits::BATCH_BYTES))
    }

    pub(crate) fn exceeding(limit: Exceeded) -> Failure {
        Failure::Refused(limit.text().into())
    }

    /// The failure for a result that is an error.
    pub(crate) fn of_error(result: ChangeResult) -> Failure {
        if let Reply::Error(text) = result.into_reply() {
            Failure::Refused(text)
        } else {
            Failure::mismatch()
        }
    }

    /// For a write whose client has closed its connection, or only the sending side.
    pub(crate) fn cancelled() -> Failure {
        Failure::Refused(
            "TRYAGAIN the client has closed its connection during a failover; nothing was applied".into(),
        )
    }

    pub(crate) fn mismatch() -> Failure {
        Failure::Refused("ERR internal: an outcome that does not fit its command".into())
    }

    /// Whether the command may have been applied.
    pub fn may_be_applied(&self) -> bool {
        matches!(self, Failure::Unknown { .. } | Failure::InPart(_))
    }

    pub(crate) fn lacks_majority(&self) -> bool {
        matches!(self, Failure::Rejected(Rejected::NoQuorum { .. } | Rejected::ReadTimeout { .. }))
    }

    /// Whether the owners lack a majority, or this server is not ready.
    pub(crate) fn is_unavailable(&self) -> bool {
        self.lacks_majority() || *self == Failure::Rejected(Rejected::NotReady)
    }

    /// The text of the error, which begins with its code.
    pub fn text(&self) -> String {
        match self {
            Failure::Refused(text) => String::from_utf8_lossy(text).into(),
            Failure::InPart(text) => format!(
                "UNKNOWN a part of the command was applied, and then: {}",
                String::from_utf8_lossy(text)
            ),
            Failure::Conflict => "ERR another client has written a watched key".into(),
            Failure::Blocked(_) => LOCKED.into(),
            Failure::Unknown { required, acked } => {
                format!("UNKNOWN required={required} acked={acked} applied=maybe")
            }
            Failure::ReplyTooLarge => {
                format!(
                    "TOOLARGE the values of these keys are longer than {GATHER_BYTES} bytes together, the most for one \
                     reply: ask for fewer keys at a time"
                )
            }
            Failure::Rejected(why) => Failure::rejection_text(*why),
        }
    }

    fn rejection_text(why: Rejected) -> String {
        match why {
            Rejected::NoQuorum { required, alive } => {
                return format!("TRYAGAIN NOQUORUM required={required} alive={alive} {NO_QUORUM_REMEDY}");
            }
            Rejected::ReadTimeout { required, acked } => {
                return format!("READTIMEOUT required={required} acked={acked}");
            }
            Rejected::AboveReplicas { required, replicas } => {
                return format!(
                    "ERR {required} answers are asked for, but keys have {replicas} replicas: no more can be asked for"
                );
            }
            Rejected::TooManySiblings => {
                return format!(
                    "SIBLINGS the key has {SIBLINGS} concurrent values, the most that are kept; \
                     read them with CW.GET and write with the context"
                );
            }
            Rejected::Overloaded => "OVERLOADED too much is in flight, or a disk or server is too slow; nothing was applied",
            Rejected::DiskFull => "DISKFULL the disk is nearly full; nothing was applied",
            Rejected::RecordTooLarge => "TOOLARGE the values of this key would be too large together",
            Rejected::BadContext => "BADCONTEXT the context is damaged, forged, or of another key",
            Rejected::NotReady => "CLUSTERDOWN this server is not part of a cluster yet, its identity is not confirmed yet, or it is stopping",
            Rejected::Damaged => {
                "DAMAGED this server's copy of the key is damaged and no other replica answered; if none is left, `clockwise \
                 force-complete` accepts the loss"
            },
            Rejected::Locked => LOCKED,
            Rejected::BadRequest => "ERR key, value or level out of bounds",
        }
        .to_owned()
    }
}

impl From<WireError> for Failure {
    fn from(error: WireError) -> Failure {
        Failure::Refused(Bytes::copy_from_slice(error.text().as_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_was_certainly_not_applied_may_be_retried() {
        let no_quorum = Failure::Rejected(Rejected::NoQuorum { required: 2, alive: 1 });
        assert!(no_quorum.text().starts_with("TRYAGAIN NOQUORUM required=2 alive=1 too few"));
        assert_eq!(no_quorum.in_part().text(), "UNKNOWN required=2 acked=0 applied=maybe");
        assert_eq!(
            Failure::Rejected(Rejected::DiskFull).in_part().text(),
            "UNKNOWN required=1 acked=0 applied=maybe"
        );
        let unknown = Failure::Unknown { required: 2, acked: 1 };
        assert_eq!(unknown.text(), "UNKNOWN required=2 acked=1 applied=maybe");
        assert_eq!(unknown.clone().in_part(), unknown);
    }
}
