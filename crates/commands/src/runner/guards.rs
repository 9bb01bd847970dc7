//! The comparisons of `WATCH`. They go with every change in the watched slot, each until the transaction has written its key.
//!
//! The runner attaches them, so a transaction stays guarded however it is divided.

use crate::{Change, Watch, WatchedState, change::NamedKeys};
use alloc::{collections::BTreeSet, vec, vec::Vec};
use bytes::Bytes;
use clockwise_core::records::{key, slot::Slot};

#[derive(Clone, Debug)]
pub(crate) struct Guard {
    pub(crate) key: Bytes,
    pub(crate) state: WatchedState,
    /// The proposer can compare revisions. Otherwise it compares only values.
    pub(crate) has_revision: bool,
    /// If the transaction may write the key: tells which keys a change writes. Other keys are compared only up to the first write.
    pub(crate) written_by: Option<NamedKeys>,
}

impl Guard {
    fn comparison(&self) -> Change {
        match self.has_revision {
            true => Change::IfUnwritten(self.state.into()),
            false => Change::IfUnchanged { digest: self.state.digest },
        }
    }

    /// About how many bytes the guard adds to a change, beside the encoding of any part.
    pub(crate) fn bytes(&self) -> usize {
        self.key.len() + if self.has_revision { WatchedState::BYTES } else { 0 }
    }
}

/// Guards of keys in one slot.
#[derive(Clone, Debug, Default)]
pub(crate) struct Guards(pub(crate) Vec<Guard>);

impl Guards {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether a change of this key can carry the guards.
    pub(super) fn cover(&self, key: &Bytes) -> bool {
        self.0.first().is_some_and(|guard| Slot::of(&guard.key) == Slot::of(key))
    }

    /// The change of `key` behind the comparisons, as one transaction.
    pub(super) fn attach(&self, key: &Bytes, change: Change) -> Change {
        let changes = if let Change::Transaction(changes) = change { changes } else { vec![change] };
        let compare = |guard: &Guard| guard.comparison().on(&guard.key, key);
        Change::Transaction(self.0.iter().map(compare).chain(changes).collect())
    }

    /// All keys were compared by requests that began at this wall-clock time or later.
    pub(crate) fn compared_at(mut self, wall_ms: u64) -> Guards {
        self.0.iter_mut().for_each(|guard| guard.state.traced_until_ms = Watch::traced_until_ms(wall_ms));
        self
    }

    /// The guards that are left once this write of `key` has taken effect.
    pub(super) fn after(&self, key: &Bytes, change: &Change) -> Guards {
        let Some(named_keys) = self.0.iter().find_map(|guard| guard.written_by) else {
            return Guards::default();
        };
        let (mut written_keys, mut written_names) = (BTreeSet::new(), BTreeSet::new());
        let mut writes_any = false;
        named_keys(key, change, &mut |key, uses| {
            if !uses.writes {
                return;
            }
            if uses.has_unnamed_keys {
                // By name, because `COPY` and `MOVE` can write a key of another database.
                written_names.insert(key.slice_ref(key::name(key)));
            } else {
                written_keys.insert(key.clone());
            }
            writes_any |= uses.is_script;
        });
        let is_written =
            |key: &Bytes| writes_any || written_keys.contains(key) || written_names.contains(key::name(key));
        let is_left = |guard: &&Guard| guard.written_by.is_some() && !is_written(&guard.key);
        Guards(self.0.iter().filter(is_left).cloned().collect())
    }
}
