//! Forms a cluster of running servers that belong to none.
//!
//! The first layout is created here and sent to every server. If a server has a layout already, that one is sent, so a
//! second run completes an interrupted one. Data is never deleted: servers of another cluster are refused.

mod plan;

#[cfg(test)]
mod tests;

pub use plan::{FirstLayout, too_few_servers};

use crate::{
    contacts::{Contact, introduce, naming, wait_for_each},
    error::Result,
    hex::hex,
    random::os_random,
    replicas::Replicas,
    view::Identified,
};
use std::{
    thread::sleep,
    time::{Duration, Instant},
};

/// Longest wait until the advertised host names of the servers resolve.
const RESOLVE: Duration = Duration::from_secs(5);

/// Sends the layout to the servers that have none. `replicas` may exceed the number of servers.
pub fn initialise(contacts: &mut [Contact], replicas: &Replicas) -> Result<FirstLayout> {
    wait_for_names(contacts)?;
    let servers: Vec<(String, Identified)> =
        contacts.iter().map(|contact| (contact.server.clone(), contact.identified.clone())).collect();
    let first = plan::plan(&servers, replicas, &mut os_random)?;
    let layout = hex(&first.layout.encode());
    for at in &first.missing {
        let Contact { server, client, .. } = &mut contacts[*at];
        client.call_words(&["CW.INSTALL", &layout]).map_err(|error| naming(server, error))?;
    }
    // The addresses in the layout may be outdated, or the servers may not reach each other there.
    introduce(contacts).map_err(|(server, error)| naming(&server, error))?;
    Ok(first)
}

/// Waits until every server serves requests at quorum. An error begins with `context`.
pub fn wait_until_serving(contacts: &mut [Contact], context: &str) -> Result<()> {
    wait_for_each(contacts, context, |status| {
        status
            .waits_for
            .clone()
            .or_else(|| (!status.quorum).then(|| "not every slot has a quorum".to_owned()))
    })
}

/// Waits for servers that have just started and still resolve their advertised host name.
fn wait_for_names(contacts: &mut [Contact]) -> Result<()> {
    let end = Instant::now() + RESOLVE;
    for Contact { server, client, identified } in contacts {
        while identified.unresolved.is_some() && identified.cluster.is_none() && Instant::now() < end {
            sleep(Duration::from_millis(100));
            *identified = client.identify().map_err(|error| naming(server, error))?;
        }
    }
    Ok(())
}
