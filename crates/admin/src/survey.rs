//! Asks one server for the members of its cluster, then each member for its status. An answer counts only if its cluster id
//! and node id match the member.

use crate::{
    Credentials,
    client::{Client, connect},
    error::{Result, err},
    tolerance::FaultTolerance,
    view::{Identified, MemberView, Mismatch, StatusView},
};
use clockwise_core::{membership::layout_log::LayoutRecord, placement::layout::Member};
use serde_json::Value;
use std::time::Duration;

/// The first server has this long to answer.
const FIRST_TIMEOUT: Duration = Duration::from_secs(10);
/// Each other member has this long.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(1);

/// The status of one server.
#[derive(Clone)]
pub struct StatusReply {
    /// The reply as sent, including fields that this version does not know.
    pub json: Value,
    /// The parsed reply.
    pub view: StatusView,
}

/// The status of all servers of a cluster.
pub struct Survey {
    /// The answer of the first server.
    pub first: StatusReply,
    /// The first server's layout record.
    pub record: Option<LayoutRecord>,
    /// The members, then the servers that a change is adding.
    pub servers: Vec<Surveyed>,
}

/// One server of a survey.
pub struct Surveyed {
    /// The member as the first server sees it.
    pub member: MemberView,
    /// A layout change that is under way is adding this server.
    pub joins: bool,
    /// Its answer, or the reason why there is none.
    pub answer: Result<StatusReply>,
}

/// Asks one server, or one of a list. Also returns its address.
pub fn ask_first(server: &str, credentials: &Credentials) -> Result<(String, StatusReply)> {
    let mut client = connect(server, credentials)?.wait_up_to(FIRST_TIMEOUT)?;
    Ok((client.address().to_owned(), read_status(&mut client)?))
}

fn read_status(client: &mut Client) -> Result<StatusReply> {
    let json: Value = client.json(&[b"CW.STATUS"])?;
    let view = serde_json::from_value(json.clone()).map_err(|error| {
        let (address, version) = (client.address(), &json["identity"]["version"]);
        err!(Unavailable, "{address} runs version {version}, whose status this program cannot read ({error}): restart all servers together with one release")
    })?;
    Ok(StatusReply { json, view })
}

impl Survey {
    /// Asks every server that `first` lists.
    pub fn around(first: StatusReply, credentials: &Credentials) -> Survey {
        let view = &first.view;
        let record = view.identity.decode_record();
        let servers = everyone(view, record.as_ref()).into_iter().map(|(member, joins)| {
            let answer = match member.own {
                true => Ok(first.clone()),
                false => Client::open(&member.addresses.cluster, credentials, MEMBER_TIMEOUT)
                    .and_then(|mut client| status_of(&mut client, &member, joins, &view.identity)),
            };
            Surveyed { member, joins, answer }
        });
        Survey { servers: servers.collect(), record, first }
    }

    /// The servers that have answered, with their names.
    pub fn views(&self) -> impl Iterator<Item = (&str, &StatusView)> {
        let servers = self.servers.iter();
        servers.filter_map(|server| Some((server.member.member.as_str(), &server.answer.as_ref().ok()?.view)))
    }

    /// Whether a change of the cluster is under way.
    pub fn changes(&self) -> bool {
        self.record.as_ref().is_some_and(|record| record.next().is_some())
    }

    /// Which failures the present layout survives.
    pub fn tolerance(&self) -> Option<FaultTolerance> {
        self.record.as_ref().map(|record| FaultTolerance::of(record.layout()))
    }
}

/// The members as a server sees them, then the servers that a change is adding. For these the flag is true.
pub fn everyone(view: &StatusView, record: Option<&LayoutRecord>) -> Vec<(MemberView, bool)> {
    let is_new = |member: &&Member| view.member(&member.number.to_string()).is_none();
    let new = record.into_iter().flat_map(LayoutRecord::everyone).filter(is_new);
    let members = view.members.iter().map(|member| (member.clone(), false));
    members.chain(new.map(|member| (joining(member, &view.identity), true))).collect()
}

/// A server that is being added, as the next layout names it.
fn joining(member: &Member, first: &Identified) -> MemberView {
    MemberView {
        member: member.number.to_string(),
        node: member.node.to_string(),
        own: member.node.to_string() == first.node,
        addresses: member.addresses.clone().into(),
        dc: member.dc.clone(),
        rack: member.rack.clone(),
        weight: member.weight,
        ..MemberView::default()
    }
}

/// Asks for the status, and fails unless the server is this member of the cluster of `first`.
pub fn status_of(
    client: &mut Client,
    member: &MemberView,
    joins: bool,
    first: &Identified,
) -> Result<StatusReply> {
    let (name, address) = (&member.member, &member.addresses.cluster);
    let reply = read_status(client)?;
    let view = &reply.view;
    let who = match view.identity.mismatch(first.cluster.as_deref().unwrap_or_default(), &member.node) {
        None => return Ok(reply),
        Some(Mismatch::NoCluster { same_node: true }) if joins => return Ok(reply),
        Some(Mismatch::NoCluster { .. }) => {
            let advice = view.waits_for.as_ref().map(|why| format!(": {why}")).unwrap_or_default();
            format!("not {name}, but a server that belongs to no cluster{advice}")
        }
        Some(Mismatch::OtherCluster(cluster)) => format!("a server of another cluster, {cluster}"),
        Some(Mismatch::OtherNode) => format!("not {name}, but {}", view.name().unwrap_or("another server")),
    };
    Err(err!(WrongServer, "{address} is {who}"))
}
