//! Asks the other members about a member that has lost its data folder, and proposes its new node id. Creates no folder.
//!
//! The other members know what the lost folder contained: the layout, the member number, and how often the process has
//! started. A majority of them must answer, so that the new incarnation is later than any that ever created a version. The
//! member needs a new node id because its Paxos votes on layout changes are lost too.

use crate::{
    Credentials,
    address::without_password,
    change::propose::renew,
    client::{Client, connect},
    error::{ErrorKind, Result, bail, ensure, err},
    members::{Answers, Members, failures},
    names::find_member,
    random::{draw, os_random},
    view::StatusView,
};
use clockwise_core::{
    base::ids::{MemberNumber, NodeId},
    limits::SILENT_MS,
    membership::layout_log::LayoutRecord,
    placement::layout::Addresses,
    records::slot::Slot,
};
use std::{
    collections::BTreeMap,
    thread,
    time::{Duration, Instant},
};

/// How long the other members may need to notice that a member has stopped. They need longer if its connections were not closed.
const MISSED_WITHIN: Duration = Duration::from_millis(3 * SILENT_MS);
const POLL: Duration = Duration::from_millis(100);

/// A member that does not answer, as a majority of the others knows it.
pub struct LostMember {
    members: Members,
    /// The node id of its lost folder.
    node: NodeId,
    /// Its number.
    pub number: MemberNumber,
    /// How often its process has started.
    pub starts: u32,
    /// Slots that have no other owner. Their data is gone.
    pub sole_slots: usize,
    /// Its slots that no other owner is known to have: the others do not answer, or have incomplete slots. Includes `sole_slots`.
    pub unconfirmed_slots: usize,
    /// The current addresses of the members, which may differ from those in the layout.
    pub addresses: BTreeMap<MemberNumber, Addresses>,
}

impl LostMember {
    /// Asks the cluster of `server` about the member with this name or address. The error is `NotFound` only if no
    /// cluster answers there, or if it has no such member.
    pub fn find(server: &str, credentials: Credentials, member: &str) -> Result<LostMember> {
        let mut client = match connect(server, &credentials) {
            Err(error) if error.kind == ErrorKind::Unavailable => bail!(NotFound, "{error}"),
            client => client?,
        };
        let status = client.status()?;
        status.identity.check_release(client.address())?;
        let members = Members::from_status(client.address(), &status, credentials)?;
        let number = resolve(&members, member)?;
        let name = number.to_string();
        let others: Vec<MemberNumber> =
            members.record.members().into_iter().filter(|other| *other != number).collect();
        let began = Instant::now();
        let mut answers = members.some(&others, Client::status);
        while is_seen(&name, &answers) && began.elapsed() <= MISSED_WITHIN {
            thread::sleep(POLL);
            answers = members.some(&others, Client::status);
        }
        let record = newest_record(&name, &answers)?;
        let removed = || err!(Conflict, "{name} is no member of the cluster; `clockwise status` names them");
        let starts = answers.values().flatten().filter_map(|view| Some(view.member(&name)?.starts)).max();
        let addresses = status.members.iter().filter_map(|view| {
            Some((find_member(members.record.everyone(), &view.member)?, view.addresses.clone().into()))
        });
        Ok(LostMember {
            node: record.member(number).ok_or_else(removed)?.node,
            number,
            starts: starts.unwrap_or(0),
            sole_slots: Slot::all().filter(|slot| record.holders(*slot) == [number]).count(),
            unconfirmed_slots: unconfirmed_slots(&record, number, &answers),
            addresses: addresses.collect(),
            members,
        })
    }

    /// Proposes a new node id to the other members. Returns the decided record with that id.
    pub fn renew(&mut self) -> Result<LayoutRecord> {
        renew(&mut self.members, self.number, self.node.renewed(draw(&mut os_random)?))?;
        let record = self.members.record.clone();
        self.addresses.retain(|member, _| record.member(*member).is_some());
        Ok(record)
    }
}

/// The one member with this name or address.
fn resolve(members: &Members, text: &str) -> Result<MemberNumber> {
    let is_meant = |number: &MemberNumber| {
        number.to_string().eq_ignore_ascii_case(text) || members.address(*number).eq_ignore_ascii_case(text)
    };
    let found: Vec<MemberNumber> =
        members.record.everyone().iter().map(|member| member.number).filter(is_meant).collect();
    let (names, text) = (Vec::from_iter(found.iter().map(ToString::to_string)), without_password(text));
    match found[..] {
        [] => bail!(NotFound, "{text} is no member of the cluster; `clockwise status` names them"),
        [number] => Ok(number),
        _ => bail!(Invalid, "{} have the address {text}: give the name of one", names.join(" and ")),
    }
}

/// Counts the slots of `lost` without another owner that answers and is complete. A future owner may not have the slot yet.
fn unconfirmed_slots(record: &LayoutRecord, lost: MemberNumber, answers: &Answers<StatusView>) -> usize {
    let is_complete = |owner: &MemberNumber| matches!(answers.get(owner), Some(Ok(view)) if view.health.incomplete_slots == 0);
    let held = Slot::all().filter(|slot| record.holders(*slot).contains(&lost));
    held.filter(|slot| !record.layout().owners(*slot).iter().any(is_complete)).count()
}

/// Whether any other member sees the named member as live.
fn is_seen(name: &str, answers: &Answers<StatusView>) -> bool {
    answers.values().flatten().any(|view| view.member(name).is_some_and(|member| member.live))
}

/// The newest record of the other members, if a majority of them confirms that the member is down.
fn newest_record(name: &str, answers: &Answers<StatusView>) -> Result<LayoutRecord> {
    let (answered, all) = (answers.values().flatten().count(), answers.len());
    if answered <= all / 2 {
        let why = failures(answers).next().map(|(_, why)| format!(": {why}")).unwrap_or_default();
        bail!(
            Unavailable,
            "{answered} of the {all} other members answer; more than half must{why}. If they have lost their data too, see `clockwise cluster recover`"
        );
    }
    ensure!(!is_seen(name, answers), Invalid, "{name} answers to others: its folder is not lost");
    let records = answers.values().flatten().filter_map(|view| view.identity.decode_record());
    let newest = records.max_by_key(LayoutRecord::epoch);
    newest.ok_or_else(|| err!(Incompatible, "no member gave a layout that this version can read"))
}
