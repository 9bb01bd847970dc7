//! Tells whether a key was written between two reads, even if it has the same value again. `WATCH` needs that.
//!
//! A decided write that only repeats the value does not count as a write for clients. It carries the revision that the key had before, and
//! the record has that revision until anything else is written. A collected record has the revision of an empty one: callers must read
//! often enough to see a tombstone before GC removes it.

use super::{Kind, Record, Repeated, Revision};
use crate::base::sip::Sip;

impl Repeated {
    /// For a write that repeats the value of this record.
    pub fn of(record: &Record) -> Repeated {
        let plain = record.versions.iter().find(|it| it.kind == Kind::Register);
        let origin = plain.map(|version| record.origin(version));
        Repeated { revision: record.revision(), undecided: undecided(record), origin }
    }

    /// Whether the write knew all causal and plain writes of this record.
    pub fn knows(&self, record: &Record) -> bool {
        self.undecided == undecided(record)
    }
}

impl Record {
    /// See [`Revision`].
    pub fn revision(&self) -> Revision {
        let last = self.retries.as_ref().filter(|(by, _)| self.mark.is_some_and(|(_, dot)| dot == *by));
        match last.and_then(|(_, retries)| retries.repeated) {
            Some(repeated) if repeated.knows(self) => repeated.revision,
            _ => Revision { hi: self.hi, mark: self.mark },
        }
    }
}

fn undecided(record: &Record) -> u64 {
    let mut sip = Sip::new(&[0; 16]);
    for range in record.seen.ranges().iter().filter(|range| !range.actor.decides()) {
        sip.word(u64::from(range.actor.member.0) << 32 | u64::from(range.actor.incarnation));
        sip.word(range.lo);
        sip.word(range.hi);
    }
    sip.finish()
}
