//! The errors that a Redis client gets for requests that were not done.
//!
//! Clients retry after `TRYAGAIN` and `CLUSTERDOWN`, some of them many times without a pause. So these errors are sent
//! immediately, and mean that certainly nothing was applied and that a retry may succeed. Clients do not retry after the other
//! codes: `UNKNOWN`, because the write may have been applied; `READTIMEOUT`, because each attempt takes until the
//! deadline; and all errors that a retry would not change.

use crate::{limits::GATHER_BYTES, shared::Shared};
use clockwise_core::{
    limits::SIBLINGS,
    request::{Outcome, Rejected},
};

/// Why a request was not done.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Failure {
    /// Certainly not applied.
    Rejected(Rejected),
    /// The values that a command over several keys reads are too large for one reply.
    ReplyTooLarge,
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
    pub(crate) fn of(outcome: &Outcome) -> Option<Failure> {
        match *outcome {
            Outcome::Rejected(why) => Some(Failure::Rejected(why)),
            Outcome::Unknown { required, acked } => Some(Failure::Unknown { required, acked }),
            Outcome::Read(_)
            | Outcome::Written(_)
            | Outcome::Changed(_)
            | Outcome::Counted(_)
            | Outcome::Listed(_)
            | Outcome::Explained(_) => None,
        }
    }

    /// The failure to report if another write of the command was already applied: the outcome of the command as a whole
    /// is then unknown.
    pub(crate) fn in_part(self) -> Failure {
        match self {
            Failure::Rejected(Rejected::NoQuorum { required, .. }) => Failure::Unknown { required, acked: 0 },
            Failure::Rejected(_) => Failure::Unknown { required: 1, acked: 0 },
            // Only reads fail in this way.
            Failure::ReplyTooLarge => self,
            unknown => unknown,
        }
    }

    /// Like [`Failure::text`], and says why eviction has not kept the disk from filling.
    pub(crate) fn explained(self, shared: &Shared) -> String {
        let is_full = self == Failure::Rejected(Rejected::DiskFull);
        match is_full.then(|| shared.explain_full_disk()).flatten() {
            Some(why) => format!("{}; {why}", self.text()),
            None => self.text(),
        }
    }

    /// The text of the error, which begins with its code.
    pub(crate) fn text(self) -> String {
        let why = match self {
            Failure::Unknown { required, acked } => {
                return format!("UNKNOWN required={required} acked={acked} applied=maybe");
            }
            Failure::ReplyTooLarge => {
                return format!(
                    "TOOLARGE the values of these keys are longer than {GATHER_BYTES} bytes together, the most for one \
                     reply: ask for fewer keys at a time"
                );
            }
            Failure::Rejected(why) => why,
        };
        match why {
            Rejected::NoQuorum { required, alive } => {
                return format!("TRYAGAIN NOQUORUM required={required} alive={alive}");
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
            Rejected::BadRequest => "ERR key, value or level out of bounds",
        }
        .to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_was_certainly_not_applied_may_be_retried() {
        let no_quorum = Failure::Rejected(Rejected::NoQuorum { required: 2, alive: 1 });
        assert_eq!(no_quorum.text(), "TRYAGAIN NOQUORUM required=2 alive=1");
        assert_eq!(no_quorum.in_part().text(), "UNKNOWN required=2 acked=0 applied=maybe");
        assert_eq!(
            Failure::Rejected(Rejected::DiskFull).in_part().text(),
            "UNKNOWN required=1 acked=0 applied=maybe"
        );
        let unknown = Failure::Unknown { required: 2, acked: 1 };
        assert_eq!(unknown.text(), "UNKNOWN required=2 acked=1 applied=maybe");
        assert_eq!(unknown.in_part(), unknown);
    }
}
