//! In a namespace the proposer sends the messages of a change (rule R101). Elsewhere they return to the client's server with the result.

use crate::{ChangeResult, Fault, Publication};
use alloc::{boxed::Box, vec::Vec};
use bytes::Bytes;
use clockwise_core::{
    change::{Channel, Conditions, View},
    gossip::ProtocolLevel,
    key::{self, Namespace},
};
use clockwise_wire::resp::Reply;

fn ordering_namespace(key: &[u8], conditions: Conditions) -> Option<Namespace> {
    if conditions.level >= ProtocolLevel::V11 && conditions.allows_batches {
        key::namespace_of(key)
    } else {
        None
    }
}

/// The reply to `PUBLISH` in a change of this stored key.
pub(super) fn receivers(
    message: &Publication,
    key: &[u8],
    conditions: Conditions,
    view: &dyn View,
) -> Result<Reply, Fault> {
    let Some(namespace) = ordering_namespace(key, conditions) else { return Ok(Reply::Integer(0)) };
    let channel = Channel { namespace, is_sharded: message.is_sharded, name: message.channel.clone() };
    view.subscribers(&channel).map(|count| Reply::Integer(count.into())).or(Err(Fault::Unavailable))
}

/// Takes the messages that the proposer sends out of a result.
#[cold]
pub(super) fn detach(
    result: &mut ChangeResult,
    key: &[u8],
    conditions: Conditions,
) -> Option<Box<(Namespace, Bytes)>> {
    let (namespace, mut encoded) = (ordering_namespace(key, conditions)?, Vec::new());
    for part in result.parts_mut() {
        if let ChangeResult::Published(published) = part {
            published.0.iter().for_each(|message| message.encode(&mut encoded));
            *part = core::mem::replace(&mut published.1, Reply::Null.into());
        }
    }
    Some(Box::new((namespace, encoded.into())))
}
