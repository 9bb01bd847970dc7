//! Chooses the master of each keyspace, and keeps it while it works (rule R85). No I/O.

use super::{
    announcement::{Announcement, ITEMS, Nomination, Nominations},
    reach::Majority,
};
use crate::limits::BEHIND_PATIENCE_MS;
use clockwise_core::{
    base::ids::{Epoch, MemberNumber},
    base::small_map::SmallMap,
    protocol::message::Fitness,
};
use std::collections::BTreeMap;

/// How long a master that still answers may be suspected, in milliseconds. Its next announcement may be on the way. Also the least
/// time between two switches by one server, so that servers that disagree do not flood each other.
const SUSPICION_MS: u64 = 500;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Eligibility {
    Works,
    /// This server does not reach it, but another one does, and can replace it if necessary.
    LeftToOthers,
    Suspected,
    Failed,
}

/// What this server knows about the possible masters of one keyspace.
pub(super) struct Nominees<'a> {
    pub(super) own: &'a Announcement,
    /// Of all Sentinels, with this server.
    pub(super) announcements: &'a SmallMap<MemberNumber, Announcement>,
    pub(super) majority: &'a Majority<'a>,
    pub(super) fitness: &'a dyn Fn(MemberNumber) -> Fitness,
    /// The master of the slot in the routing map.
    pub(super) usual: Option<MemberNumber>,
    /// The proposer that the layout pins, while no layout change is under way.
    pub(super) pinned: Option<MemberNumber>,
    pub(super) epoch: Epoch,
    /// Only a server with a port for this namespace will do.
    pub(super) needed_port: Option<&'a str>,
}

impl Nominees<'_> {
    /// The servers that this one reaches, and that reach `member`.
    fn witnesses(&self, member: MemberNumber) -> impl Iterator<Item = &Announcement> {
        let reached = self.announcements.iter().filter(|(other, _)| self.own.reaches(**other));
        reached.map(|(_, it)| it).filter(move |it| it.reaches(member))
    }

    fn eligibility(&self, member: MemberNumber) -> Eligibility {
        let has_majority = |it: &Announcement| self.majority.is_met(|other| it.reaches(other));
        if !self.own.reaches(member) {
            return if self.witnesses(member).any(has_majority) {
                Eligibility::LeftToOthers
            } else {
                Eligibility::Failed
            };
        }
        match self.announcements.get(&member) {
            Some(it) if !it.takes_clients => Eligibility::Failed,
            Some(it) if self.needed_port.is_some_and(|name| !it.namespace_ports.contains_key(name)) => {
                Eligibility::Failed
            }
            Some(it) if has_majority(it) => Eligibility::Works,
            _ => Eligibility::Suspected,
        }
    }

    /// The members that work and offer themselves as replicas, except the master.
    pub(super) fn replicas(&self, master: MemberNumber) -> impl Iterator<Item = MemberNumber> {
        let offers = |member: &MemberNumber| self.announcements.get(member).is_some_and(|it| it.is_replica);
        let offered = self
            .majority
            .members
            .iter()
            .copied()
            .filter(offers)
            .filter(|it| (self.fitness)(*it) <= Fitness::Behind);
        offered.filter(move |member| *member != master && self.eligibility(*member) == Eligibility::Works)
    }

    /// Lower is better. Owners come first, unless their disk or network is faulty: any other server can forward requests to them.
    fn rank(&self, member: MemberNumber) -> (bool, bool, Fitness) {
        let fitness = (self.fitness)(member);
        (fitness > Fitness::Behind, !self.majority.members.contains(&member), fitness)
    }

    fn is_ideal(&self, member: MemberNumber) -> bool {
        self.rank(member) == (false, false, Fitness::Fit)
    }

    fn best(&self, first: Option<MemberNumber>) -> Option<MemberNumber> {
        let all = first.iter().chain(self.majority.members).chain(self.announcements.keys()).copied();
        let working = all.filter(|member| self.eligibility(*member) == Eligibility::Works);
        working
            .clone()
            .find(|member| self.is_ideal(*member))
            .or_else(|| working.min_by_key(|member| self.rank(*member)))
    }
}

/// The nomination of one keyspace. Times are monotonic milliseconds.
struct Tenure {
    nomination: Nomination,
    suspected_since_ms: Option<u64>,
    next_switch_ms: u64,
    /// The last layout whose pinned proposer has had its turn.
    epoch: Option<Epoch>,
}

impl Tenure {
    /// Hands over to the pinned proposer, once for each layout change.
    fn follow_layout(&mut self, nominees: &Nominees<'_>) {
        if *self.epoch.get_or_insert(nominees.epoch) == nominees.epoch {
            return;
        }
        if let Some(member) = nominees.pinned.filter(|it| *it != self.nomination.member) {
            // A server that has just joined may not have announced itself yet.
            if nominees.eligibility(member) != Eligibility::Works
                || (nominees.fitness)(member) != Fitness::Fit
            {
                return;
            }
            self.nomination = Nomination { term: self.nomination.term.saturating_add(1), member };
        }
        self.epoch = Some(nominees.epoch);
    }
}

