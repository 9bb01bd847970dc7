//! Lists the keys of a cluster with `CW.LIST`, and sorts them.
//!
//! Servers list the keys of a slot in the order of a secret hash. So a slot's keys are held back until its last page has arrived.
//! If they need too much memory, as with one hash tag on millions of keys, the lowest are kept and the slot is listed again.

use super::ReadOptions;
use crate::{
    Cluster, Key, Result, bail,
    entry::{Database, Namespace},
    error::strange_reply,
    paging::NextPage,
    retry::{Retry, Setback},
};
use bytes::Bytes;
use clockwise_admin::client::Client;
use clockwise_wire::{decimal::parse_u64, resp::Reply};
use std::{collections::BTreeSet, num::NonZeroI64, ops::Range};

/// A cursor has the rank of its slot above this many bits.
const RANK_SHIFT: u32 = 39;
/// Keys that one call examines.
const COUNT: &[u8] = b"4096";
/// Most memory of the keys that are held back.
const SORT_BYTES: usize = 32 * 1024 * 1024;
/// Memory of a held key besides its name.
const KEY_OVERHEAD_BYTES: usize = 96;

/// Changes with every write of a key. `None`: its owners disagree.
pub(crate) type ListedDigest = Option<NonZeroI64>;

/// One reply.
pub(super) struct ListedPage {
    pub(super) keys: Vec<(Key, ListedDigest)>,
    pub(super) next: NextPage<u64>,
}

impl ListedPage {
    fn parse(reply: &Reply, namespace: Option<Namespace>, with_digests: bool) -> Option<ListedPage> {
        let [cursor, keys] = reply.as_elements()? else { return None };
        let key = |row: &[Reply]| match row {
            // A copy, so that a held key does not keep the connection's buffer.
            [Reply::Integer(database), Reply::Bulk(name), rest @ ..] => {
                let digest = if let [Reply::Integer(bits)] = rest { NonZeroI64::new(*bits) } else { None };
                let database = Database::new(*database)?.within(namespace);
                Some((Key::new(database, Bytes::copy_from_slice(name)), digest))
            }
            _ => None,
        };
        let keys =
            keys.as_elements()?.chunks(2 + usize::from(with_digests)).map(key).collect::<Option<_>>()?;
        let next = match parse_u64(cursor.as_bytes()?)? {
            0 => NextPage::Complete,
            cursor => NextPage::At(cursor),
        };
        Some(ListedPage { keys, next })
    }
}

/// Turns pages into keys in order. It does no I/O.
#[derive(Debug)]
struct Sorter {
    cursor: NextPage<u64>,
    end_rank: u16,
    /// All keys have one rank, and cursors say nothing about it.
    is_namespace: bool,
    held: BTreeSet<Key>,
    held_bytes: usize,
    most_bytes: usize,
    /// All keys below this rank have been listed, unless `dropped_from` says otherwise.
    listed_below: u64,
    /// This key and all higher ones were dropped for lack of memory.
    dropped_from: Option<Key>,
    /// Lower keys have been returned before their slot was listed again.
    resumed_at: Option<Key>,
}

impl Sorter {
    fn new(ranks: Range<u16>, most_bytes: usize) -> Sorter {
        Sorter {
            cursor: if ranks.is_empty() {
                NextPage::Complete
            } else {
                NextPage::At(u64::from(ranks.start) << RANK_SHIFT)
            },
            end_rank: ranks.end,
            is_namespace: false,
            held: BTreeSet::new(),
            held_bytes: 0,
            most_bytes,
            listed_below: 0,
            dropped_from: None,
            resumed_at: None,
        }
    }

    fn add(&mut self, page: ListedPage) {
        for (key, _) in page.keys {
            let is_wanted = key.rank() < self.end_rank
                && self.resumed_at.as_ref().is_none_or(|lowest| key >= *lowest)
                && self.dropped_from.as_ref().is_none_or(|dropped| key < *dropped);
            let bytes = memory_bytes(&key);
            if is_wanted && self.held.insert(key) {
                self.held_bytes += bytes;
            }
            while self.held_bytes > self.most_bytes && self.held.len() > 1 {
                self.dropped_from = self.held.pop_last();
                self.held_bytes -= self.dropped_from.as_ref().map_or(0, memory_bytes);
            }
        }
        self.listed_below = match page.next {
            NextPage::Complete => u64::MAX,
            NextPage::At(_) if self.is_namespace => 0,
            NextPage::At(cursor) => cursor >> RANK_SHIFT,
        };
        self.cursor =
            if self.listed_below < u64::from(self.end_rank) { page.next } else { NextPage::Complete };
    }

    /// The next key. `None`: the page at the cursor is needed first, if there is a cursor.
    fn pop(&mut self) -> Option<Key> {
        let is_listed = |key: &Key| u64::from(key.rank()) < self.listed_below;
        if self.held.first().is_some_and(is_listed) {
            return self.held.pop_first().inspect(|key| self.held_bytes -= memory_bytes(key));
        }
        if let Some(dropped) = self.dropped_from.take_if(|key| is_listed(key)) {
            self.listed_below = if self.is_namespace { 0 } else { u64::from(dropped.rank()) };
            self.cursor = NextPage::At(self.listed_below << RANK_SHIFT);
            self.resumed_at = Some(dropped);
        }
        None
    }
}

fn memory_bytes(key: &Key) -> usize {
    key.name().len() + KEY_OVERHEAD_BYTES
}

/// The keys of a range of ranks, in order. After an error it asks for the same page again, so it ends only when it is complete.
pub(super) struct Listing {
    cluster: Cluster,
    pattern: Option<Bytes>,
    with_digests: bool,
    client: Option<Client>,
    retry: Retry,
    sorter: Sorter,
}

