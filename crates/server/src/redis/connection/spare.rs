//! Restricts spare connections: they may log in, look at the server and change settings, for a few seconds.

use crate::state::Shared;
use clockwise_commands::{Call, Command, ServerCommand};
use std::sync::atomic::Ordering::Relaxed;

pub(crate) const TOO_MANY: &str = clockwise_admin::reply_error::TOO_MANY_CLIENTS;
/// What `clockwise config` needs to find the servers.
const DISCOVERY_COMMANDS: [&str; 2] = ["cw.identify", "cw.status"];

/// Whether a command of a spare connection gets the error of a full server. The
/// connection becomes a regular one if there is room.
#[cold]
pub(crate) fn refuses(is_spare: &mut bool, shared: &Shared, call: &Call) -> bool {
    if shared.clients.promote(shared.run_time.client_limit()) {
        *is_spare = false;
        return false;
    }
    let is_config = matches!(call.command, Command::Server(ServerCommand::Config(_)));
    if is_config || call.needs_no_authentication() || DISCOVERY_COMMANDS.contains(&call.spec.name) {
        return false;
    }
    shared.metrics.refused_clients.fetch_add(1, Relaxed);
    true
}