/// The masters that this server knows, by the ids of [`Nominations`].
#[derive(Default)]
pub(super) struct MasterChoices(BTreeMap<u32, Tenure>);

impl MasterChoices {
    /// Takes a nomination unless a greater one is known.
    pub(super) fn adopt(&mut self, id: u32, nomination: Nomination) {
        let has_room = self.0.len() < ITEMS;
        match self.0.get_mut(&id) {
            Some(known) if known.nomination < nomination => {
                (known.nomination, known.suspected_since_ms) = (nomination, None)
            }
            None if has_room => {
                _ = self.0.insert(
                    id,
                    Tenure { nomination, suspected_since_ms: None, next_switch_ms: 0, epoch: None },
                )
            }
            _ => {}
        }
    }

    /// The master of a keyspace of which this server reaches a majority. `is_used`: clients rely on the answer.
    pub(super) fn choose(
        &mut self,
        id: u32,
        nominees: &Nominees<'_>,
        is_used: bool,
        now_ms: u64,
    ) -> Option<Nomination> {
        let Some(tenure) = self.0.get_mut(&id) else {
            let first = Nomination {
                term: is_used.into(),
                member: nominees.best(nominees.pinned.or(nominees.usual))?,
            };
            if is_used {
                self.adopt(id, first);
            }
            return Some(first);
        };
        tenure.follow_layout(nominees);
        let Nomination { term, member } = tenure.nomination;
        // Not the usual one: routing maps differ just after a failure, and all servers should pick the same successor.
        let successor = || nominees.best(None);
        let owns = |member| nominees.majority.members.contains(&member);
        let is_better = |next| nominees.rank(next) < nominees.rank(member);
        let (eligibility, patience_ms) = match nominees.eligibility(member) {
            Eligibility::Works if !nominees.is_ideal(member) && successor().is_some_and(is_better) => {
                let is_behind = (nominees.fitness)(member) == Fitness::Behind;
                (Eligibility::Suspected, if is_behind { BEHIND_PATIENCE_MS } else { SUSPICION_MS })
            }
            eligibility => (eligibility, SUSPICION_MS),
        };
        tenure.suspected_since_ms =
            (eligibility == Eligibility::Suspected).then(|| tenure.suspected_since_ms.unwrap_or(now_ms));
        if eligibility == Eligibility::Failed
            || tenure.suspected_since_ms.is_some_and(|since_ms| now_ms >= since_ms + patience_ms)
        {
            // Two servers that own nothing and do not reach each other would take turns for ever.
            let needs_owner =
                !owns(member) && !nominees.own.reaches(member) && nominees.witnesses(member).next().is_some();
            let member = successor()
                .filter(|next| now_ms >= tenure.next_switch_ms && (owns(*next) || !needs_owner))?;
            let nomination = Nomination { term: term.saturating_add(1), member };
            *tenure = Tenure {
                nomination,
                suspected_since_ms: None,
                next_switch_ms: now_ms + SUSPICION_MS,
                ..*tenure
            };
        }
        Some(tenure.nomination)
    }

    pub(super) fn nominations(&self) -> Nominations {
        self.0.iter().map(|(id, tenure)| (*id, tenure.nomination)).collect()
    }

