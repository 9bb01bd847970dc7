//! Connections to the servers on the command line, for `init` and `meet`.

use super::{
    address::Addresses,
    out,
    server::{Password, connect},
};
use crate::{
    client::{Client, ClientError, Identified, StatusView},
    settings::parse_ms,
};
use clap::Args;
use std::{
    error::Error,
    thread::sleep,
    time::{Duration, Instant},
};

/// Pause between two requests.
const POLL: Duration = Duration::from_millis(10);
/// Pause between two attempts to reach a server that is starting.
const AGAIN: Duration = Duration::from_millis(100);
/// After so long the user is told for which server the command waits.
const TELL: Duration = Duration::from_secs(2);

/// Flags that name all servers of a cluster.
#[derive(Args)]
pub(super) struct AllServers {
    /// Cluster or plain port of every server, also as redis://:PASSWORD@HOST:PORT. Separate them by commas, or repeat the
    /// flag
    #[arg(long = "server", value_name = "HOST:PORT", required = true, num_args = 1.., value_parser = Addresses::parse)]
    servers: Vec<Addresses>,
    /// How long to wait for servers that are still starting, such as 2m
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = parse_ms)]
    timeout_ms: u64,
    #[command(flatten)]
    password: Password,
}

impl AllServers {
    /// Connects to each server as soon as it answers, and asks for its identity.
    pub(super) fn contact(self) -> Result<Vec<Contact>, Box<dyn Error>> {
        let Addresses { servers, password } = Addresses::join(self.servers.into_iter().map(Ok))?;
        let password = if password.is_some() { password } else { self.password.read()? };
        let (began, limit) = (Instant::now(), Duration::from_millis(self.timeout_ms));
        let one = |server: &String| {
            let mut told = false;
            loop {
                match Contact::with(server, password.as_deref()) {
                    Ok(contact) => return Ok(contact),
                    Err(error @ ClientError::Unreachable { .. }) if began.elapsed() < limit => {
                        if began.elapsed() > TELL && !std::mem::replace(&mut told, true) {
                            out::complain(&format!("waiting for {error}"));
                        }
                        sleep(AGAIN);
                    }
                    Err(error @ ClientError::Unreachable { .. }) => {
                        return Err(format!(
                            "{error}. --timeout-ms waits longer for a server that is starting"
                        ));
                    }
                    Err(error @ ClientError::Refused(_)) => return Err(format!("{server}: {error}")),
                    Err(error) => return Err(error.to_string()),
                }
            }
        };
        Ok(servers.iter().map(one).collect::<Result<_, _>>()?)
    }
}

/// One server.
#[derive(Debug)]
pub(super) struct Contact {
    /// Its address, as on the command line.
    pub(super) server: String,
    pub(super) client: Client,
    pub(super) identified: Identified,
}

impl Contact {
    fn with(server: &str, password: Option<&str>) -> Result<Contact, ClientError> {
        let (client, identified) = connect(server, password)?.identified()?;
        Ok(Contact { server: server.to_owned(), client, identified })
    }
}

/// The address of a server that does not answer or refuses, and the error.
pub(super) type Failed = (String, ClientError);

/// Connects to each server and asks for its identity.
pub(super) fn contact(servers: &[String], password: Option<&str>) -> Result<Vec<Contact>, Failed> {
    servers
        .iter()
        .map(|server| Contact::with(server, password).map_err(|error| (server.clone(), error)))
        .collect()
}

/// Tells each server the addresses of the others: the advertised ones, and the same ports at the hosts on the command
/// line.
pub(super) fn introduce(contacts: &mut [Contact]) -> Result<(), Failed> {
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
pub(super) fn wait_for_each(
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
