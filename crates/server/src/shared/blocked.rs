//! The clients of all shards that wait in blocking pops. They share one list, so that the client that has waited longest pops first
//! whatever its shard.

use super::{ConnectionId, Seq, ShardMessage, mailbox::Mailbox};
use crate::sync::Mutex;
use clockwise_commands::WaitList;

/// A blocking pop: the shard of its client, and the place of its reply.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PopAddress {
    pub(crate) shard: u16,
    pub(crate) connection: ConnectionId,
    pub(crate) seq: Seq,
}

/// The wait list of the server.
#[derive(Debug, Default)]
pub(crate) struct BlockedClients(Mutex<WaitList<PopAddress>>);

impl BlockedClients {
    /// Passes an input to the list, and posts the resulting notices to the shards of their clients.
    pub(crate) fn update<T>(
        &self,
        mailboxes: &[Mailbox<ShardMessage>],
        input: impl FnOnce(&mut WaitList<PopAddress>) -> T,
    ) -> T {
        let mut list = self.0.lock();
        let result = input(&mut list);
        // Under the lock, so that the notices for a client keep their order.
        for (PopAddress { shard, connection, seq }, notice) in list.take_notices() {
            mailboxes[usize::from(shard)].post(ShardMessage::PopNotice { connection, seq, notice });
        }
        result
    }
}
