//! What is known of a cluster and of new servers when a change is planned.

use crate::{
    contacts::{Contact, contact},
    members::{Answers, Members, STRANGER},
    view::{Capacity, ChangeView, Identified, Part, StatusView},
};
use clockwise_core::{ids::MemberNumber, layout_log::LayoutRecord};
use std::{collections::BTreeMap, error::Error};

/// See the module.
#[derive(Clone, Debug)]
pub struct Known {
    /// The newest record.
    pub record: LayoutRecord,
    /// Every member.
    pub members: BTreeMap<MemberNumber, Load>,
    /// The lowest limit for copying, in bytes a second.
    pub pace: Option<u64>,
    /// New servers, by their addresses on the command line.
    pub new: Vec<(String, Identified)>,
    /// The free disk space of new servers above their reserves, by their node ids, if their versions tell it.
    pub new_room_bytes: BTreeMap<String, u64>,
}

/// What a member holds.
#[derive(Clone, Debug, Default)]
pub struct Load {
    /// It answers, or others say so.
    pub up: bool,
    pub keys: u64,
    pub bytes: u64,
    /// Hints, if the member does not answer and others know their number.
    pub hints: Option<u64>,
    /// Free disk space above its reserve; `None` if it is not known.
    pub room_bytes: Option<u64>,
    /// Slots that it still fills after damage or the loss of its disk.
    pub slots_filling: u64,
    pub capacity: Option<Capacity>,
    /// What it says of itself, if it answers.
    pub identity: Option<Identified>,
    /// Who answers at its address, if that is another server.
    pub stranger: Option<String>,
}

impl Known {
    /// Asks all members and the new servers.
    pub fn ask(members: &Members, new: &[String], password: Option<&str>) -> Result<Known, Box<dyn Error>> {
        let views: Answers<StatusView> = members.each(|client| client.json(&[b"CW.STATUS"]));
        let changes: Answers<ChangeView> = members.each(|client| client.json(&[b"CW.CHANGE", b"STATUS"]));
        let pace = changes.values().flatten().filter_map(|view| view.pace_after_pause).min();
        let loads = views.keys().map(|member| (*member, load(*member, &views))).collect();
        let mut contacts: Vec<Contact> = contact(new, password)
            .map_err(|(server, error)| format!("the new server {server} does not answer: {error}"))?;
        let room = |new: &mut Contact| {
            let view: ChangeView = new.client.json(&[b"CW.CHANGE", b"STATUS"]).ok()?;
            Some((new.identified.node.clone(), view.room_bytes?))
        };
        let new_room_bytes = contacts.iter_mut().filter_map(room).collect();
        let new = contacts.into_iter().map(|contact| (contact.server, contact.identified)).collect();
        Ok(Known { record: members.record.clone(), members: loads, pace, new, new_room_bytes })
    }
}

fn load(member: MemberNumber, views: &Answers<StatusView>) -> Load {
    if let Some(Ok(view)) = views.get(&member) {
        let of_engine = |name| view.metrics.total(Part::Engine, name);
        let one = |name| view.metrics.each(Part::Engine, name).max();
        return Load {
            up: true,
            keys: view.metrics.total(Part::Own, "live_keys"),
            bytes: of_engine("table_bytes") + of_engine("active_bytes") + of_engine("frozen_bytes"),
            hints: None,
            room_bytes: one("disk_free_bytes")
                .map(|free| free.saturating_sub(one("disk_reserve_bytes").unwrap_or(0))),
            slots_filling: view.metrics.total(Part::Fill, "slots_filling")
                + view.metrics.total(Part::Fill, "slots_salvaging"),
            capacity: view.identity.capacity,
            identity: Some(view.identity.clone()),
            stranger: None,
        };
    }
    // What the others have heard last.
    let name = member.to_string();
    let said = views.values().flatten().flat_map(|view| &view.members).filter(|said| said.member == name);
    let up = said.clone().any(|said| said.state() == "live");
    let gossip = said.filter_map(|said| said.gossip.as_ref()).max_by_key(|gossip| gossip.heartbeat);
    Load {
        up,
        keys: gossip.and_then(|gossip| gossip.live_keys).unwrap_or(0),
        bytes: gossip.and_then(|gossip| gossip.kept_bytes).unwrap_or(0),
        hints: gossip.and_then(|gossip| gossip.hints),
        stranger: views
            .get(&member)
            .and_then(|view| view.as_ref().err())
            .filter(|why| why.starts_with(STRANGER))
            .cloned(),
        ..Load::default()
    }
}
