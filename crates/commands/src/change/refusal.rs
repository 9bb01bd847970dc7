//! The errors of a proposer on which the client's server acts. They travel as text, and this is their only decoder.

use super::ChangeResult;
use crate::{Exceeded, Fault, collection::WRONG_TYPE};
use clockwise_wire::resp::Reply;

/// Why a change has applied nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ChangeRefusal {
    /// The change exceeds the limits of a batch.
    TooLarge,
    /// A transaction on one inline value writes or answers too much.
    TooManyBytes,
    Damaged,
    /// The key of the request has another type.
    WrongType,
}

impl ChangeRefusal {
    /// The error, up to the limit that it names.
    pub(crate) fn text(self) -> &'static str {
        match self {
            ChangeRefusal::TooLarge => Exceeded::PREFIX,
            ChangeRefusal::TooManyBytes => "ERR the transaction writes or answers too many bytes",
            ChangeRefusal::Damaged => Fault::Damaged.text(),
            ChangeRefusal::WrongType => WRONG_TYPE,
        }
    }

    pub(crate) fn of(result: &ChangeResult) -> Option<ChangeRefusal> {
        use ChangeRefusal::{Damaged, TooLarge, TooManyBytes, WrongType};
        match result {
            ChangeResult::TooLarge(_) => Some(TooLarge),
            ChangeResult::Reply(Reply::Error(text)) => [TooLarge, TooManyBytes, Damaged, WrongType]
                .into_iter()
                .find(|it| text.starts_with(it.text().as_bytes())),
            _ => None,
        }
    }
}
