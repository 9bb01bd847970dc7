//! The errors of a proposer on which the client's server acts. They travel as text, and this is their only decoder.

use super::ChangeResult;
use crate::{Exceeded, Fault, collection::WRONG_TYPE};
use clockwise_wire::resp::Reply;

/// Why a change has applied nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ChangeRefusal {
    /// The change exceeds the limits of a batch.
    TooLarge,
    Damaged,
    /// The key of the request has another type.
    WrongType,
}

impl ChangeRefusal {
    /// The error, up to the limit that it names.
    pub(crate) fn text(self) -> &'static str {
        match self {
            ChangeRefusal::TooLarge => Exceeded::PREFIX,
            ChangeRefusal::Damaged => Fault::Damaged.text(),
            ChangeRefusal::WrongType => WRONG_TYPE,
        }
    }

    /// Whether a result says that its command has exceeded a limit.
    pub(crate) fn is_limit(result: &ChangeResult) -> bool {
        matches!(result, ChangeResult::TooLarge(_))
            || matches!(result, ChangeResult::Reply(Reply::Error(text)) if text.starts_with(b"TOOLARGE"))
    }

    pub(crate) fn of(result: &ChangeResult) -> Option<ChangeRefusal> {
        use ChangeRefusal::{Damaged, TooLarge, WrongType};
        match result {
            ChangeResult::TooLarge(_) => Some(TooLarge),
            ChangeResult::Reply(Reply::Error(text)) => {
                [TooLarge, Damaged, WrongType].into_iter().find(|it| text.starts_with(it.text().as_bytes()))
            }
            _ => None,
        }
    }
}
