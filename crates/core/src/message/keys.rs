//! Lists of keys, with which a coordinator finds out which keys exist.

use crate::{counts::KeyTally, point::Point, slot::Slot};
use alloc::{boxed::Box, vec::Vec};
use bytes::Bytes;

/// The live keys of some slots at one server, in the order of their [`Point`]s.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct KeyList {
    /// Each key with the upper half of its record's digest. The digest is 0 if the server is a
    /// stand-in with hints for the key.
    pub keys: Vec<(Bytes, u64)>,
    /// The list ends before this point. `None`: nothing follows in the slots that were asked for.
    pub upto: Option<Point>,
    /// A list in the order of names ends with this stored key, unless nothing follows.
    pub last: Option<Bytes>,
    /// Slots whose keys the server cannot list, for example because its copy is incomplete or a read failed.
    pub lacking: Vec<Slot>,
    /// The numbers of a namespace, if they were asked for.
    pub tally: Option<Box<KeyTally>>,
}
