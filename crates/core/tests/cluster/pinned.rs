//! The pin of a store in memory: a copy of its records.

use bytes::Bytes;
use clockwise_core::{
    records::slot::Slot,
    records::storage::{LoadError, PinnedCell, PinnedRecords},
};
use std::collections::BTreeMap;

pub struct CopiedRecords(pub BTreeMap<(Slot, Vec<u8>), Bytes>);

impl PinnedCell for CopiedRecords {
    fn get(&self, slot: Slot, key: &[u8]) -> Result<Option<Bytes>, LoadError> {
        Ok(self.0.get(&(slot, key.to_vec())).cloned())
    }

    fn scan(&self, slot: Slot, from: &[u8]) -> PinnedRecords<'_> {
        let records = self.0.range((slot, from.to_vec())..).take_while(move |((its, _), _)| *its == slot);
        Box::new(records.map(|((_, key), record)| Ok((key.clone().into(), record.clone()))))
    }

    fn keeps_table(&self, _: u64) -> bool {
        true
    }
}
