//! Asks for the types of awaited keys, and for a wake-up.

use crate::{Change, ChangeResult, collection::ValueType};
use alloc::vec::Vec;
use bytes::Bytes;
use clockwise_core::{changes::awaited, protocol::request::Op};
use clockwise_wire::resp::{Args, Reply};

/// One request about stored keys of one slot. It has at least one key.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct KeyProbe(pub(crate) Vec<Bytes>);

impl KeyProbe {
    /// The key and the operation of the request.
    pub fn request(&self) -> (Bytes, Op) {
        (self.0[0].clone(), Op::Await { change: awaited::wrap(&self.0[1..], self.change().encode()) })
    }

    pub(crate) fn change(&self) -> Change {
        let one = Change::Command(Args::from_slices(&[b"type", b""]));
        match &self.0[..] {
            [_] => one,
            keys => Change::Transaction(keys.iter().map(|key| one.clone().on(key, &keys[0])).collect()),
        }
    }

    /// The type of each key in a result. `None`: the key does not exist.
    pub(crate) fn types(result: &ChangeResult) -> impl Iterator<Item = Option<ValueType>> {
        result.parts().iter().map(|part| match part {
            ChangeResult::Reply(Reply::Simple(name)) => ValueType::from_name(name),
            _ => None,
        })
    }
}
