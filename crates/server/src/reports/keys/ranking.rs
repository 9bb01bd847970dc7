//! Keeps the first few of many keys, in bounded memory.

use std::collections::BTreeMap;

/// The most bytes of names in a ranking, and so in an answer.
pub(super) const NAME_BYTES: usize = 256 * 1024;

/// The place of a key: lower ranks come first. No two keys have the same rank.
pub(super) type Rank = (u64, u64);

/// All entries before a cut, which moves forward when there are too many entries or too many bytes of names.
#[derive(Debug)]
pub(super) struct Ranking<T> {
    /// Each entry with the length of its name.
    entries: BTreeMap<Rank, (usize, T)>,
    limit: usize,
    name_bytes: usize,
    cut: Option<Rank>,
}

impl<T> Ranking<T> {
    pub(super) fn new(limit: usize) -> Ranking<T> {
        Ranking { entries: BTreeMap::new(), limit, name_bytes: 0, cut: None }
    }

    /// Adds an entry, which is only made if it comes before the cut.
    pub(super) fn offer(&mut self, rank: Rank, name_bytes: usize, entry: impl FnOnce() -> T) {
        if self.cut.is_some_and(|cut| cut <= rank) || self.entries.contains_key(&rank) {
            return;
        }
        self.entries.insert(rank, (name_bytes, entry()));
        self.name_bytes += name_bytes;
        while (self.entries.len() > self.limit || self.name_bytes > NAME_BYTES)
            && let Some((last, _)) = self.entries.last_key_value()
        {
            self.cut_at(*last);
        }
    }

    /// Drops the entries from this rank on.
    pub(super) fn cut_at(&mut self, rank: Rank) {
        self.name_bytes -= self.entries.split_off(&rank).values().map(|(bytes, _)| bytes).sum::<usize>();
        self.cut = Some(self.cut.map_or(rank, |cut| cut.min(rank)));
    }

    /// The rank of the first entry that was left out. `None`: the ranking has all entries.
    pub(super) fn cut(&self) -> Option<Rank> {
        self.cut
    }

    pub(super) fn into_entries(self) -> impl Iterator<Item = (Rank, T)> {
        self.entries.into_iter().map(|(rank, (_, entry))| (rank, entry))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ranked(limit: usize, entries: &[(u64, usize)]) -> (Option<u64>, Vec<u64>) {
        let mut ranking = Ranking::new(limit);
        entries.iter().for_each(|&(rank, bytes)| ranking.offer((rank, 0), bytes, || rank));
        (ranking.cut().map(|cut| cut.0), ranking.into_entries().map(|(_, entry)| entry).collect())
    }

    #[test]
    fn the_entries_are_all_that_come_before_the_cut() {
        assert_eq!(ranked(2, &[(5, 1), (1, 1)]), (None, vec![1, 5]));
        assert_eq!(ranked(2, &[(5, 1), (1, 1), (9, 1), (3, 1), (3, 1)]), (Some(5), vec![1, 3]));
        // The short name would fit, but a search would then skip the long name.
        assert_eq!(ranked(9, &[(1, 10), (2, NAME_BYTES), (3, 1)]), (Some(2), vec![1]));
    }
}
