//! What gossip knows about the members, for status and metrics. Shard 0 updates it now and then, and all threads read
//! it.

use clockwise_admin::view::{AGAIN_SOON, GossipView};
use clockwise_core::{
    base::ids::MemberNumber,
    membership::gossip::{Gossip, MemberState, MemberView},
    placement::scale::ScaleReport,
    protocol::message::{ClusterProtocol, ProtocolLevel},
};
use std::fmt::Display;

/// Names of the states, in the order of [`MemberState`].
const STATES: [&str; 3] = ["up", "stale", "down"];

/// All members except this server, at one moment.
#[derive(Clone, Debug, Default)]
pub(crate) struct MembershipView {
    members: Vec<(MemberNumber, MemberState, GossipView)>,
    /// What each member reports for automatic scaling, this server included.
    reports: Vec<(MemberNumber, ScaleReport)>,
    /// The protocol level of each member, this server included. `None`: gossip has not heard from it since the start.
    levels: Vec<(MemberNumber, Option<ProtocolLevel>)>,
    protocol: ClusterProtocol,
    stalls: u64,
}

impl MembershipView {
    pub(crate) fn of(gossip: &Gossip, now_ms: u64) -> MembershipView {
        let members = gossip.views(now_ms).map(|view| (view.member, view.state, gossip_view(view))).collect();
        let level = |member| gossip.contents(member).map(|contents| contents.protocol());
        let levels: Vec<_> = gossip.reports().map(|(member, _)| (member, level(member))).collect();
        let contents = gossip.reports().filter_map(|(member, _)| Some((member, gossip.contents(member)?)));
        let reports = contents.map(|(member, contents)| (member, contents.report())).collect();
        MembershipView {
            members,
            reports,
            levels,
            protocol: ClusterProtocol::exactly(ProtocolLevel::CURRENT),
            stalls: gossip.stalls(),
        }
    }

    /// What a member, or this server, reports for automatic scaling. Empty if it has not been heard.
    pub(crate) fn report(&self, number: MemberNumber) -> ScaleReport {
        let entry = self.reports.iter().find(|(member, _)| *member == number);
        entry.map(|(_, report)| *report).unwrap_or_default()
    }

    /// The lowest protocol level among the members.
    pub(crate) fn protocol(&self) -> ClusterProtocol {
        ClusterProtocol::exactly(ProtocolLevel::CURRENT)
    }

    /// The protocol level of a member. `None`: gossip has not heard from it since the start.
    pub(crate) fn level(&self, number: MemberNumber) -> Option<ProtocolLevel> {
        self.levels.iter().find(|(member, _)| *member == number).and_then(|(_, level)| *level)
    }

    /// The first member that is known to be below `level`.
    pub(crate) fn first_below(&self, level: ProtocolLevel) -> Option<MemberNumber> {
        if self.protocol.at_most >= level {
            return None;
        }
        // The lowest level first: other members may only wait for that member's upgrade.
        let known = self.levels.iter().filter_map(|(member, known)| Some(((*known)?, *member)));
        known.min().filter(|(lowest, _)| *lowest < level).map(|(_, member)| member)
    }

    /// Refuses a command that needs `level` if a member is known to be below it. `lack` completes "a version that".
    pub(crate) fn require(&self, level: ProtocolLevel, lack: impl Display) -> Result<(), String> {
        match self.first_below(level) {
            // At these levels a server waits to raise the format of its folder.
            Some(member)
                if matches!(
                    self.protocol.at_most,
                    ProtocolLevel::V5 | ProtocolLevel::V8Ready | ProtocolLevel::V9 | ProtocolLevel::V11Ready
                ) =>
            {
                Err(format!(
                    "TRYAGAIN the upgrade is not finished: {member} raises the format of its folder a few seconds after it has heard \
                 from all servers"
                ))
            }
            Some(member) => Err(format!("ERR {member} runs a version that {lack}: upgrade it first")),
            None => Ok(()),
        }
    }

    /// Fails unless the levels of all members are known, since each must be able to read the next layout. `counts` leaves out
    /// members that have left or are dead. `answers` tells whether a member answers this server.
    pub(crate) fn may_change_layout(
        &self,
        counts: &dyn Fn(MemberNumber) -> bool,
        answers: &dyn Fn(MemberNumber) -> bool,
    ) -> Result<(), String> {
        let unheard = |named: &dyn Fn(MemberNumber) -> bool| {
            let members = self
                .levels
                .iter()
                .filter(|(member, known)| known.is_none() && counts(*member) && named(*member));
            members.map(|(member, _)| member.to_string()).collect::<Vec<_>>().join(", ")
        };
        let silent = unheard(&|member| !answers(member));
        if !silent.is_empty() {
            return Err(format!(
                "the version of {silent} is not known, and may be too old: nothing has been heard from there since this \
                 server started. Start what is down, or remove it first"
            ));
        }
        match unheard(answers) {
            new if new.is_empty() => Ok(()),
            new => Err(format!("the version of {new} is not known yet: {AGAIN_SOON}")),
        }
    }

    /// Whether gossip has reported the version of a member since this server started.
    pub(crate) fn has_heard(&self, number: MemberNumber) -> bool {
        self.member(number).is_some() && !self.levels.contains(&(number, None))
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
        self.members.iter().map(|(member, _, status)| (member.to_string(), status.heartbeat_age_ms)).collect()
    }

    pub(crate) fn stalls(&self) -> u64 {
        self.stalls
    }
}

fn gossip_view(view: MemberView) -> GossipView {
    let load = |at: usize| view.contents.as_ref().and_then(|contents| contents.load.get(at).copied());
    GossipView {
        state: STATES[view.state as usize].to_owned(),
        said_by: view.said_by.iter().map(ToString::to_string).collect(),
        generation: view.beat.generation,
        heartbeat: view.beat.heartbeat,
        heartbeat_age_ms: view.age_ms,
        window_ms: view.window_ms,
        epoch: view.contents.as_ref().map(|contents| contents.epoch.0),
        kept_bytes: load(0),
        disk_free_bytes: load(1),
        live_keys: load(2),
        hints: load(6),
    }
}

#[cfg(test)]
mod tests {
    use super::{
        ProtocolLevel::{V2, V5},
        *,
    };

    #[test]
    fn a_change_needs_to_know_all_versions() {
        let (old, silent, new) = (MemberNumber(2), MemberNumber(3), MemberNumber(4));
        let answers = |member| member != silent;
        let all = MembershipView {
            levels: vec![(old, Some(V2)), (silent, None), (new, None)],
            protocol: ClusterProtocol::exactly(V2),
            ..MembershipView::default()
        };
        assert_eq!(
            all.require(V5, "is old").unwrap_err(),
            "ERR s2 runs a version that is old: upgrade it first"
        );
        assert_eq!(MembershipView::default().require(V5, "is old"), Ok(()));
        let checked = |gone: &[_]| all.may_change_layout(&|member| !gone.contains(&member), &answers);
        let refused = |gone: &[_]| checked(gone).unwrap_err();
        let unknown = refused(&[]);
        assert!(unknown.contains("version of s3 is not known") && unknown.contains("remove it"), "{unknown}");
        let soon = refused(&[silent]);
        assert!(soon.contains("s4 is not known yet") && soon.ends_with(AGAIN_SOON), "{soon}");
        assert_eq!(checked(&[silent, new]), Ok(()));
        assert_eq!(MembershipView::default().may_change_layout(&|_| true, &answers), Ok(()));
    }
}
