//! Short forms for the replies that commands make.

use crate::collection::Score;
use alloc::vec::Vec;
use bytes::Bytes;
use clockwise_wire::resp::Reply;

/// The answer to `RESTORE` of a key that exists.
pub(crate) const BUSY: &str = "BUSYKEY Target key name already exists.";

/// The error of a command that would keep or use only the newest of a key's values.
pub(crate) const HAS_SIBLINGS: &str = "SIBLINGS the key has concurrent values, and this command would drop all but one: \
                                       read them with CW.GET, then merge them by CW.SET with that context; nothing was applied";

pub(crate) fn simple(text: &'static str) -> Reply {
    Reply::Simple(Bytes::from_static(text.as_bytes()))
}

pub(crate) fn ok() -> Reply {
    simple("OK")
}

/// `text` starts with the code of the error.
pub(crate) fn error(text: &'static str) -> Reply {
    Reply::Error(Bytes::from_static(text.as_bytes()))
}

pub(crate) fn bulk(text: &'static str) -> Reply {
    Reply::Bulk(Bytes::from_static(text.as_bytes()))
}

/// Text for people.
pub(crate) fn verbatim(text: &'static str) -> Reply {
    Reply::Verbatim { format: *b"txt", text: Bytes::from_static(text.as_bytes()) }
}

pub(crate) fn empty_array() -> Reply {
    Reply::Array(Vec::new())
}

/// A length, a time, or a truth value as 1 or 0.
pub(crate) fn integer(number: impl TryInto<i64>) -> Reply {
    Reply::Integer(number.try_into().unwrap_or(i64::MAX))
}

/// The score of a member.
pub(crate) fn score(score: f64) -> Reply {
    Reply::Double(Score::text(score).into())
}

/// About how much memory a reply holds, in bytes. That is more than its encoding takes.
pub(crate) fn memory_bytes(reply: &Reply) -> usize {
    32 + match reply {
        Reply::Bulk(bytes) | Reply::Simple(bytes) | Reply::Error(bytes) => bytes.len(),
        Reply::Map(pairs) | Reply::Pairs(pairs) | Reply::Streams(pairs) => {
            pairs.iter().map(|(a, b)| memory_bytes(a) + memory_bytes(b)).sum()
        }
        other => other.as_elements().unwrap_or_default().iter().map(memory_bytes).sum(),
    }
}
