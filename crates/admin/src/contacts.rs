//! Connections to the servers on the command line, for `init` and `meet`.

use crate::{
    client::{Client, ClientError, connect},
    view::{Identified, StatusView},
};
use std::{
    thread::sleep,
    time::{Duration, Instant},
};

/// Pause between two requests.
const POLL: Duration = Duration::from_millis(10);
/// One server.
#[derive(Debug)]
pub struct Contact {
    /// Its address, as on the command line.
    pub server: String,
    pub client: Client,
    pub identified: Identified,
}

impl Contact {
    /// Connects, and asks for the identity.
    pub fn with(server: &str, password: Option<&str>) -> Result<Contact, ClientError> {
        let (client, identified) = connect(server, password)?.identified()?;
        Ok(Contact { server: server.to_owned(), client, identified })
    }
}

/// The address of a server that does not answer or refuses, and the error.
pub type Failed = (String, ClientError);

/// Connects to each server and asks for its identity.
pub fn contact(servers: &[String], password: Option<&str>) -> Result<Vec<Contact>, Failed> {
    servers
        .iter()
        .map(|server| Contact::with(server, password).map_err(|error| (server.clone(), error)))
        .collect()
}

/// Tells each server the addresses of the others: the advertised ones, and the same ports at the hosts on the command
/// line.
pub fn introduce(contacts: &mut [Contact]) -> Result<(), Failed> {
    let places: Vec<Vec<String>> = contacts.iter().map(places).collect();
    for (at, contact) in contacts.iter_mut().enumerate() {
        let others = places.iter().enumerate().filter(|(other, _)| *other != at);
        let mut command: Vec<&[u8]> = vec![b"CW.MEET"];
        command.extend(others.flat_map(|(_, places)| places).map(|place| place.as_bytes()));
        match contact.client.call(&command) {
            Ok(_) => {}
            Err(_) if command.len() == 1 => {}
            // Older versions do not have this command. They use the addresses of the layout only.
            Err(ClientError::Refused(text)) if text.starts_with("ERR unknown command") => {}
            Err(error) => return Err((contact.server.clone(), error)),
        }
    }
    Ok(())
}

fn places(contact: &Contact) -> Vec<String> {
    let said = contact.identified.addresses.peer.clone();
    let reached = match (contact.server.rsplit_once(':'), said.rsplit_once(':')) {
        (Some((host, _)), Some((_, port))) => format!("{host}:{port}"),
        _ => said.clone(),
    };
    if reached == said { vec![said] } else { vec![said, reached] }
}

/// Waits until `waits_for` returns `None` for each server. Returns its last reason if that takes too long.
pub fn wait_for_each(
    contacts: &mut [Contact],
    limit: Duration,
    waits_for: impl Fn(&StatusView) -> Option<String>,
) -> Result<(), String> {
    let end = Instant::now() + limit;
    for Contact { server, client, .. } in contacts {
        loop {
            let status = client.json(&[b"CW.STATUS"]).map_err(|error| error.to_string())?;
            let Some(why) = waits_for(&status) else { break };
            if Instant::now() > end {
                return Err(format!("{server}: {why}"));
            }
            sleep(POLL);
        }
    }
    Ok(())
}
