//! The place of a reply to a client, for commands that another thread than the client's works on.

use super::Shared;
use crate::{
    redis::Seq,
    shard::{Key, ShardMessage},
};

/// See the module.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReplyTo {
    pub(crate) shard: u16,
    pub(crate) connection: Key,
    pub(crate) seq: Seq,
}

impl ReplyTo {
    /// Sends the answer, or why nothing was done.
    pub(super) fn say(self, shared: &Shared, result: Result<String, String>) {
        let ReplyTo { shard, connection, seq } = self;
        shared.mailboxes[usize::from(shard)].post(ShardMessage::Answer { connection, seq, result });
    }
}
