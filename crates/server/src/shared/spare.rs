//! Counts the *spare connections*: a few beyond `max-connections`, through which an operator can raise that limit.

use super::Shared;
use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

/// The most spare connections at a time.
const SPARE_CONNECTIONS: usize = 16;

/// The number of open spare connections.
#[derive(Debug, Default)]
pub(crate) struct Spares(Arc<AtomicUsize>);

/// Makes a connection count as a spare one until this is dropped.
#[derive(Debug)]
pub(crate) struct Spare(Arc<AtomicUsize>);

impl Drop for Spare {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

/// How many open connections are no spare ones.
fn regular(shared: &Shared) -> usize {
    shared.clients.open().saturating_sub(shared.spares.0.load(Relaxed))
}

/// Whether any spare connection is open.
pub(crate) fn any(shared: &Shared) -> bool {
    shared.spares.0.load(Relaxed) > 0
}

/// Whether one more regular connection fits.
pub(crate) fn has_room(shared: &Shared) -> bool {
    regular(shared) < shared.run_time.max_connections()
}

/// Whether one more spare connection fits. A server whose own flag sets the limit has none: no command could raise it.
pub(crate) fn is_free(shared: &Shared) -> bool {
    !shared.run_time.has_own_max_connections && shared.spares.0.load(Relaxed) < SPARE_CONNECTIONS
}

/// Decides about a connection that was admitted and is counted. `Ok(None)`: it is a regular one. `Err`: it is one too many
/// even as a spare one, because others were admitted at the same time.
pub(crate) fn take(shared: &Shared) -> Result<Option<Spare>, ()> {
    if shared.run_time.has_own_max_connections || regular(shared) <= shared.run_time.max_connections() {
        return Ok(None);
    }
    let open = &shared.spares.0;
    let taken = open.fetch_update(Relaxed, Relaxed, |open| (open < SPARE_CONNECTIONS).then_some(open + 1));
    taken.map(|_| Some(Spare(Arc::clone(open)))).map_err(drop)
}
