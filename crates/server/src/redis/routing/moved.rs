//! Tells cluster clients with `MOVED` that a server has joined or is back. Most of them then fetch the map.
//!
//! For clients that do not know `MOVED` it is an error. So only two kinds of connections get it:
//!
//! - One that has asked for the map, for keys whose master was not in that map.
//! - One whose program has fetched a map here, and whose keys prove that it follows an outdated one. Only a command that comes
//!   alone is refused: clients do not repeat the commands of a pipeline, or not in their order.

use super::{client_map::RoutedClient, evidence::Finding};
use crate::{redis::render::cluster, state::Shared};
use clockwise_commands::ClusterCommand;
use clockwise_core::records::slot::Slot;

impl RoutedClient<'_> {
    /// Notes which map a connection is sent, if the answer to the command has the map.
    pub(crate) fn note_sent_map(&mut self, shared: &Shared, command: ClusterCommand) {
        if !matches!(command, ClusterCommand::Slots | ClusterCommand::Shards | ClusterCommand::Nodes) {
            return;
        }
        // The number is read before the map. So a newer map may be stored with an older number, which only costs
        // another check. In the opposite order, a change of the map could be missed.
        let number = shared.map_number();
        let Some(topology) = shared.topology() else { return };
        if let Some(program) = self.program {
            shared.admin.fetches.note(program, number);
        }
        let Some(map) = &mut self.map else { return };
        map.confirm(number);
        // People ask for `CLUSTER NODES` too, with tools that do not follow `MOVED`.
        if command != ClusterCommand::Nodes {
            (map.sent_members, map.settled) = (Some(topology.live.clone()), Some(number));
        }
    }

    /// The error to answer instead of executing a command, if its slot has moved. `is_idle`: the connection has nothing under way.
    pub(crate) fn moved(&mut self, shared: &Shared, slot: Slot, is_idle: bool) -> Option<String> {
        let (history, topology) = (shared.admin.maps.history()?, shared.topology()?);
        let (program, fetches) = (self.program, &shared.admin.fetches);
        let map = self.map.as_mut()?;
        let master = history.map.row(slot).master;
        let lacks = |member| map.sent_members.as_ref().is_some_and(|sent| !sent.contains(member));
        let (lacks_any, lacks_master) = (topology.live.iter().any(lacks), lacks(&master));
        let has_fetched = || program.is_some_and(|it| fetches.get(it).is_some());
        let finding = map.note(&history, slot, has_fetched);
        if matches!(finding, Finding::Current | Finding::Undecided) && !lacks_any {
            map.settled = Some(history.number);
        }
        // Keys alone can fit a map by chance, and a client of a single server must not get `MOVED`.
        let is_misrouted = finding == Finding::Misrouted && is_idle && !map.is_followed && has_fetched();
        if is_misrouted {
            map.redirected();
        }
        if finding == Finding::Current
            && let Some(program) = program
        {
            fetches.note(program, history.number);
        }
        if !is_misrouted && !lacks_master {
            return None;
        }
        let (host, port) = cluster::address(shared, &topology, master)?;
        Some(format!("MOVED {} {host}:{port}", slot.number()))
    }
}
