//! The oldest routing map that the client of one connection to the cluster port may have.
//!
//! At first the client is assumed to have the map that was current when it connected. A fetch by the same program, or the
//! connection's keys, can show that its map is older. A fetch on the connection itself, or its keys, can confirm a newer map.

use super::evidence::{Finding, KeyEvidence};
use crate::state::cluster::{
    map_fetches::{Fetch, Program},
    map_history::MapHistory,
};
use clockwise_core::{base::ids::MemberNumber, records::slot::Slot};

/// What is known of the routing map that a cluster client follows. The `u64` fields are version numbers of routing maps.
#[derive(Debug, Default)]
pub(crate) struct ClientMap {
    since: u64,
    /// The connection itself has shown that its client has map `since`.
    is_confirmed: bool,
    /// The map under which the connection was last refused a `DBSIZE`.
    pub(super) warned: u64,
    /// The map under which the connection's commands need no further check.
    pub(super) settled: Option<u64>,
    /// The live members in the map that the connection last got from `CLUSTER SLOTS` or `CLUSTER SHARDS`.
    pub(super) sent_members: Option<Vec<MemberNumber>>,
    evidence: Option<Box<KeyEvidence>>,
    /// More input has arrived behind the present command.
    pub(crate) is_followed: bool,
}

impl ClientMap {
    /// For a connection that is opened under this map.
    pub(crate) fn new(since: u64) -> ClientMap {
        ClientMap { since, ..ClientMap::default() }
    }

    /// Whether no command can get `MOVED` under this map.
    #[inline]
    pub(crate) fn is_settled(&self, number: u64) -> bool {
        self.settled == Some(number)
    }

    /// Records that the client has the map with this number.
    pub(super) fn confirm(&mut self, number: u64) {
        (self.since, self.is_confirmed, self.evidence) = (number, true, None);
    }

    /// Adds the slot of the next key to the evidence. `has_fetched` returns whether the client's program has fetched a map here.
    pub(super) fn note(
        &mut self,
        history: &MapHistory,
        slot: Slot,
        has_fetched: impl FnOnce() -> bool,
    ) -> Finding {
        if self.evidence.as_ref().is_none_or(|evidence| evidence.number != history.number) {
            self.since = self.oldest(history);
            let since = if self.is_confirmed { self.since } else { 0 };
            self.evidence = KeyEvidence::new(history, since, has_fetched()).map(Box::new);
        }
        let finding = self.evidence.as_mut().map_or(Finding::Undecided, |it| it.note(history, slot));
        if finding == Finding::Current {
            self.confirm(history.number);
        }
        finding
    }

    /// The client was sent `MOVED` because of its keys.
    pub(super) fn redirected(&mut self) {
        self.evidence.iter_mut().for_each(|evidence| evidence.redirected());
    }

    fn oldest(&self, history: &MapHistory) -> u64 {
        let suspected = self.evidence.as_ref().and_then(|evidence| evidence.suspected(history));
        suspected.map_or(self.since, |suspected| suspected.min(self.since))
    }

    /// The oldest map that the client may have. `fetch`: what its program has fetched here.
    pub(super) fn since(&self, history: &MapHistory, fetch: Option<Fetch>) -> u64 {
        match fetch {
            Some(fetch) if !self.is_confirmed => self.oldest(history).min(fetch.number),
            _ => self.oldest(history),
        }
    }

    /// Like `since`, but assumes that the client has fetched the map after each refused `DBSIZE`.
    pub(super) fn since_warning(&self, history: &MapHistory, fetch: Option<Fetch>) -> u64 {
        let fetched = match fetch {
            Some(fetch) if !self.is_confirmed => fetch.number.max(fetch.warned),
            _ => u64::MAX,
        };
        self.oldest(history).min(fetched).max(self.warned)
    }
}

/// The parts of a connection from which the client's routing map is inferred.
pub(crate) struct RoutedClient<'a> {
    /// `None` on the plain port.
    pub(crate) map: Option<&'a mut ClientMap>,
    pub(crate) program: Option<Program>,
    /// What `CLIENT SETINFO LIB-NAME` has set.
    pub(crate) library: &'a [u8],
}
