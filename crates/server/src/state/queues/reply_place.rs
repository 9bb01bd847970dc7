//! What names the place of a reply to a client.

/// Names a client connection within its shard. It is never used again.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct ConnectionId(u64);

impl From<u64> for ConnectionId {
    fn from(number: u64) -> ConnectionId {
        ConnectionId(number)
    }
}

impl From<ConnectionId> for u64 {
    fn from(id: ConnectionId) -> u64 {
        id.0
    }
}

/// The position of a reply among those of its connection.
pub(crate) type Seq = u64;
