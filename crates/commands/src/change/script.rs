//! A script as a part of a change.

use alloc::{boxed::Box, sync::Arc};
use bytes::Bytes;

/// A Lua script with its arguments. It can access the keys of one slot.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Script {
    /// The source.
    pub text: Bytes,
    /// The first stored key. The script sees the key of the client. Without keys, this only names the database.
    pub key: Bytes,
    /// The length of `KEYS`.
    pub keys: u32,
    /// `KEYS` has different keys, whose names come first in `args`. Otherwise it repeats `key`.
    pub has_names: bool,
    /// `ARGV`, perhaps after the names of the keys.
    pub args: Box<[Bytes]>,
    /// The script must not write: `EVAL_RO` and `EVALSHA_RO`.
    pub reads_only: bool,
    /// The client tracks keys, so the result names those that the script has used.
    pub reports_keys: bool,
    /// The rights of a limited user, as rule text without passwords. `None`: the script may run every command. A thin
    /// pointer, because this type determines the size of every parsed command.
    pub rights: Option<Arc<Bytes>>,
}

impl Script {
    /// `KEYS`, if it has different keys.
    pub fn names(&self) -> &[Bytes] {
        &self.args[..if self.has_names { self.args.len().min(self.keys as usize) } else { 0 }]
    }

    /// `ARGV`.
    pub fn arguments(&self) -> &[Bytes] {
        &self.args[self.names().len()..]
    }
}
