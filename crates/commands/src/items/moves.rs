//! Moves of an element or a member between two keys.

use crate::args::is;
use bytes::Bytes;
use clockwise_wire::resp::Args;

/// What a command moves.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum MoveKind {
    /// The member of a set in the third argument.
    Member,
    TailToHead,
    /// An element, between the ends in the third and fourth argument.
    NamedEnds,
}

/// A move between two different keys, as the commands on one key that make it up.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Move {
    /// The key as the client names it.
    pub(crate) destination: Bytes,
    /// For `SMOVE`.
    pub(crate) member: Option<Bytes>,
    /// The command that checks the type of a key, and answers its number of items.
    pub(crate) length: &'static str,
    /// The command that removes the item from the source.
    pub(crate) take: &'static str,
    /// The command that adds it to the destination.
    pub(crate) add: &'static str,
}

impl Move {
    /// `kind`: from the command's row. `None`: the command is no move, or both its keys are the same.
    pub(crate) fn between_keys(kind: Option<MoveKind>, args: &Args) -> Option<Move> {
        let is_left = |index| args.get(index).is_some_and(|word| is(word, "left"));
        let (length, take, add) = match kind? {
            MoveKind::Member => ("scard", "srem", "sadd"),
            MoveKind::TailToHead => ("llen", "rpop", "lpush"),
            MoveKind::NamedEnds => {
                ("llen", if is_left(3) { "lpop" } else { "rpop" }, if is_left(4) { "lpush" } else { "rpush" })
            }
        };
        let destination = args.bytes(2).filter(|destination| args.get(1) != Some(destination))?;
        let member = if kind == Some(MoveKind::Member) { args.bytes(3) } else { None };
        Some(Move { destination, member, length, take, add })
    }
}
