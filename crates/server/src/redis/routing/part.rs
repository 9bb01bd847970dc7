//! The slots for which the cluster port answers commands without a key.
//!
//! Cluster clients send these commands to every server that they know and add up the answers. So each server answers for the
//! slots for which the map names it. If the client may not know a newcomer, the newcomer's keys would be left out. In that case:
//!
//! - Libraries that fetch the map and repeat the command after `CLUSTERDOWN` get that error, and so an exact answer.
//! - For others the server also covers the slots of the newcomer. They may get a key twice, but miss none.
//! - A count must not include a slot twice, so every client gets the error once.

use super::client_map::RoutedClient;
use crate::{driver::Driver, state::cluster::map_history::Ranges};
use clockwise_commands::Failure;
use clockwise_core::protocol::request::Rejected;

const OUTDATED: &str = "CLUSTERDOWN a server has joined or come back, and this client may not know it: fetch the \
                        routing map and ask every server again";

/// How `CLIENT SETINFO LIB-NAME` begins for libraries that fetch the map and repeat a command without a key after `CLUSTERDOWN`.
const REPEATING_LIBRARIES: [&[u8]; 1] = [b"redis-py"];

/// What a command without a key allows if the client may not know a newcomer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum KeylessCommand {
    /// `DBSIZE`: no slot may count twice.
    Count,
    /// `KEYS` and the first `SCAN`: best without duplicates.
    List,
    /// `FLUSHALL`, `RANDOMKEY` and later calls of `SCAN`: never refused.
    Other,
}

impl RoutedClient<'_> {
    /// Returns the text of an error if refusing the command lets the client get an exact answer on its retry. Otherwise
    /// returns the number of the oldest map that the client may have.
    pub(crate) fn check_map(
        &mut self,
        driver: &Driver,
        command: KeylessCommand,
    ) -> Result<u64, &'static str> {
        let (admin, now_ms) = (&driver.shared.admin, driver.reading.now.mono_ms);
        let Some(history) = admin.maps.history() else {
            return Ok(u64::MAX);
        };
        let program = self.program;
        let fetch = program.and_then(|program| admin.fetches.get(program));
        let repeats = REPEATING_LIBRARIES.iter().any(|name| self.library.starts_with(name));
        let Some(map) = &mut self.map else { return Ok(u64::MAX) };
        let since = map.since(&history, fetch);
        if command == KeylessCommand::Other || !history.has_newcomer(since) {
            return Ok(since);
        }
        // Before the map has spread, the client may get its old one again from another server.
        if repeats && history.has_spread(now_ms) {
            map.confirm(history.number);
            program.into_iter().for_each(|program| admin.fetches.note(program, history.number));
            return Err(OUTDATED);
        }
        if command == KeylessCommand::Count
            && (repeats || history.has_newcomer(map.since_warning(&history, fetch)))
        {
            map.warned = history.number;
            program.into_iter().for_each(|program| admin.fetches.warn(program, history.number));
            return Err(OUTDATED);
        }
        Ok(since)
    }

    /// The slots for which the routing map names this server, after a superset of them if the client's map may differ. The error
    /// is the reply.
    pub(super) fn slot_part(
        &mut self,
        driver: &Driver,
        command: KeylessCommand,
        may_overlap: bool,
    ) -> Result<Vec<Ranges>, String> {
        let not_ready = || Failure::Rejected(Rejected::NotReady).text();
        let since = self.check_map(driver, command)?;
        let history = driver.shared.admin.maps.history().ok_or_else(not_ready)?;
        let own = history.own_slots().ok_or_else(not_ready)?;
        let covering = match may_overlap {
            true => Some(history.scanned_slots(since, driver.reading.now.mono_ms)),
            false => history.has_newcomer(since).then(|| history.covering_slots(since)),
        };
        Ok(covering.into_iter().chain([own]).collect())
    }
}
