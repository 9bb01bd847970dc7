//! What the answer to a blocking pop means for the clients that wait.

use crate::{
    ChangeResult, Pop,
    change::ChangeRefusal,
    runner::{Answer, Ending, Failure, ending_of},
};
use clockwise_core::protocol::request::{Outcome, Rejected};
use clockwise_wire::resp::Reply;

/// The result of a turn.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PopFinding {
    /// The pop has got elements.
    Elements,
    /// No key of the turn exists.
    Nothing,
    /// A key has another type. Only a client that has just come gets an error for that, as in Redis.
    OtherType,
    /// The pop was certainly not applied, and a later one may succeed.
    Refused,
    /// The client gets an error. The pop may have been applied, or would fail again.
    Failed,
}

impl PopFinding {
    /// What the outcome of a pop means.
    pub fn of(outcome: &Outcome) -> PopFinding {
        PopFinding::of_ending(&ending_of(outcome.clone()))
    }

    /// What the ending of a [turn](crate::Runner::of_turn) means.
    pub fn of_ending(ending: &Ending) -> PopFinding {
        match ending {
            Ok(Answer::Result(result)) if result.is_null() => PopFinding::Nothing,
            Ok(Answer::Result(result)) if ChangeRefusal::of(result) == Some(ChangeRefusal::WrongType) => {
                PopFinding::OtherType
            }
            Ok(Answer::Result(result)) if !result.is_error() => PopFinding::Elements,
            Err(
                Failure::Rejected(
                    Rejected::NoQuorum { .. } | Rejected::Overloaded | Rejected::NotReady | Rejected::Locked,
                )
                | Failure::Blocked(_),
            ) => PopFinding::Refused,
            _ => PopFinding::Failed,
        }
    }

    /// The same for any pop. A read of streams that has found nothing keeps the ids that its `$` stand for.
    pub fn of_turn(pop: &mut Pop, ending: &Ending) -> PopFinding {
        let Some(read) = &mut pop.streams else { return PopFinding::of_ending(ending) };
        match (ending, PopFinding::of_ending(ending)) {
            (Ok(Answer::Result(ChangeResult::Reply(Reply::Array(ids)))), _) => {
                read.resolve(0..read.sources.len(), ids);
                read.is_waiting = true;
                PopFinding::Nothing
            }
            (_, PopFinding::OtherType) if read.is_waiting && read.group.is_none() => PopFinding::Nothing,
            // The next consumer gets its turn after `NOGROUP` too.
            (Ok(_), _) => PopFinding::Elements,
            // A later turn would take `$` for a later id, and miss the entries between.
            _ if read.lacks_ids() => PopFinding::Failed,
            (Err(failure), _) if failure.lacks_majority() => PopFinding::Refused,
            (_, finding) => finding,
        }
    }

    /// Whether the outcome is the client's reply.
    pub fn is_final(self) -> bool {
        matches!(self, PopFinding::Elements | PopFinding::Failed)
    }
}