    pub(super) fn retain(&mut self, exists: impl Fn(u32) -> bool) {
        self.0.retain(|id, _| exists(*id));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sentinels of which the first three own the keyspace. The second is its usual proposer.
    struct Sentinels {
        choices: Vec<MasterChoices>,
        now_ms: u64,
        pinned: Option<MemberNumber>,
        verdicts: Vec<Fitness>,
    }

    impl Sentinels {
        fn new(count: usize) -> Sentinels {
            let mut new = Sentinels {
                choices: (0..count).map(|_| MasterChoices::default()).collect(),
                now_ms: 0,
                pinned: None,
                verdicts: vec![Fitness::Fit; count],
            };
            assert_eq!(new.run(1, |_, _| false), vec![Some((1, 1)); count]);
            new
        }

        /// Rounds of 100 ms in which some links are broken. Returns the member and the term that each server names.
        fn run(&mut self, rounds: usize, is_broken: impl Fn(u32, u32) -> bool) -> Vec<Option<(u32, u64)>> {
            let all = (0..self.choices.len() as u32).map(MemberNumber);
            let announce = |MemberNumber(a)| Announcement {
                takes_clients: true,
                unreached: all.clone().filter(|b| a != b.0 && is_broken(a.min(b.0), a.max(b.0))).collect(),
                ..Announcement::default()
            };
            let announcements: &SmallMap<_, _> = &all.clone().map(|it| (it, announce(it))).collect();
            let majority = &Majority { members: &[0, 1, 2].map(MemberNumber), needed: 2, joint: None };
            let mut named = Vec::new();
            for _ in 0..rounds {
                self.now_ms += 100;
                named.clear();
                let sent: Vec<_> = self.choices.iter().map(MasterChoices::nominations).collect();
                for (choices, own) in self.choices.iter_mut().zip(announcements.values()) {
                    let reaches = |member| own.reaches(member);
                    for (id, it) in all.clone().filter(|it| reaches(*it)).flat_map(|it| &sent[it.0 as usize])
                    {
                        choices.adopt(*id, *it);
                    }
                    let nominees = Nominees {
                        own,
                        announcements,
                        majority,
                        fitness: &|member| self.verdicts[member.0 as usize],
                        usual: Some(MemberNumber(1)),
                        pinned: self.pinned,
                        epoch: Epoch(self.pinned.is_some().into()),
                        needed_port: None,
                    };
                    let chosen =
                        majority.is_met(reaches).then(|| choices.choose(7, &nominees, true, self.now_ms));
                    named.push(chosen.flatten().map(|it| (it.member.0, it.term)));
                }
            }
            named
        }
    }

    #[test]
    fn the_successor_stays_when_the_old_master_returns() {
        let mut sentinels = Sentinels::new(3);
        assert_eq!(sentinels.run(1, |a, b| a == 1 || b == 1), [Some((0, 2)), None, Some((0, 2))]);
        assert_eq!(sentinels.run(20, |_, _| false), [Some((0, 2)); 3]);
    }

    #[test]
    fn an_unfit_master_gives_way_only_to_a_fitter_server() {
        use Fitness::{Behind, Fit, HungDisk, PacketLoss};
        let mut sentinels = Sentinels::new(3);
        for (verdicts, rounds, named) in [
            ([Behind; 3], 50, (1, 1)),
            ([Behind, Behind, Fit], 19, (1, 1)),
            ([Behind, Behind, Fit], 3, (2, 2)),
            ([Fit; 3], 50, (2, 2)),
            ([PacketLoss, Behind, HungDisk], 7, (1, 3)),
            ([HungDisk; 3], 50, (1, 3)),
        ] {
            sentinels.verdicts = verdicts.into();
            assert_eq!(sentinels.run(rounds, |_, _| false), [Some(named); 3], "{verdicts:?}");
        }
    }

    #[test]
    fn a_server_that_is_behind_is_neither_the_successor_nor_followed_as_a_pin() {
        let mut sentinels = Sentinels::new(3);
        sentinels.run(1, |_, _| false);
        (sentinels.verdicts[0], sentinels.pinned) = (Fitness::Behind, Some(MemberNumber(0)));
        assert_eq!(sentinels.run(9, |a, b| a == 1 || b == 1), [Some((2, 2)), None, Some((2, 2))]);
        sentinels.verdicts[0] = Fitness::Fit;
        assert_eq!(sentinels.run(9, |_, _| false), [Some((0, 3)); 3]);
    }

    #[test]
    fn a_layout_change_hands_over_to_the_pinned_proposer_once() {
        let mut sentinels = Sentinels::new(3);
        sentinels.run(1, |_, _| false);
        sentinels.pinned = Some(MemberNumber(2));
        assert_eq!(sentinels.run(9, |_, _| false), [Some((2, 2)); 3]);
        sentinels.run(1, |_, b| b == 2);
        assert_eq!(sentinels.run(20, |_, _| false), [Some((0, 3)); 3]);
    }

    #[test]
    fn one_broken_link_or_the_loss_of_another_server_causes_no_switch() {
        let mut sentinels = Sentinels::new(5);
        for link in (0..5).flat_map(|b| (0..b).map(move |a| (a, b))) {
            assert_eq!(sentinels.run(20, |a, b| (a, b) == link), [Some((1, 1)); 5], "{link:?}");
        }
        assert_eq!(sentinels.run(20, |a, _| a == 0)[1..], [Some((1, 1)); 4]);
    }

    #[test]
    fn any_set_of_broken_links_among_five_servers_ends_in_one_lasting_master() {
        for links in 0..1 << 10 {
            let (mut sentinels, is_broken) =
                (Sentinels::new(5), |a, b| links >> (b * (b - 1) / 2 + a) & 1 == 1);
            let named = sentinels.run(25, is_broken);
            assert_eq!(sentinels.run(12, is_broken), named, "{links:b}");
            assert_eq!(named.iter().flatten().min(), named.iter().flatten().max(), "{links:b}");
        }
    }
}
