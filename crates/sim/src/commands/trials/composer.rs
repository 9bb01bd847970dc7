//! Makes the keys and values of commands. A key is `{TAG}:TRIAL:NAME`, and its name begins with its type unless it is a string.

use clockwise_core::records::slot::Slot;
use fastrand::Rng;

/// How many slots the clients of a run use.
pub const TAGS: usize = 4;

/// The source of all that is random in commands.
#[derive(Debug)]
pub struct Composer {
    pub(super) rng: Rng,
    pub(super) trial: usize,
    pub(super) visit: usize,
    tags: [u32; TAGS],
    values: u64,
}

impl Composer {
    /// A composer that has made no value yet.
    pub fn new(mut rng: Rng) -> Composer {
        Composer { tags: std::array::from_fn(|_| rng.u32(..)), rng, trial: 0, visit: 0, values: 0 }
    }

    /// The slots of its hash tags.
    pub fn slots(&self) -> Vec<Slot> {
        (0..TAGS).map(|tag| Slot::of(self.key(tag, "").as_bytes())).collect()
    }

    /// A key that all visits of the trial share.
    pub(super) fn key(&self, tag: usize, name: &str) -> String {
        format!("{{{:x}}}:{}:{name}", self.tags[(self.trial + tag) % TAGS], self.trial)
    }

    /// A key of this visit, in any slot.
    pub(super) fn own_key(&mut self, name: &str) -> String {
        let tag = self.rng.usize(..TAGS);
        self.key(tag, &format!("{name}-of-{}", self.visit))
    }

    /// A value that no other command has.
    pub(super) fn value(&mut self) -> String {
        self.values += 1;
        format!("#{}", self.values)
    }

    /// From one to `most` values.
    pub(super) fn values(&mut self, most: usize) -> String {
        (0..self.rng.usize(1..=most)).map(|_| self.value()).collect::<Vec<_>>().join(" ")
    }

    /// Each key with a value.
    pub(super) fn pairs(&mut self, keys: &[String]) -> String {
        keys.iter().map(|key| format!("{key} {}", self.value())).collect::<Vec<_>>().join(" ")
    }
}

/// These commands as a transaction.
pub fn multi(lines: Vec<String>) -> Vec<String> {
    [vec!["MULTI".to_owned()], lines, vec!["EXEC".to_owned()]].concat()
}

/// The command that reads all values of a key.
pub fn read_of(key: &str) -> String {
    match () {
        () if key.contains(":list") => format!("LRANGE {key} 0 -1"),
        () if key.contains(":set") => format!("SMEMBERS {key}"),
        () if key.contains(":hash") => format!("HVALS {key}"),
        () if key.contains(":stream") => format!("XRANGE {key} - +"),
        () => format!("GET {key}"),
    }
}

pub fn trial_of(key: &str) -> usize {
    key.split(':').nth(1).and_then(|number| number.parse().ok()).expect("a composer has made the key")
}
