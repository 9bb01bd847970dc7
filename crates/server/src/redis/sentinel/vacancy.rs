//! What clients are told while this server names no master for a keyspace.

use super::reach::Availability;
use crate::state::cluster::sentinel::NoMaster;
use clockwise_core::{base::small_map::SmallMap, records::key::Namespace};

/// How long questions wait for a master, in milliseconds. It exceeds the time for which a new server listens.
const PENDING_MS: u64 = 3_000;

/// Since when each keyspace has had a majority but no master, in monotonic milliseconds.
#[derive(Default)]
pub(super) struct Vacancies {
    previous: SmallMap<Option<Namespace>, u64>,
    current: SmallMap<Option<Namespace>, u64>,
}

impl Vacancies {
    /// Forgets the keyspaces that the last review has not noted.
    pub(super) fn begin_review(&mut self) {
        self.previous = std::mem::take(&mut self.current);
    }

    pub(super) fn note(
        &mut self,
        keyspace: Option<Namespace>,
        availability: Availability,
        now_ms: u64,
    ) -> NoMaster {
        match availability {
            Availability::Down => NoMaster::Nowhere,
            Availability::Unknown => NoMaster::AskAnother,
            Availability::Reached => {
                let since_ms = self.previous.get(&keyspace).copied().unwrap_or(now_ms);
                self.current.insert(keyspace, since_ms);
                if now_ms < since_ms + PENDING_MS { NoMaster::Pending } else { NoMaster::AskAnother }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn questions_wait_only_with_a_majority_and_not_for_ever() {
        let mut vacancies = Vacancies::default();
        for (now_ms, availability, expected) in [
            (0, Availability::Reached, NoMaster::Pending),
            (2_999, Availability::Reached, NoMaster::Pending),
            (3_000, Availability::Reached, NoMaster::AskAnother),
            (3_100, Availability::Reached, NoMaster::AskAnother),
            (3_200, Availability::Down, NoMaster::Nowhere),
            (3_300, Availability::Reached, NoMaster::Pending),
            (3_400, Availability::Unknown, NoMaster::AskAnother),
        ] {
            vacancies.begin_review();
            assert_eq!(vacancies.note(None, availability, now_ms), expected, "at {now_ms}");
        }
    }
}
