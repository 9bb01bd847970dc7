//! Which links between running servers are broken (rule R71).
//!
//! Each shard tells its peers which members it does not reach. If one server reaches a member and another does not, the link between
//! those two is broken. All servers come to the same ends of broken links, so they agree on a proposer that is none of them.

use crate::{
    base::{ids::MemberNumber, small_map::SmallMap},
    limits::SILENT_MS,
};
use alloc::{collections::BTreeMap, vec::Vec};

/// What this shard and its peers say of their links.
#[derive(Debug, Default)]
pub(crate) struct Connectivity {
    /// The members that this shard does not reach.
    own: Vec<MemberNumber>,
    /// The reports that name a problem, each with its end in monotonic milliseconds. Each answer to a ping renews a report.
    reports: SmallMap<MemberNumber, (Vec<MemberNumber>, u64)>,
    /// The broken links, and since when they are broken, in monotonic milliseconds.
    broken: BTreeMap<[MemberNumber; 2], u64>,
}

impl Connectivity {
    /// A peer has sent its report.
    pub(crate) fn reported(&mut self, from: MemberNumber, unreached: &[MemberNumber], now_ms: u64) {
        if unreached.is_empty() {
            self.reports.remove(&from);
        } else {
            self.reports.insert(from, (unreached.to_vec(), now_ms + SILENT_MS));
        }
    }

    /// Time passed. `reporters`: the peers that answer. Returns whether this shard's report has changed.
    pub(crate) fn tick(
        &mut self,
        me: MemberNumber,
        unreached: Vec<MemberNumber>,
        reporters: impl Iterator<Item = MemberNumber>,
        now_ms: u64,
    ) -> bool {
        let has_changed = unreached != self.own;
        self.own = unreached;
        self.reports.retain(|_, (_, until_ms)| now_ms < *until_ms);
        let earlier = core::mem::take(&mut self.broken);
        if !(self.own.is_empty() && self.reports.is_empty()) {
            let links = self.find_broken(me, reporters).into_iter();
            self.broken = links.map(|link| (link, earlier.get(&link).copied().unwrap_or(now_ms))).collect();
        }
        has_changed
    }

    fn find_broken(
        &self,
        me: MemberNumber,
        peers: impl Iterator<Item = MemberNumber>,
    ) -> Vec<[MemberNumber; 2]> {
        let report_of = |peer| self.reports.get(&peer).map_or(&[][..], |(unreached, _)| unreached);
        let peers = peers.filter(|peer| !self.own.contains(peer));
        let mut views: BTreeMap<_, _> = peers.map(|peer| (peer, report_of(peer))).collect();
        if views.values().all(|view| *view == self.own) {
            return Vec::new();
        }
        views.insert(me, &self.own);
        let mut missed_by = SmallMap::<MemberNumber, Vec<MemberNumber>>::new();
        for (reporter, view) in &views {
            view.iter().for_each(|member| missed_by.entry(*member).or_default().push(*reporter));
        }
        // A member that no other reaches has failed.
        missed_by.retain(|member, by| by.len() + usize::from(views.contains_key(member)) < views.len());
        missed_by
            .into_iter()
            .flat_map(|(member, by)| by.into_iter().map(move |it| [it.min(member), it.max(member)]))
            .collect()
    }

    /// What this shard tells its peers.
    pub(crate) fn own(&self) -> &[MemberNumber] {
        &self.own
    }

    /// Whether any link may be broken.
    #[inline]
    pub(crate) fn has_broken_link(&self) -> bool {
        !self.broken.is_empty()
    }

    /// The members that have been ends of broken links since this time or longer.
    pub(crate) fn broken_link_ends(&self, since_ms: u64) -> impl Iterator<Item = MemberNumber> + Clone {
        self.broken.iter().filter(move |(_, began_ms)| **began_ms <= since_ms).flat_map(|(ends, _)| *ends)
    }

    /// Whether some peer does not reach a member.
    pub(crate) fn is_missed(&self, member: MemberNumber) -> bool {
        self.reports.values().any(|(unreached, _)| unreached.contains(&member))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The ends that a server finds. `missed` has the report of each server.
    fn ends(me: u32, missed: &[&[u32]]) -> Vec<u32> {
        let of = |server: u32| missed[server as usize].iter().copied().map(MemberNumber).collect::<Vec<_>>();
        let (mut connectivity, peers) =
            (Connectivity::default(), (0..missed.len() as u32).filter(|it| *it != me));
        for peer in peers.clone() {
            connectivity.reported(MemberNumber(peer), &of(peer), 0);
        }
        connectivity.tick(MemberNumber(me), of(me), peers.map(MemberNumber), 1);
        connectivity.broken_link_ends(1).map(|end| end.0).collect()
    }

    #[test]
    fn all_servers_find_the_same_broken_link_and_none_for_a_failed_server() {
        for me in 0..3 {
            assert_eq!(ends(me, &[&[1], &[0], &[]]), [0, 1]);
            assert_eq!(ends(me, &[&[1, 3], &[0, 3], &[3], &[]]), [0, 1], "beside a failed server");
            assert_eq!(ends(me, &[&[2], &[2], &[]]), [0; 0]);
            assert_eq!(ends(me, &[&[3], &[3], &[], &[]]), [0, 3, 1, 3], "one has not noticed yet");
        }
    }
}
