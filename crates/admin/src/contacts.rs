//! Connections to servers that the operator lists explicitly, and introducing those servers to each other.

use crate::{
    Credentials,
    client::{Client, connect},
    error::{Error, Result, bail, ensure, err},
    view::{Identified, StatusView},
};
use clockwise_core::{base::ids::NodeId, membership::layout_log::LayoutRecord};
use std::{
    collections::BTreeSet,
    thread::sleep,
    time::{Duration, Instant},
};

/// Pause between two requests.
const POLL: Duration = Duration::from_millis(10);
/// Longest wait until the servers are connected to each other.
const TIMEOUT: Duration = Duration::from_secs(15);

/// The connection to one server.
#[derive(Debug)]
pub struct Contact {
    /// Its address, as the operator gave it.
    pub(crate) server: String,
    pub(crate) client: Client,
    pub(crate) identified: Identified,
}

impl Contact {
    /// Connects, and asks for the identity.
    pub fn open(server: &str, credentials: &Credentials) -> Result<Contact> {
        let connected = connect(server, credentials).and_then(Client::identified);
        let (client, identified) = connected.map_err(|error| naming(server, error))?;
        Ok(Contact { server: server.to_owned(), client, identified })
    }
}

/// Puts the server's address before a refusal. Other errors name the server already.
pub(crate) fn naming(server: &str, error: Error) -> Error {
    if error.reply().is_some() { error.context(server) } else { error }
}

/// Introduces members of one cluster to each other, and waits until they are connected. Returns their number.
pub fn meet(contacts: &mut [Contact]) -> Result<usize> {
    check_members(contacts)?;
    let nodes: BTreeSet<String> = contacts.iter().map(|contact| contact.identified.node.clone()).collect();
    introduce(contacts).map_err(|(_, error)| error)?;
    let context = "the servers know where the others are, but have not met yet";
    wait_for_each(contacts, context, |status| {
        let missing = status.members.iter().find(|member| !member.live && nodes.contains(&member.node))?;
        let why = missing.unreached.as_deref().unwrap_or("it has not answered yet");
        Some(format!("no connection to {}: {why}", missing.member))
    })?;
    Ok(nodes.len())
}

/// Fails unless all servers are members of one cluster.
fn check_members(contacts: &[Contact]) -> Result<()> {
    for Contact { server, identified, .. } in contacts {
        if identified.cluster.is_none() {
            bail!(
                NotFound,
                "{server} belongs to no cluster: see `clockwise init --help` and `clockwise rejoin --help`"
            );
        }
        if identified.cluster != contacts[0].identified.cluster {
            bail!(Invalid, "{} and {server} belong to different clusters", contacts[0].server);
        }
    }
    let records = contacts.iter().filter_map(|contact| contact.identified.decode_record());
    let unread = || err!(Incompatible, "no server gave a layout that this version can read");
    let newest = records.max_by_key(LayoutRecord::epoch).ok_or_else(unread)?;
    for Contact { server, identified, .. } in contacts {
        if NodeId::parse(&identified.node).and_then(|node| newest.by_node(node)).is_none() {
            bail!(
                NotFound,
                "{server} is no member any more: it was removed, or `rejoin` has replaced its data folder"
            );
        }
    }
    Ok(())
}

/// Sends each server the peer addresses of the others. The error includes the address of the server that failed.
pub(crate) fn introduce(contacts: &mut [Contact]) -> Result<(), (String, Error)> {
    let peers: Vec<Vec<String>> = contacts.iter().map(peer_addresses).collect();
    for (at, contact) in contacts.iter_mut().enumerate() {
        let others = peers.iter().enumerate().filter(|(other, _)| *other != at);
        let mut command = vec!["CW.MEET"];
        command.extend(others.flat_map(|(_, addresses)| addresses).map(String::as_str));
        match contact.client.call_words(&command) {
            Ok(_) => {}
            Err(_) if command.len() == 1 => {}
            Err(error) => return Err((contact.server.clone(), error)),
        }
    }
    Ok(())
}

/// The advertised peer address, and the same port at the host that the operator gave.
fn peer_addresses(contact: &Contact) -> Vec<String> {
    let advertised = &contact.identified.addresses.peer;
    let reached = contact.server.rsplit_once(':').zip(advertised.rsplit_once(':'));
    let reached = reached.map(|((host, _), (_, port))| format!("{host}:{port}"));
    [advertised.clone()].into_iter().chain(reached.filter(|reached| reached != advertised)).collect()
}

/// Waits until `waits_for` returns `None` for each server. An error begins with `context`.
pub(crate) fn wait_for_each(
    contacts: &mut [Contact],
    context: &str,
    waits_for: impl Fn(&StatusView) -> Option<String>,
) -> Result<()> {
    let end = Instant::now() + TIMEOUT;
    for Contact { server, client, .. } in contacts {
        while let Some(why) = waits_for(&client.status().map_err(|error| error.context(context))?) {
            ensure!(Instant::now() <= end, TimedOut, "{context}: {server}: {why}");
            sleep(POLL);
        }
    }
    Ok(())
}
