//! What gossip knows about the members, for status and metrics. Shard 0 updates it now and then, and all threads read
//! it.

use clockwise_admin::view::GossipView;
use clockwise_core::{
    base::ids::MemberNumber,
    membership::gossip::{Gossip, MemberView},
    placement::scale::ScaleReport,
};

/// Names of the states, in the order of `MemberState`.
const STATES: [&str; 3] = ["up", "stale", "down"];

/// All members except this server, at one moment.
#[derive(Clone, Debug, Default)]
pub(crate) struct MembershipView {
    members: Vec<(MemberNumber, GossipView)>,
    /// What each member reports for automatic scaling, this server included.
    reports: Vec<(MemberNumber, ScaleReport)>,
    pub(crate) stalls: u64,
}

impl MembershipView {
    pub(crate) fn of(gossip: &Gossip, now_ms: u64) -> MembershipView {
        let members = gossip.views(now_ms).map(|view| (view.member, gossip_view(view))).collect();
        let contents = gossip.reports().filter_map(|(member, _)| Some((member, gossip.contents(member)?)));
        let reports =
            contents.map(|(member, contents)| (member, ScaleReport::decode(contents.load.report))).collect();
        MembershipView { members, reports, stalls: gossip.stalls() }
    }

    /// What a member, or this server, reports for automatic scaling. Empty if it has not been heard.
    pub(crate) fn report(&self, number: MemberNumber) -> ScaleReport {
        let entry = self.reports.iter().find(|(member, _)| *member == number);
        entry.map(|(_, report)| *report).unwrap_or_default()
    }

    /// What is known of a member.
    pub(crate) fn member(&self, number: MemberNumber) -> Option<&GossipView> {
        self.members.iter().find(|(member, ..)| *member == number).map(|(.., status)| status)
    }

    /// How many members are in each state.
    pub(crate) fn counts(&self) -> Vec<(&'static str, u64)> {
        let count = |name: &str| self.members.iter().filter(|(.., status)| status.state == name).count();
        STATES.iter().map(|&name| (name, count(name) as u64)).collect()
    }

    /// Milliseconds since the last heartbeat of each member.
    pub(crate) fn ages(&self) -> Vec<(String, u64)> {
        self.members.iter().map(|(member, status)| (member.to_string(), status.heartbeat_age_ms)).collect()
    }
}

fn gossip_view(view: MemberView) -> GossipView {
    let load = view.contents.as_ref().map(|contents| contents.load);
    GossipView {
        state: STATES[view.state as usize].to_owned(),
        said_by: view.said_by.iter().map(ToString::to_string).collect(),
        generation: view.beat.generation,
        heartbeat: view.beat.heartbeat,
        heartbeat_age_ms: view.age_ms,
        window_ms: view.window_ms,
        epoch: view.contents.as_ref().map(|contents| contents.epoch.0),
        kept_bytes: load.map(|load| load.kept_bytes),
        disk_free_bytes: load.map(|load| load.disk_free_bytes),
        live_keys: load.map(|load| load.live_keys),
        hints: load.map(|load| load.hints),
    }
}
