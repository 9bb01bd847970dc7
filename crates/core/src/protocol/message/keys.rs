//! Lists of keys, with which a coordinator finds out which keys exist.

use super::ListEnd;
use crate::records::{counts::KeyTally, point::Point, slot::Slot};
use alloc::{boxed::Box, vec::Vec};
use bytes::Bytes;

/// The live keys of some slots at one server, in the order of their [`Point`]s.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyList {
    /// Each key with what the server has of it.
    pub keys: Vec<(Bytes, Listed)>,
    /// Whether more follows in the slots that were asked for.
    pub end: ListEnd<KeyCursor>,
    /// Slots whose keys the server cannot list, for example because its copy is incomplete or a read failed.
    pub lacking: Vec<Slot>,
    /// The numbers of a namespace, if they were asked for.
    pub tally: Option<Box<KeyTally>>,
}

/// What a server has of a listed key. A digest is the upper half of the record's.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Listed {
    /// A string with this digest. `SCAN … TYPE` need not read it.
    String(u64),
    /// A value of another type, with this digest.
    Typed(u64),
    /// Only a read can tell whether the key exists, as for hints and open proposals.
    Undecided,
    /// A key of a namespace whose expiry is due, but not decided (rule R76).
    Overdue,
}

/// Where a [`KeyList`] ends that is not complete.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum KeyCursor {
    /// Before this point.
    Before(Point),
    /// With this stored key, in the order of names.
    Last(Bytes),
}

impl KeyList {
    /// A list without keys.
    pub fn empty(end: ListEnd<KeyCursor>) -> KeyList {
        KeyList { keys: Vec::new(), end, lacking: Vec::new(), tally: None }
    }

    /// The cursor, if it is a point.
    pub fn upto(&self) -> Option<Point> {
        if let ListEnd::More(KeyCursor::Before(point)) = self.end { Some(point) } else { None }
    }

    /// The cursor, if it is a key.
    pub fn last(&self) -> Option<&Bytes> {
        if let ListEnd::More(KeyCursor::Last(key)) = &self.end { Some(key) } else { None }
    }
}
