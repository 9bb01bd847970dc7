//! The patterns of the keys and channels that a user may use.

use super::limits::PATTERNS;
use bytes::Bytes;
use clockwise_commands::KeyFlag;
use clockwise_wire::glob;

/// What a command does with a key, and what a pattern allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyAccess {
    /// Learns only about the key, as `EXISTS` and `STRLEN` do. Every pattern that matches allows it.
    Metadata,
    /// Returns or copies the value.
    Read,
    /// Changes or deletes the value.
    Write,
    /// Both. One pattern must allow both, as in Redis.
    ReadWrite,
}

impl KeyAccess {
    /// The access of a command that has these flags for the key.
    pub fn of(flags: &[KeyFlag]) -> KeyAccess {
        let writes = |flag: &KeyFlag| matches!(flag, KeyFlag::Update | KeyFlag::Insert | KeyFlag::Delete);
        KeyAccess::new(flags.contains(&KeyFlag::Access), flags.iter().any(writes))
    }

    pub(super) fn new(reads: bool, writes: bool) -> KeyAccess {
        match (reads, writes) {
            (false, false) => KeyAccess::Metadata,
            (true, false) => KeyAccess::Read,
            (false, true) => KeyAccess::Write,
            (true, true) => KeyAccess::ReadWrite,
        }
    }

    fn covers(self, needed: KeyAccess) -> bool {
        self == needed || self == KeyAccess::ReadWrite || needed == KeyAccess::Metadata
    }

    /// What precedes the pattern in a rule.
    pub(super) fn prefix(self) -> &'static [u8] {
        match self {
            KeyAccess::Read => b"%R~",
            KeyAccess::Write => b"%W~",
            KeyAccess::ReadWrite | KeyAccess::Metadata => b"~",
        }
    }
}

/// The keys of a user, or the channels. A channel pattern always has `ReadWrite`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Patterns {
    /// `allkeys` or `allchannels`. The list is empty then.
    pub(super) all: bool,
    pub(super) list: Vec<(Bytes, KeyAccess)>,
}

impl Patterns {
    pub(super) const ALL: Patterns = Patterns { all: true, list: Vec::new() };

    pub(super) fn add(&mut self, pattern: &Bytes, access: KeyAccess) {
        match self.list.iter_mut().find(|(known, _)| known == pattern) {
            Some((_, known)) if *known != access => *known = KeyAccess::ReadWrite,
            Some(_) => {}
            None => self.list.push((pattern.clone(), access)),
        }
    }

    pub(super) fn is_too_long(&self) -> bool {
        self.list.len() > PATTERNS
    }

    #[inline]
    pub(super) fn allows(&self, key: &[u8], needed: KeyAccess) -> bool {
        self.all
            || self
                .list
                .iter()
                .any(|(pattern, access)| access.covers(needed) && glob::matches(pattern, key, false))
    }

    pub(super) fn allows_all(&self, needed: KeyAccess) -> bool {
        self.all || self.list.iter().any(|(pattern, access)| access.covers(needed) && pattern == "*")
    }
}
