//! `meet`: tells the servers of a cluster each other's addresses, after all of these have changed.

use super::{Done, out};
use crate::cli::server::AllServers;
use clap::Args;
use clockwise_admin::{
    contacts::{Contact, introduce, wait_for_each},
    members::read_record,
    view::StatusView,
};
use clockwise_core::{ids::NodeId, layout_log::LayoutRecord};
use std::{collections::BTreeSet, process::ExitCode, time::Duration};

/// Longest wait until the servers are connected to each other.
const MEET: Duration = Duration::from_secs(15);

/// Flags of `meet`.
#[derive(Args)]
#[command(
    after_help = "A server that moves tells the others where it is, and servers that got each other's addresses find each other \
                        by themselves. This command is for those that all have new ones. They remember what they are told. \
                        The same can be said at the start: `clockwise start --seeds`."
)]
pub struct Meet {
    #[command(flatten)]
    servers: AllServers,
}

impl Meet {
    /// Introduces the servers and waits until they are connected.
    pub fn run(self) -> Done {
        let mut contacts = self.servers.contact()?;
        are_members(&contacts)?;
        let nodes: BTreeSet<String> =
            contacts.iter().map(|contact| contact.identified.node.clone()).collect();
        introduce(&mut contacts).map_err(|(_, error)| error)?;
        wait_for_each(&mut contacts, MEET, |status| misses(status, &nodes))
            .map_err(|why| format!("the servers know where the others are, but have not met yet: {why}"))?;
        out::line(format!("{} servers have met", nodes.len()))?;
        Ok(ExitCode::SUCCESS)
    }
}

/// Fails unless all servers are members of one cluster.
fn are_members(contacts: &[Contact]) -> Result<(), String> {
    let records = contacts.iter().filter_map(|it| read_record(&it.server, &it.identified).ok());
    let newest = records.max_by_key(LayoutRecord::epoch);
    for Contact { server, identified, .. } in contacts {
        if identified.cluster.is_none() {
            return Err(format!(
                "{server} belongs to no cluster: see `clockwise init --help` and `clockwise rejoin --help`"
            ));
        }
        if identified.cluster != contacts[0].identified.cluster {
            return Err(format!("{} and {server} belong to different clusters", contacts[0].server));
        }
    }
    let has_left = |contact: &&Contact| {
        let node = NodeId::parse(&contact.identified.node);
        newest.as_ref().is_some_and(|record| node.and_then(|node| record.by_node(node)).is_none())
    };
    contacts.iter().find(has_left).map_or(Ok(()), |Contact { server, .. }| {
        Err(format!(
            "{server} is no member any more: it was removed, or `rejoin` has replaced its data folder"
        ))
    })
}

/// The first of these nodes to which a server has no connection, and the reason.
fn misses(status: &StatusView, nodes: &BTreeSet<String>) -> Option<String> {
    let missing = status.members.iter().find(|member| !member.live && nodes.contains(&member.node))?;
    let why = missing.unreached.as_deref().unwrap_or("it has not answered yet");
    Some(format!("no connection to {}: {why}", missing.member))
}
