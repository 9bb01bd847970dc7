//! Assigns equal ranges of slots to servers: evenly, with few moves, and so that the same servers share many ranges.

use super::domains::{Domains, ONE};
use crate::{
    base::{small_map::SmallMap, small_sort::SmallSort},
    placement::layout::spread::List,
};
use alloc::{
    collections::{BTreeSet, VecDeque},
    vec::Vec,
};
use core::cmp::Reverse;

/// A load in parts of a server's possible share. `FULL` is exactly that share.
pub(super) type Load = u64;
pub(super) const FULL: Load = 1_000_000;

#[derive(Clone, Default)]
struct Server {
    /// Its possible share, in ranges times [`ONE`].
    share: u64,
    ranges: BTreeSet<usize>,
    /// How many ranges it shares with each of its peers.
    shared: SmallMap<u16, i32>,
    is_down: bool,
}

impl Server {
    /// Its load with `more` further ranges.
    fn load(&self, more: usize) -> Load {
        let owned = (self.ranges.len() + more) as u128 * u128::from(ONE) * u128::from(FULL);
        Load::try_from(owned / u128::from(self.share.max(1))).unwrap_or(Load::MAX)
    }

    /// Sorts first if the server should get the next range.
    fn turn(&self) -> (bool, Load) {
        (self.is_down, self.load(1))
    }

    /// Whether one more range brings it closer to its share.
    fn has_room(&self) -> bool {
        !self.is_down && self.ranges.len() as u64 * ONE + ONE / 2 < self.share
    }
}

/// The owners of each range. Servers are indexes in the list of members.
pub(super) struct Assignment<'a> {
    domains: &'a Domains,
    /// The servers that have the data of each range.
    before: Vec<List>,
    owners: Vec<List>,
    servers: Vec<Server>,
    /// How far a load may be from the share, if that avoids a new set of owners.
    slack: Load,
    /// All servers by their [`Server::turn`].
    queue: BTreeSet<((bool, Load), u16)>,
}

impl<'a> Assignment<'a> {
    /// Keeps the owners in `before` where the failure domains allow that, and adds the missing ones.
    pub(super) fn new(domains: &'a Domains, before: Vec<List>, down: &[u16], slack: Load) -> Assignment<'a> {
        let (count, mut servers) = (before.len(), alloc::vec![Server::default(); domains.shares.len()]);
        for (index, share) in &domains.shares {
            let server = &mut servers[usize::from(*index)];
            (server.share, server.is_down) = (share * count as u64, down.contains(index));
        }
        let queue = servers.iter().map(Server::turn).zip(0..).collect();
        let mut all =
            Assignment { domains, before, owners: alloc::vec![List::new(); count], servers, slack, queue };
        (0..count).for_each(|range| all.set(range, all.before[range].clone()));
        (0..count).for_each(|range| all.complete(range));
        all
    }

    fn server(&self, index: u16) -> &Server {
        &self.servers[usize::from(index)]
    }

    fn set(&mut self, range: usize, owners: List) {
        let old = core::mem::replace(&mut self.owners[range], owners.clone());
        for (list, change) in [(old, -1), (owners, 1)] {
            for &index in &list {
                let server = &mut self.servers[usize::from(index)];
                self.queue.remove(&(server.turn(), index));
                if change > 0 {
                    server.ranges.insert(range)
                } else {
                    server.ranges.remove(&range)
                };
                self.queue.insert((server.turn(), index));
                list.iter()
                    .filter(|peer| **peer != index)
                    .for_each(|peer| *server.shared.entry(*peer).or_default() += change);
            }
        }
    }

    /// How many ranges a server shares with `others`, summed over them.
    fn affinity<'b>(&self, index: u16, others: impl Iterator<Item = &'b u16>) -> i32 {
        others.filter_map(|other| self.server(index).shared.get(other)).sum()
    }

    /// Gives a range a valid set of owners. Its present owners come first, then servers with which they own another range, then their other
    /// peers that have room, then the least loaded servers.
    fn complete(&mut self, range: usize) {
        let mut kept = self.owners[range].clone();
        kept.small_sort_by_key(|owner| self.server(*owner).load(0));
        let peers = kept.iter().flat_map(|owner| self.server(*owner).shared.keys().copied());
        let mut peers = Vec::from_iter(peers.filter(|peer| self.server(*peer).has_room()));
        peers.sort_by_cached_key(|peer| {
            (Reverse(self.affinity(*peer, kept.iter())), self.server(*peer).load(1))
        });
        let ranges = kept.iter().take(1).flat_map(|owner| &self.server(*owner).ranges);
        let sets = ranges
            .map(|other| &self.owners[*other])
            .filter(|set| kept.iter().all(|owner| set.contains(owner)));
        let mut partners = Vec::from_iter(
            sets.flatten().filter(|it| self.server(**it).turn() <= (false, FULL + self.slack)),
        );
        partners.small_sort_by_key(|partner| self.server(**partner).load(1));
        let walk = kept.iter().chain(partners).chain(&peers).chain(self.queue.iter().map(|(_, index)| index));
        self.set(range, self.domains.spread.choose(walk.copied()));
    }

