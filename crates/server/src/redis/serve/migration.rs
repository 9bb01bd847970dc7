//! Hands a connection over to the shard of its namespace.

use super::input::ClientInput;
use crate::{
    access::PlainClient,
    redis::{clients::ClientsRef, connection::PortableState},
    state::queues::ConnectionId,
    system::transport::Detached,
};
use bytes::BytesMut;
use std::io;

/// A connection between two shards.
pub(super) struct Migrant {
    /// After an error the receiver only stops counting the connection.
    pub(super) socket: io::Result<Detached>,
    pub(super) state: PortableState,
    /// What was read and not executed.
    pub(super) input: BytesMut,
    pub(super) plain_client: Option<PlainClient>,
}

impl Migrant {
    /// Removes a connection from its shard. Only its own task may call this.
    pub(super) fn take(
        shard: &ClientsRef,
        connection: ConnectionId,
        input: ClientInput,
        plain_client: Option<PlainClient>,
    ) -> Migrant {
        let (driver, mut clients) = (shard.driver.borrow(), shard.borrow_mut());
        let client = clients.connections.remove(connection).expect("only its own task removes a connection");
        driver.metrics.clients.set(clients.connections.len() as u64);
        driver.metrics.moved_clients.one();
        client.release(&driver.shared.client_memory);
        let ((state, transport), input) = (PortableState::of(client), input.into_buffer());
        Migrant { socket: transport.detach(), state, input, plain_client }
    }
}
