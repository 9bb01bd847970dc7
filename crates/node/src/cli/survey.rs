//! Asks one server for the members of its cluster, then each member for its status. An answer counts only if it comes
//! from that member of that cluster: addresses are reused, and a restored cluster begins with those of the old one.

use super::server::ServerFlags;
use clockwise_admin::{
    client::Client,
    hex::unhex,
    view::{Identified, MemberView, StatusView},
};
use clockwise_core::{layout::Member, layout_log::LayoutRecord};
use serde_json::Value;
use std::{error::Error, time::Duration};

/// The first server has this long to answer.
const FIRST: Duration = Duration::from_secs(10);
/// Each of the others has this long.
const OTHERS: Duration = Duration::from_secs(1);

/// The status of a server, as JSON and as this version reads it.
pub(super) type Said = (Value, StatusView);

/// What the servers of a cluster say.
pub(super) struct Survey {
    /// The answer of the first server.
    pub(super) asked: Said,
    /// Its record of the layout.
    pub(super) record: Option<LayoutRecord>,
    /// The members, then the servers that a change is adding.
    pub(super) servers: Vec<Surveyed>,
}

/// One server.
pub(super) struct Surveyed {
    /// As the first server sees it.
    pub(super) member: MemberView,
    /// A change that is under way adds it.
    pub(super) joins: bool,
    /// Its answer, or the reason why there is none.
    pub(super) answer: Result<Said, String>,
}

/// Asks the server of the command line alone. Also returns its address, since the command line may have a list.
pub(super) fn ask_first(server: &ServerFlags) -> Result<(String, Said), Box<dyn Error>> {
    let client = server.connect()?;
    let address = client.address().to_owned();
    let said: Value = client.wait_up_to(FIRST)?.json(&[b"CW.STATUS"])?;
    let view = serde_json::from_value(said.clone())?;
    Ok((address, (said, view)))
}

impl Survey {
    /// Asks the servers that the first one names.
    pub(super) fn around(asked: Said, password: Option<&str>) -> Survey {
        let view = &asked.1;
        let record = view.identity.record.as_deref().and_then(unhex);
        let record = record.and_then(|bytes| LayoutRecord::decode(bytes.into()).ok());
        let is_new = |member: &&Member| view.members.iter().all(|it| it.member != member.number.to_string());
        let new = record.iter().flat_map(LayoutRecord::everyone).filter(is_new);
        let members = view.members.iter().map(|member| (member.clone(), false));
        let members = members.chain(new.map(|member| (joining(member, &view.identity), true)));
        let servers = members.map(|(member, joins)| {
            let answer = match member.own {
                true => Ok(asked.clone()),
                false => ask(&member, joins, &view.identity, password),
            };
            Surveyed { member, joins, answer }
        });
        Survey { servers: servers.collect(), record, asked }
    }

    /// The servers that have answered, with their names.
    pub(super) fn views(&self) -> impl Iterator<Item = (&str, &StatusView)> {
        self.servers.iter().filter_map(|it| Some((it.member.member.as_str(), &it.answer.as_ref().ok()?.1)))
    }

    /// Whether a change of the cluster is under way.
    pub(super) fn changes(&self) -> bool {
        self.record.as_ref().is_some_and(|record| record.next().is_some())
    }
}

/// A server that is being added, as the next layout names it.
fn joining(member: &Member, asked: &Identified) -> MemberView {
    MemberView {
        member: member.number.to_string(),
        node: member.node.to_string(),
        own: member.node.to_string() == asked.node,
        live: false,
        clock_off_ms: None,
        gossip: None,
        addresses: member.addresses.clone().into(),
        unreached: None,
        dc: member.dc.clone(),
        rack: member.rack.clone(),
        weight: member.weight,
        slots: 0,
        starts: 0,
        load: None,
    }
}

fn ask(member: &MemberView, joins: bool, asked: &Identified, password: Option<&str>) -> Result<Said, String> {
    let address = &member.addresses.cluster;
    let said: Result<Value, _> =
        Client::connect(address, password, OTHERS).and_then(|mut client| client.json(&[b"CW.STATUS"]));
    let said = said.map_err(|error| error.to_string())?;
    let view: StatusView = serde_json::from_value(said.clone()).map_err(|error| error.to_string())?;
    let (name, is_same_node) = (&member.member, view.identity.node == member.node);
    match &view.identity.cluster {
        Some(cluster) if asked.cluster.as_ref() != Some(cluster) => {
            Err(format!("{address} is a server of another cluster, {cluster}"))
        }
        Some(_) if !is_same_node => {
            Err(format!("{address} is not {name}, but {}", view.name().unwrap_or("another server")))
        }
        None if !(joins && is_same_node) => {
            let advice = view.waits_for.as_ref().map(|why| format!(": {why}")).unwrap_or_default();
            Err(format!("{address} is not {name}, but a server that belongs to no cluster{advice}"))
        }
        _ => Ok((said, view)),
    }
}