    /// Moves ranges from the most loaded servers to servers with room, and away from any server whose load exceeds `limit`.
    ///
    /// Each step leaves the receiver with less load than the giver had, so this ends.
    pub(super) fn balance(&mut self, limit: Load) {
        let mut has_moved = true;
        while core::mem::take(&mut has_moved) {
            let mut givers: BTreeSet<(Load, u16)> =
                self.servers.iter().map(|server| server.load(0)).zip(0..).collect();
            // A search that fails visits all servers. One such failure shows that the limit cannot be met.
            let mut may_search = true;
            while let Some((load, giver)) = givers.pop_last() {
                let mut has_given = self.give_directly(giver);
                if !has_given && load > limit && may_search {
                    has_given = self.give_along_path(giver, limit);
                    may_search = has_given;
                }
                if has_given {
                    givers.insert((self.server(giver).load(0), giver));
                    has_moved = true;
                }
            }
        }
    }

    fn give_directly(&mut self, giver: u16) -> bool {
        let lighter = self.queue.range(..((false, self.server(giver).load(0)), 0)).map(|(_, index)| *index);
        let mut with_room = lighter.filter(|index| {
            self.server(*index).has_room() && self.server(*index).load(0) < FULL - self.slack
        });
        let found = with_room.find_map(|to| Some((self.best_range(giver, to)?, to)));
        found.map(|(range, to)| self.transfer(range, giver, to)).is_some()
    }

    /// Finds the shortest augmenting path: each server on it passes one range on, and the last one stays within the limit.
    fn give_along_path(&mut self, giver: u16, limit: Load) -> bool {
        let up = self.queue.iter().filter(|((is_down, _), index)| !is_down && *index != giver);
        let mut unseen: Vec<u16> = up.map(|(_, index)| *index).collect();
        let mut paths = VecDeque::from([(giver, Vec::<(usize, u16, u16)>::new())]);
        while let Some((from, path)) = paths.pop_front() {
            if self.server(from).load(1) <= limit {
                path.into_iter().for_each(|(range, from, to)| self.transfer(range, from, to));
                return true;
            }
            unseen.retain(|&to| {
                // Two changes of one range could break a bound together.
                let range =
                    self.best_range(from, to).filter(|range| path.iter().all(|step| step.0 != *range));
                paths.extend(range.map(|range| (to, [&path[..], &[(range, from, to)]].concat())));
                range.is_none()
            });
        }
        false
    }

    /// The range that `from` should give to `to`: one that needs the least copying, and among those one that `to`'s peers own.
    fn best_range(&self, from: u16, to: u16) -> Option<usize> {
        let ranges = self.server(from).ranges.iter().copied();
        ranges.filter(|range| self.domains.may_replace(&self.owners[*range], from, to)).min_by_key(|&range| {
            let has_data = |server| i8::from(self.before[range].contains(&server));
            let affinity =
                |server| self.affinity(server, self.owners[range].iter().filter(|owner| **owner != from));
            (has_data(from) - has_data(to), affinity(from) - affinity(to))
        })
    }

    fn transfer(&mut self, range: usize, from: u16, to: u16) {
        self.set(
            range,
            self.owners[range].iter().map(|&owner| if owner == from { to } else { owner }).collect(),
        );
    }

    /// The load of each server that can own slots.
    pub(super) fn loads(&self) -> impl Iterator<Item = Load> {
        self.servers.iter().filter(|server| server.share > 0).map(|server| server.load(0))
    }

    /// The preference list of each range. The first owner has more work than the others, so the servers take turns. With `keeps_order`,
    /// a range whose first owner stays keeps that first owner.
    pub(super) fn into_lists(self, keeps_order: bool) -> Vec<List> {
        let Assignment { before, mut owners, servers, .. } = self;
        let (mut firsts, mut open) = (alloc::vec![0u32; servers.len()], Vec::new());
        for (list, before) in owners.iter_mut().zip(&before) {
            list.small_sort_by_key(|owner| before.iter().position(|it| it == owner).unwrap_or(usize::MAX));
            match keeps_order && list.first() == before.first() {
                true => firsts[usize::from(list[0])] += 1,
                false => open.push(list),
            }
        }
        for list in open {
            let part = |at: &usize| {
                let owner = usize::from(list[*at]);
                u64::from(2 * firsts[owner] + 1) * FULL / servers[owner].ranges.len() as u64
            };
            let first = (0..list.len()).min_by_key(part).unwrap_or(0);
            list.rotate_left(first);
            firsts[usize::from(list[0])] += 1;
        }
        owners
    }
}