impl Listing {
    pub(super) fn new(cluster: &Cluster, options: &ReadOptions, ranks: Range<u16>) -> Listing {
        Listing {
            cluster: cluster.clone(),
            pattern: options.pattern.clone(),
            with_digests: false,
            client: None,
            retry: Retry::new(cluster, &options.progress),
            sorter: match cluster.namespace() {
                Some(_) => Sorter { is_namespace: true, ..Sorter::new(super::ALL, SORT_BYTES) },
                None => Sorter::new(ranks, SORT_BYTES),
            },
        }
    }

    pub(super) fn with_digests(self) -> Listing {
        Listing { with_digests: true, ..self }
    }

    /// The page at a cursor, with retries.
    pub(super) fn page(&mut self, cursor: u64) -> Result<ListedPage> {
        loop {
            match self.ask(cursor) {
                Ok(page) => {
                    self.retry.succeeded();
                    return Ok(page);
                }
                Err(setback) => self.retry.failed(setback)?,
            }
        }
    }

    fn ask(&mut self, cursor: u64) -> Result<ListedPage, Setback> {
        let mut client = self.client.take().map_or_else(|| self.connect(), Ok)?;
        let (first_rank, cursor) = (cursor >> RANK_SHIFT, cursor.to_string());
        let mut command = vec![&b"CW.LIST"[..], cursor.as_bytes(), b"COUNT", COUNT];
        command.extend(self.pattern.iter().flat_map(|pattern| [&b"MATCH"[..], pattern]));
        if self.with_digests {
            command.push(b"DIGESTS");
        }
        let page = client
            .call(&command)
            .and_then(|reply| {
                ListedPage::parse(&reply, self.cluster.namespace(), self.with_digests)
                    .ok_or_else(|| strange_reply(client.address(), "CW.LIST"))
            })
            .map_err(|error| Setback::at(client.address(), error.context("keys could not be listed")))?;
        // The sorter could lose keys that come in another order than that of their slots.
        if !self.sorter.is_namespace && page.keys.iter().any(|(key, _)| u64::from(key.rank()) < first_rank) {
            bail!(Invalid, "{} lists keys out of order", client.address());
        }
        self.client = Some(client);
        Ok(page)
    }

    fn connect(&self) -> Result<Client> {
        let mut client = self.cluster.client()?;
        // A list reads a whole slot, which may be large. Without the right to this command, the default deadline holds.
        let _ = client.call(&[b"CW.SESSION", b"TIMEOUT", b"15000"]);
        Ok(client)
    }
}

impl Iterator for Listing {
    type Item = Result<Key>;

    fn next(&mut self) -> Option<Result<Key>> {
        loop {
            if let Some(key) = self.sorter.pop() {
                return Some(Ok(key));
            }
            let NextPage::At(cursor) = self.sorter.cursor else { return None };
            match self.page(cursor) {
                Ok(page) => self.sorter.add(page),
                Err(error) => return Some(Err(error)),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sorts what a server lists in pages of 7 keys, and returns the keys and the most that were held.
    fn sorted(keys: &[Key], ranks: Range<u16>, most_bytes: usize) -> (Vec<Key>, usize) {
        let cursor_of = |(at, key): (usize, &Key)| {
            (u64::from(key.rank()) << RANK_SHIFT | (at as u64 * 7919 % 1009), key.clone())
        };
        let mut stored: Vec<(u64, Key)> = keys.iter().enumerate().map(cursor_of).collect();
        stored.sort();
        let (mut sorter, mut result, mut most) = (Sorter::new(ranks, most_bytes), Vec::new(), 0);
        loop {
            result.extend(std::iter::from_fn(|| sorter.pop()));
            let NextPage::At(cursor) = sorter.cursor else { return (result, most) };
            let mut rest = stored.iter().filter(|(at, _)| *at >= cursor);
            let keys = rest.by_ref().take(7).map(|(_, key)| (key.clone(), None)).collect();
            sorter.add(ListedPage {
                keys,
                next: rest.next().map_or(NextPage::Complete, |(at, _)| NextPage::At(*at)),
            });
            most = most.max(sorter.held.len());
        }
    }

    #[test]
    fn memory_that_is_full_exactly_at_the_end_of_a_page_loses_no_key() {
        for count in [6, 7, 8, 13, 14, 15, 21] {
            let keys =
                Vec::from_iter((0..count).map(|at| Key::new(Database::ZERO, format!("{{a}}{at:02}").into())));
            for most_keys in [6, 7, 8, 14] {
                assert_eq!(
                    sorted(&keys, 0..16_384, most_keys * memory_bytes(&keys[0])).0,
                    keys,
                    "{most_keys}"
                );
            }
        }
    }

    #[test]
    fn every_key_comes_once_and_in_order_with_any_memory() {
        let key = |at: usize| {
            let name =
                if at.is_multiple_of(3) { format!("k{at}") } else { format!("{{{}}}{}", at % 2, at / 4) };
            Key::new(Database::new(at % 4).unwrap(), name.into())
        };
        let keys: Vec<Key> = (0..600).map(key).collect();
        for ranks in [0..16_384, 5_000..12_000, 9..9] {
            let mut expected: Vec<Key> =
                keys.iter().filter(|key| ranks.contains(&key.rank())).cloned().collect();
            expected.sort();
            for most_keys in [1, 3, 50, 1_000] {
                let (found, held) = sorted(&keys, ranks.clone(), most_keys * KEY_OVERHEAD_BYTES);
                assert!(
                    found == expected && held <= most_keys,
                    "{ranks:?}, {most_keys}: {}, {held}",
                    found.len()
                );
            }
        }
    }
}
