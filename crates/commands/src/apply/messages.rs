//! In a namespace the proposer sends the messages of a change (rule R101). Elsewhere they return to the client's server with the result.

use crate::{Fault, Publication};
use clockwise_core::{
    changes::change::{Channel, View},
    changes::events::Messages,
    records::key::{self, Namespace},
};
use clockwise_wire::resp::Reply;

/// The reply to `PUBLISH`.
pub(super) fn count(
    message: &Publication,
    namespace: Option<Namespace>,
    view: &dyn View,
) -> Result<Reply, Fault> {
    let channel = Channel { namespace, is_sharded: message.is_sharded, name: message.channel.clone() };
    Ok(Reply::Integer(view.subscribers(&channel).or(Err(Fault::Unavailable))?.into()))
}

/// Adds a message to those of a change of this stored key, and returns the reply to `PUBLISH`. `None`: the proposer does not send it.
pub(super) fn publish(
    message: &Publication,
    key: &[u8],
    view: &dyn View,
    messages: &mut Messages,
) -> Result<Option<Reply>, Fault> {
    let Some(namespace) = key::namespace_of(key) else { return Ok(None) };
    let reply = count(message, Some(namespace), view)?;
    messages.publish(message.is_sharded, &message.channel, &message.message);
    Ok(Some(reply))
}
