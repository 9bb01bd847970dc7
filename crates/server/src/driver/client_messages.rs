//! Passes on what other servers send about clients: published messages, questions, scripts and announcements.

use crate::{
    client_state::pubsub::{ANNOUNCEMENT, BATCH, SCRIPT, split_namespace},
    shared::Shared,
    threads::ShardMessage,
};
use bytes::Bytes;
use clockwise_core::{ids::MemberNumber, slot::Slot};

/// Takes a message that `shard` has got from another server. False: the message is dropped.
pub(super) fn receive(shared: &Shared, shard: u16, from: MemberNumber, cell: Slot, bytes: Bytes) -> bool {
    match split_namespace(&bytes) {
        Some((namespace, batch @ [BATCH, ..])) => {
            return shared.fan_out().post_foreign(namespace, from, cell, batch);
        }
        Some((namespace, [SCRIPT, text @ ..])) => shared.admin.scripts.on_shared(namespace, text),
        Some((None, [ANNOUNCEMENT, ..])) => {
            if shared.settings.sentinel_socket.is_some() && shared.sentinel.receive(from, &bytes) {
                shared.mailboxes[0].post(ShardMessage::Announcement);
            }
        }
        Some(_) => shared.mailboxes[usize::from(shard)].post(ShardMessage::PubSubQuery(from, cell, bytes)),
        None => return false,
    }
    true
}
