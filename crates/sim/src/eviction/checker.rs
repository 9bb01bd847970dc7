//! Checks rule R48 for one key: a value is gone only if an eviction has read that very value, and then it stays gone.
//!
//! A key has one client, which waits for each answer and reads at a strict level. So the checker knows what the key may hold. A value is
//! known by the number of the request that wrote it.

use std::collections::BTreeSet;

/// What a key may hold.
#[derive(Debug, Default)]
pub struct KeyModel {
    /// The value that the client has last written or read.
    known: Option<u64>,
    /// Writes that may take effect at any time.
    unclear: BTreeSet<u64>,
    /// The values in the records for which a server has sent a delete.
    chosen: BTreeSet<u64>,
}

impl KeyModel {
    /// A write has ended without a rejection. `is_certain`: a majority of the owners has it.
    pub fn note_written(&mut self, value: u64, is_certain: bool) {
        if is_certain {
            self.known = Some(value);
        } else {
            self.unclear.insert(value);
        }
    }

    pub fn note_chosen(&mut self, value: u64) {
        self.chosen.insert(value);
    }

    pub fn check_read(&mut self, found: Option<u64>) -> Result<(), String> {
        let known = std::mem::replace(&mut self.known, found);
        let mut possible = known.iter().chain(&self.unclear);
        match found {
            _ if found == known => Ok(()),
            Some(value) if self.unclear.contains(&value) => Ok(()),
            None if possible.any(|value| self.chosen.contains(value)) => Ok(()),
            _ => Err(format!("{found:?} is read after {known:?}; evictions have read {:?}", self.chosen)),
        }
    }
}
