//! What is known of a cluster and of new servers when a change is planned.

use crate::{
    client::{Client, connect},
    error::{Error, ErrorKind, Result, err},
    members::{Answers, Members},
    names::find_member,
    view::{Capacity, Identified, MetricGroup, NamespaceUsage, NamespaceView, StatusView},
};
use clockwise_core::{
    base::ids::MemberNumber, membership::layout_log::LayoutRecord, placement::layout::Member,
    records::slot::Slot,
};
use std::collections::{BTreeMap, BTreeSet};

/// The state of the cluster and of the new servers, from which a plan is made.
#[derive(Clone, Debug)]
pub(super) struct ClusterFacts {
    /// The newest layout record.
    pub(super) record: LayoutRecord,
    /// Every member.
    pub(super) members: BTreeMap<MemberNumber, MemberFacts>,
    /// The namespaces, by their slots.
    pub(super) namespaces: BTreeMap<Slot, NamespaceUsage>,
    /// Also has the slots of removed namespaces that still hold keys.
    pub(super) slots_in_use: BTreeSet<Slot>,
    /// The present proposers of the namespaces, where known.
    pub(super) proposers: BTreeMap<Slot, MemberNumber>,
    /// The lowest rate limit for copying among the members, in bytes per second.
    pub(super) pace: Option<u64>,
    /// The highest rate that a member has measured in its last copy. Lower ones may come from a limit that is lifted.
    pub(super) copy_rate: Option<u64>,
    /// New servers, by their addresses in the request.
    pub(super) new: Vec<(String, Identified)>,
    /// The free disk space of new servers above their reserves, by their node ids, if they report it.
    pub(super) new_free_bytes: BTreeMap<String, u64>,
}

/// The state of one member.
#[derive(Clone, Debug, Default)]
pub(super) struct MemberFacts {
    /// The member answers, or another member sees it as live.
    pub(super) up: bool,
    pub(super) keys: u64,
    pub(super) bytes: u64,
    /// How many hints the member holds, from gossip. Set only if it does not answer.
    pub(super) hints: Option<u64>,
    /// Free disk space above its reserve; `None` if it is not known.
    pub(super) free_bytes: Option<u64>,
    /// Slots that it is still rebuilding after damage or the loss of its disk.
    pub(super) slots_filling: u64,
    pub(super) capacity: Option<Capacity>,
    /// Its identity, if it answers.
    pub(super) identity: Option<Identified>,
    /// The error, if a different server answers at the member's address.
    pub(super) stranger: Option<Error>,
}

impl ClusterFacts {
    /// Asks all members and the new servers.
    pub(super) fn ask(members: &Members, new_servers: Vec<String>) -> Result<ClusterFacts> {
        let views = members.each(Client::status);
        for (member, view) in &views {
            view.iter().try_for_each(|it| it.identity.check_release(&member.to_string()))?;
        }
        let changes = members.each(Client::change_status);
        let (mut new, mut new_free_bytes) = (Vec::new(), BTreeMap::new());
        for server in new_servers {
            let connected = members.as_new(|credentials| connect(&server, credentials)?.identified());
            let (mut client, identified) = connected
                .map_err(|error| err!(Unavailable, "the new server {server} does not answer: {error}"))?;
            identified.check_release(&server)?;
            let free_bytes = client.change_status().ok().and_then(|view| view.room_bytes);
            new_free_bytes.extend(free_bytes.map(|bytes| (identified.node.clone(), bytes)));
            new.push((server, identified));
        }
        let used = NamespaceUsage::of_cluster(views.values().flatten()).into_values();
        let mut namespaces = BTreeMap::from_iter(used.filter_map(|it| Some((Slot::new(it.slot)?, it))));
        let mut proposers = BTreeMap::new();
        let listed: Result<Vec<NamespaceView>> = members
            .connect_at(&members.entry, None)
            .and_then(|(mut it, _)| it.json(&[b"CW.NAMESPACE", b"LIST"]));
        // The list only adds proposers and empty namespaces. A user may lack the right.
        for view in listed.unwrap_or_default() {
            let Some(slot) = Slot::new(view.slot) else { continue };
            let proposer = view.proposer.and_then(|name| find_member(members.record.everyone(), &name));
            proposers.extend(proposer.map(|it| (slot, it)));
            namespaces.entry(slot).or_default().name = view.name;
        }
        Ok(ClusterFacts {
            namespaces,
            proposers,
            slots_in_use: views
                .values()
                .flatten()
                .flat_map(|it| &it.namespace_slots)
                .filter_map(|it| Slot::new(*it))
                .collect(),
            record: members.record.clone(),
            members: views.keys().map(|member| (*member, member_facts(*member, &views))).collect(),
            pace: changes
                .values()
                .flatten()
                .flat_map(|view| [view.pace_after_pause, view.transfer_limit])
                .flatten()
                .min(),
            copy_rate: changes.values().flatten().filter_map(|view| view.copy_rate).max(),
            new,
            new_free_bytes,
        })
    }

    /// The free disk space of a member or a new server, if it is known.
    pub(super) fn free_bytes(&self, member: &Member) -> Option<u64> {
        if let Some(state) = self.members.get(&member.number) {
            return state.free_bytes;
        }
        let node = member.node.to_string();
        let (_, identified) = self.new.iter().find(|(_, new)| new.node == node)?;
        self.new_free_bytes.get(&node).copied().or_else(|| Some(identified.capacity?.disk_free_bytes))
    }

    /// Whether this is a member that is up.
    pub(super) fn is_up(&self, member: MemberNumber) -> bool {
        self.members.get(&member).is_some_and(|facts| facts.up)
    }
}

fn member_facts(member: MemberNumber, views: &Answers<StatusView>) -> MemberFacts {
    if let Some(Ok(view)) = views.get(&member) {
        let of_engine = |name| view.metrics.total(MetricGroup::Engine, name);
        let one = |name| view.metrics.each(MetricGroup::Engine, name).max();
        return MemberFacts {
            up: true,
            keys: view.metrics.total(MetricGroup::Own, "live_keys"),
            bytes: of_engine("table_bytes") + of_engine("active_bytes") + of_engine("frozen_bytes"),
            hints: None,
            free_bytes: one("disk_free_bytes")
                .map(|free| free.saturating_sub(one("disk_reserve_bytes").unwrap_or(0))),
            slots_filling: view.metrics.total(MetricGroup::Fill, "slots_filling")
                + view.metrics.total(MetricGroup::Fill, "slots_salvaging"),
            capacity: view.identity.capacity,
            identity: Some(view.identity.clone()),
            stranger: None,
        };
    }
    // The member does not answer: use the latest gossip that the other members have about it.
    let name = member.to_string();
    let seen = views.values().flatten().filter_map(|view| view.member(&name));
    let up = seen.clone().any(|seen| seen.state() == "live");
    let gossip = seen.filter_map(|seen| seen.gossip.as_ref()).max_by_key(|gossip| gossip.heartbeat);
    MemberFacts {
        up,
        keys: gossip.and_then(|gossip| gossip.live_keys).unwrap_or(0),
        bytes: gossip.and_then(|gossip| gossip.kept_bytes).unwrap_or(0),
        hints: gossip.and_then(|gossip| gossip.hints),
        stranger: views[&member].as_ref().err().filter(|why| why.kind == ErrorKind::WrongServer).cloned(),
        ..MemberFacts::default()
    }
}
