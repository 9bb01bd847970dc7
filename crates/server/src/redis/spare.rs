//! Restricts spare connections: they may log in, look at the server and change settings, for a few seconds.

use super::{Clients, accept::TOO_MANY, handler::Handler};
use crate::{
    driver::Driver,
    shared::{clock::wall_ms, spare},
};
use clockwise_commands::{Call, Command, ServerCommand};
use std::sync::atomic::Ordering::Relaxed;

/// How long a spare connection stays open while it waits for no reply.
const KEEP_MS: u64 = 5_000;
/// What `clockwise config` needs to find the servers.
const LOOKS: [&str; 2] = ["cw.identify", "cw.status"];

/// Answers with the error of a full server and returns true, unless a spare connection may run the command. The
/// connection becomes a regular one if there is room.
#[cold]
pub(super) fn refuses(handler: &mut Handler<'_>, call: &Call) -> bool {
    if spare::has_room(&handler.driver.shared) {
        handler.client.spare = None;
        return false;
    }
    let is_config = matches!(call.command, Command::Server(ServerCommand::Config(_)));
    if is_config || call.needs_no_authentication() || LOOKS.contains(&call.spec.name) {
        return false;
    }
    handler.driver.shared.metrics.refused_clients.fetch_add(1, Relaxed);
    handler.reply(|writer| writer.error(TOO_MANY));
    true
}

/// Called once a second: ends the spare connections of this shard whose time is up.
pub(super) fn expire(clients: &mut Clients, driver: &mut Driver) {
    if !spare::any(&driver.shared) {
        return;
    }
    let spares = clients.iter().filter(|(_, client)| client.spare.is_some());
    let spares: Vec<_> = spares.map(|(connection, _)| connection).collect();
    for connection in spares {
        clients.with(driver, connection, |handler| {
            if spare::has_room(&handler.driver.shared) {
                handler.client.spare = None;
            } else if handler.client.connected_ms + KEEP_MS < wall_ms() && handler.client.barrier.is_none() {
                handler.driver.shared.metrics.refused_clients.fetch_add(1, Relaxed);
                handler.close_with_error(TOO_MANY);
            }
        });
    }
}
