//! What gossip knows about the members, for status and metrics. Shard 0 updates it now and then, and all threads read
//! it.

use clockwise_admin::view::{AGAIN_SOON, GossipView};
use clockwise_core::{
    gossip::{Ability, Gossip, MemberState, MemberView},
    ids::MemberNumber,
    scale::Report,
};

/// Names of the states, in the order of [`MemberState`].
const STATES: [&str; 3] = ["up", "stale", "down"];

/// All members except this server, at one moment.
#[derive(Clone, Debug, Default)]
pub(crate) struct MembershipView {
    members: Vec<(MemberNumber, MemberState, GossipView)>,
    /// What each member says for automatic scaling, this server included.
    reports: Vec<(MemberNumber, Report)>,
    /// Members of which nothing has been heard since this server started.
    unheard: Vec<MemberNumber>,
    /// Members whose version cannot take part in changes of the layout.
    keep_layout: Vec<MemberNumber>,
    /// Members whose version does not know levels by data centre.
    without_dcs: Vec<MemberNumber>,
    /// Members whose version cannot list its keys.
    unable_to_list: Vec<MemberNumber>,
    /// Members whose version cannot vote on changes of values.
    unable_to_decide: Vec<MemberNumber>,
    /// Whether all members are able to pass writes on.
    passes_writes: bool,
    /// Whether all members are able to take writes as whole records.
    overwrites: bool,
    /// Whether all members are known to have [`Ability::PROMISES_KEPT`].
    pub(crate) promises_kept: bool,
    /// Whether a member is known to lack it. Such a member takes the first owner of a key for its proposer.
    pub(crate) has_older_member: bool,
    /// Whether all members are known to read batches.
    pub(crate) read_batches: bool,
    /// Members whose version cannot read layouts with numbers of replicas by data centre.
    evenly_only: Vec<MemberNumber>,
    stalls: u64,
}

impl MembershipView {
    pub(crate) fn of(gossip: &Gossip, now_ms: u64) -> MembershipView {
        let members = gossip.views(now_ms).map(|view| (view.member, view.state, shown(view))).collect();
        let [keep_layout, without_dcs, evenly_only, unable_to_list, unable_to_decide] = [
            Ability::CHANGE_LAYOUT,
            Ability::LEVELS_BY_DC,
            Ability::REPLICAS_BY_DC,
            Ability::LIST_KEYS,
            Ability::DECIDE,
        ]
        .map(|ability| lacking(gossip, ability));
        let unheard = gossip.reports().map(|(member, _)| member);
        let unheard = unheard.filter(|member| gossip.contents(*member).is_none()).collect();
        let [passes_writes, overwrites, read_batches, promises_kept] =
            [Ability::PASS_WRITES, Ability::OVERWRITE, Ability::BATCHES, Ability::PROMISES_KEPT].map(
                |ability| {
                    let can = |member| gossip.contents(member).is_some_and(|contents| contents.can(ability));
                    gossip.reports().all(|(member, _)| can(member))
                },
            );
        let contents = gossip.reports().filter_map(|(member, _)| Some((member, gossip.contents(member)?)));
        let reports = contents.map(|(member, contents)| (member, contents.report())).collect();
        let stalls = gossip.stalls();
        MembershipView {
            members,
            reports,
            unheard,
            keep_layout,
            without_dcs,
            unable_to_list,
            unable_to_decide,
            evenly_only,
            passes_writes,
            overwrites,
            promises_kept,
            has_older_member: !lacking(gossip, Ability::PROMISES_KEPT).is_empty(),
            read_batches,
            stalls,
        }
    }

    /// What a member, or this server, says for automatic scaling. Nothing, if it has not been heard.
    pub(crate) fn report(&self, number: MemberNumber) -> Report {
        let said = self.reports.iter().find(|(member, _)| *member == number);
        said.map(|(_, report)| *report).unwrap_or_default()
    }

