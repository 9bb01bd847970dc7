//! Allocated positions of virtual nodes, and what can be wrong with them.

use crate::{
    base::ids::MemberNumber,
    limits::{POSITIONS, SLOTS},
};
use core::fmt;

/// How the virtual nodes of a layout get their positions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Placement {
    /// Many, at the hashes of each member's token seed.
    Hashed,
    /// Few, at positions that a planner has chosen and the layout stores.
    Allocated,
}

impl fmt::Display for Placement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Placement::Hashed => "hashed",
            Placement::Allocated => "allocated",
        })
    }
}

/// Where an allocated virtual node is on the ring.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Position {
    /// It is between this slot and the next one.
    pub slot: u16,
    /// Orders the virtual nodes between the same two slots.
    pub offset: u16,
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "slot {} offset {}", self.slot, self.offset)
    }
}

/// What is wrong with the positions of a layout.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PositionError {
    /// A member has none, although others have.
    Missing(MemberNumber),
    /// There is no such slot.
    OffRing(MemberNumber, Position),
    /// The positions of a member do not rise.
    Unordered(MemberNumber),
    /// Two virtual nodes have the same position.
    Shared([MemberNumber; 2], Position),
    /// There are more than [`POSITIONS`].
    TooMany,
}

impl fmt::Display for PositionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PositionError::Missing(member) => write!(f, "{member} has none, and every member needs one"),
            PositionError::OffRing(member, at) => {
                write!(f, "{member} has one at {at}, but the last slot is {}", SLOTS - 1)
            }
            PositionError::Unordered(member) => {
                write!(f, "the positions of {member} are not in rising order")
            }
            PositionError::Shared([one, other], at) => write!(f, "{one} and {other} both have one at {at}"),
            PositionError::TooMany => write!(f, "at most {POSITIONS}"),
        }
    }
}
