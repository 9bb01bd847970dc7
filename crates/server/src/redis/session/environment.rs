//! What a runner learns of the session and the cluster.

use super::{random::next_seed, settings::Session};
use crate::{
    driver::Driver,
    settings::{NonAtomicTransactions, WritesInPieces},
};
use clockwise_commands::Environment;
use clockwise_core::gossip::ProtocolLevel;

/// The settings for a command that starts now.
pub(crate) fn environment(session: &Session, driver: &Driver) -> Environment {
    let (shared, settings) = (&driver.shared, &driver.shared.settings);
    let (protocol, allows_batches) = (shared.membership().protocol(), shared.allows_batches());
    Environment {
        read: session.read,
        write: session.write,
        timeout_ms: session.timeout_ms,
        deadline_ms: session
            .chosen
            .timeout_ms
            .filter(|chosen| *chosen != shared.run_time.requests().timeout_ms),
        replicas: driver.core().map_or(0, |core| core.layout().replicas()),
        rmw: settings.rmw,
        level: protocol.at_most,
        allows_batches,
        has_changes: protocol.at_most >= ProtocolLevel::V2,
        has_command_code: allows_batches || protocol.at_least >= ProtocolLevel::V5,
        refuses_non_atomic: settings.non_atomic_transactions == NonAtomicTransactions::Refuse,
        refuses_pieces: settings.writes_in_pieces == WritesInPieces::Refuse,
        ..Environment::with_defaults(next_seed())
    }
}
