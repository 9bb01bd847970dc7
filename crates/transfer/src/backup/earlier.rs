//! The index of the chain that a backup builds on, with a look ahead for the reader of the cluster.

use super::{
    claim::Lease,
    error::{BackupError, Result},
    record::Content,
    stream::Merge,
};
use crate::{Digest, Key, reader::Baseline};
use std::collections::{BTreeSet, VecDeque};

/// Most keys that are read ahead. Behind more deleted keys than that, some unchanged values are read in vain.
const AHEAD_KEYS: usize = if cfg!(test) { 4 } else { 32_768 };

pub(super) struct EarlierKeys<'a, 'b> {
    /// `None` for a full backup.
    index: Option<Merge<'a>>,
    /// The slots that are compared. `None`: all.
    slots: Option<&'a BTreeSet<u16>>,
    ahead: VecDeque<(Key, Content)>,
    lease: &'a mut Lease<'b>,
    /// An error during a call of the reader.
    failure: Option<BackupError>,
}

impl<'a, 'b> EarlierKeys<'a, 'b> {
    pub(super) fn new(
        index: Option<Merge<'a>>,
        slots: Option<&'a BTreeSet<u16>>,
        lease: &'a mut Lease<'b>,
    ) -> EarlierKeys<'a, 'b> {
        EarlierKeys { index, slots, ahead: VecDeque::new(), lease, failure: None }
    }

    /// Takes the next key, if it is wanted.
    pub(super) fn next_if(&mut self, is_wanted: impl Fn(&Key) -> bool) -> Result<Option<(Key, Content)>> {
        if self.ahead.is_empty() {
            self.read_ahead();
        }
        self.renew_lease()?;
        Ok(if self.ahead.front().is_some_and(|(key, _)| is_wanted(key)) {
            self.ahead.pop_front()
        } else {
            None
        })
    }

    pub(super) fn renew_lease(&mut self) -> Result<()> {
        self.failure.take().map_or_else(|| self.lease.renew_if_due(), Err)
    }

    /// False at the end of the index.
    fn read_ahead(&mut self) -> bool {
        let (Some(index), None) = (&mut self.index, &self.failure) else { return false };
        loop {
            match self.lease.renew_if_due().and_then(|()| index.next_record()) {
                Ok(Some((key, _))) if self.slots.is_some_and(|it| !it.contains(&key.slot())) => {}
                next => {
                    let next = next.map_err(|error| self.failure = Some(error));
                    return next.ok().flatten().map(|record| self.ahead.push_back(record)).is_some();
                }
            }
        }
    }
}

impl Baseline for EarlierKeys<'_, '_> {
    fn is_empty(&self) -> bool {
        self.index.is_none()
    }

    fn has(&mut self, key: &Key, digest: Digest) -> bool {
        while self.ahead.len() < AHEAD_KEYS
            && self.ahead.back().is_none_or(|(last, _)| last < key)
            && self.read_ahead()
        {}
        self.ahead
            .binary_search_by(|(other, _)| other.cmp(key))
            .is_ok_and(|at| self.ahead[at].1 == Content::Digest(digest))
    }

    fn keep_alive(&mut self) {
        self.failure = self.renew_lease().err();
    }
}
