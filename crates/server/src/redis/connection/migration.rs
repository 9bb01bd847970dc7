//! What a connection takes along to the shard of its namespace, where its requests need no other thread.

use super::{pending::LeadingGets, state::Connection, wait::Written};
use crate::{
    driver::{Admission, Driver},
    redis::session::Session,
    state::{Shared, queues::Port},
    system::transport::Transport,
};
use std::net::SocketAddr;

/// The state of an idle connection, without anything that belongs to a shard.
#[derive(Debug)]
pub(crate) struct PortableState {
    pub(crate) id: u64,
    accepted_on: Port,
    remote: SocketAddr,
    connected_ms: u64,
    session: Session,
    written: Written,
    active_ms: u64,
    last_command: &'static str,
    largest_reply: usize,
}

impl PortableState {
    /// The shard to which a connection should move now.
    #[inline]
    pub(crate) fn destination(client: &Connection, driver: &Driver) -> Option<u16> {
        let shard = driver.owner_of(client.session.database.namespace()?.into());
        (shard != driver.id && !driver.is_stopping() && is_portable(client)).then_some(shard)
    }

    /// Takes apart a connection that has a destination.
    pub(crate) fn of(client: Connection) -> (PortableState, Transport) {
        let Connection { id, accepted_on, remote, connected_ms, session, written, output, .. } = client;
        let Connection { active_ms, last_command, largest_reply, .. } = client;
        let state = PortableState {
            id,
            accepted_on,
            remote,
            connected_ms,
            session,
            written,
            active_ms,
            last_command,
            largest_reply,
        };
        (state, output.into_transport())
    }

    pub(crate) fn into_connection(self, transport: Transport, shared: &Shared) -> Connection {
        let PortableState { id, accepted_on, remote, session, .. } = self;
        let PortableState { connected_ms, written, active_ms, last_command, largest_reply, .. } = self;
        let new = Connection::new(id, accepted_on, remote, transport, session, shared);
        let mut client = Connection { connected_ms, written, active_ms, last_command, largest_reply, ..new };
        // The defaults may have changed on the way.
        client.follow_namespace(shared);
        client
    }
}

/// Whether nothing in the shard refers to the connection, and nothing would be lost.
fn is_portable(client: &Connection) -> bool {
    let session = &client.session;
    let is_serving = client.lifecycle.is_open() && !client.lifecycle.is_refused() && !client.is_spare;
    let is_waiting =
        client.admission != Admission::None || client.login_turn.is_some() || client.held.is_paused;
    let is_unsent = client.output.dirty || client.output.blocked;
    session.login.tenancy().is_some()
        && session.login.is_authenticated()
        && session.transaction.is_none()
        && session.watched.is_empty()
        && client.subscriber.is_none()
        && client.is_idle()
        && client.leading_gets == LeadingGets::NotBegun
        && is_serving
        && !(client.is_writing() || client.held.is_killed || is_waiting || is_unsent)
}