    /// Fails if a member runs a version that knows no changes of the layout, or cannot read the next one, or if that is not
    /// known. `counts`: whether a member takes part; this view may still have members that have left. `by_dc`: the next
    /// layout has numbers of replicas by data centre.
    /// `answers`: whether a member answers this server.
    pub(crate) fn may_change_layout(
        &self,
        counts: &dyn Fn(MemberNumber) -> bool,
        by_dc: bool,
        answers: &dyn Fn(MemberNumber) -> bool,
    ) -> Result<(), String> {
        let names = |members: &[MemberNumber], named: &dyn Fn(MemberNumber) -> bool| {
            let members = members.iter().filter(|member| counts(**member) && named(**member));
            members.map(ToString::to_string).collect::<Vec<_>>().join(", ")
        };
        let mut lacking = vec![(&self.keep_layout, "change the layout")];
        if by_dc {
            lacking.push((&self.evenly_only, "keep replicas by data centre"));
        }
        for (members, what) in lacking {
            let old = names(members, &|_| true);
            if !old.is_empty() {
                return Err(format!("{old} cannot {what}, because the version is too old: upgrade first"));
            }
        }
        let silent = names(&self.unheard, &|member| !answers(member));
        if !silent.is_empty() {
            return Err(format!(
                "the version of {silent} is not known, and may be too old: nothing has been heard from there since this \
                 server started. Start what is down, or remove it first"
            ));
        }
        match names(&self.unheard, answers) {
            new if new.is_empty() => Ok(()),
            new => Err(format!("the version of {new} is not known yet: {AGAIN_SOON}")),
        }
    }

    /// Whether gossip has told the version of a member since this server started.
    pub(crate) fn has_heard(&self, number: MemberNumber) -> bool {
        self.member(number).is_some() && !self.unheard.contains(&number)
    }

    /// Members whose version does not know levels by data centre.
    pub(crate) fn without_dcs(&self) -> &[MemberNumber] {
        &self.without_dcs
    }

    /// Members whose version cannot list its keys.
    pub(crate) fn unable_to_list(&self) -> &[MemberNumber] {
        &self.unable_to_list
    }

    /// Members whose version cannot vote on changes of values.
    pub(crate) fn unable_to_decide(&self) -> &[MemberNumber] {
        &self.unable_to_decide
    }

    /// Whether all members know the message that tells them a new script.
    pub(crate) fn knows_scripts(&self) -> bool {
        self.unheard.is_empty() && self.unable_to_decide.is_empty()
    }

    /// Whether all members are able to pass writes on to other owners in their data centre.
    pub(crate) fn passes_writes(&self) -> bool {
        self.passes_writes
    }

    /// Whether all members are able to take writes as whole records.
    pub(crate) fn overwrites(&self) -> bool {
        self.overwrites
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

    /// Milliseconds since the last news of each.
    pub(crate) fn ages(&self) -> Vec<(String, u64)> {
        self.members.iter().map(|(member, _, status)| (member.to_string(), status.heartbeat_age_ms)).collect()
    }

    pub(crate) fn stalls(&self) -> u64 {
        self.stalls
    }
}

/// Members that have said that they are not able to do something.
fn lacking(gossip: &Gossip, ability: Ability) -> Vec<MemberNumber> {
    let contents = gossip.reports().filter_map(|(member, _)| Some((member, gossip.contents(member)?)));
    contents.filter(|(_, it)| !it.can(ability)).map(|(member, _)| member).collect()
}

fn shown(view: MemberView) -> GossipView {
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
    use super::{AGAIN_SOON, MemberNumber, MembershipView};

    #[test]
    fn a_change_needs_to_know_all_versions() {
        let (old, silent, new) = (MemberNumber(2), MemberNumber(3), MemberNumber(4));
        let answers = |member| member != silent;
        let all = MembershipView {
            keep_layout: vec![old],
            evenly_only: vec![new],
            unheard: vec![silent, new],
            ..MembershipView::default()
        };
        let checked =
            |gone: &[_], by_dc| all.may_change_layout(&|member| !gone.contains(&member), by_dc, &answers);
        let refused = |gone: &[_], by_dc| checked(gone, by_dc).unwrap_err();
        assert!(refused(&[], false).starts_with("s2 cannot change the layout"), "{}", refused(&[], false));
        assert!(refused(&[old], true).starts_with("s4 cannot keep replicas by data centre"));
        let unknown = refused(&[old], false);
        assert!(unknown.contains("version of s3 is not known") && unknown.contains("remove it"), "{unknown}");
        let soon = refused(&[old, silent], false);
        assert!(soon.contains("s4 is not known yet") && soon.ends_with(AGAIN_SOON), "{soon}");
        assert_eq!(checked(&[old, silent, new], true), Ok(()));
        assert_eq!(MembershipView::default().may_change_layout(&|_| true, true, &answers), Ok(()));
    }
}
