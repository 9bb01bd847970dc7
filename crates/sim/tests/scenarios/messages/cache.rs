//! A client that caches what it reads (rule R103).

use std::collections::BTreeMap;

enum Entry {
    /// An invalidation removes this too, because it would follow the reply of this call.
    Reading(u64),
    Cached {
        value: Vec<String>,
        read_us: u64,
    },
    /// A later read has found another value, at this time.
    Outdated(u64),
}

#[derive(Default)]
pub struct Cache(BTreeMap<String, Entry>);

impl Cache {
    pub fn begin_read(&mut self, key: String, call: u64) {
        self.0.entry(key).or_insert(Entry::Reading(call));
    }

    /// Takes the result of any client's read. Reads are linearizable, so one that began later shows the newer value.
    pub fn on_read(
        &mut self,
        call: u64,
        key: &str,
        found: Option<&Vec<String>>,
        [began_us, ended_us]: [u64; 2],
    ) {
        let Some(entry) = self.0.get_mut(key) else { return };
        match (&*entry, found) {
            (Entry::Reading(own), None) if *own == call => self.invalidate(key),
            (Entry::Reading(own), Some(found)) if *own == call => {
                *entry = Entry::Cached { value: found.clone(), read_us: ended_us }
            }
            (Entry::Cached { value, read_us }, Some(found)) if *read_us < began_us && value != found => {
                *entry = Entry::Outdated(ended_us)
            }
            _ => {}
        }
    }

    pub fn invalidate(&mut self, key: &str) {
        self.0.remove(key);
    }

    /// A key that was known to be outdated before this time.
    pub fn outdated_before(&self, us: u64) -> Option<&String> {
        self.0
            .iter()
            .find(|(_, it)| matches!(it, Entry::Outdated(since_us) if *since_us < us))
            .map(|(key, _)| key)
    }
}
