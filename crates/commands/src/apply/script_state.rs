//! What a change and the interpreter of scripts hand to each other.

use crate::{ChangeResult, Exceeded, Fault, ListingQuery, Script, draft::ParkedDraft, slot_draft::UsedKeys};
use alloc::{boxed::Box, string::String};
use bytes::Bytes;
use clockwise_core::{
    changes::change::{Conditions, View},
    changes::events::Messages,
    records::key::Database,
};

/// Runs a script on a copy of the state, and returns its result with that copy.
pub type RunScript = fn(&Script, &ScriptState, &dyn View) -> Result<(ChangeResult, ScriptState), ScriptEnd>;

/// Refuses all scripts. For programs that run none.
pub fn no_scripts(
    _: &Script,
    _: &ScriptState,
    _: &dyn View,
) -> Result<(ChangeResult, ScriptState), ScriptEnd> {
    Err(ScriptEnd::Error("ERR the server that changes this key is built without scripts".into()))
}

/// Why nothing of a script is applied. The script cannot catch it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ScriptEnd {
    /// The script cannot be compiled, exceeds a limit of the interpreter, or would drop a sibling. With the error for the client.
    Error(String),
    /// A command cannot be a part of the change.
    Fault(Fault),
    /// The commands exceed a limit of one change.
    Exceeds(Exceeded),
    /// A script [without a slot](ScriptState::without_slot) uses this stored key, and must run in its slot.
    NeedsKey(Bytes),
    /// The client's server must list these keys first.
    NeedsListing(Box<ListingQuery>),
}

/// The keys as a script has left them so far. It borrows nothing, so a script can run on another thread.
#[derive(Clone, Debug)]
pub struct ScriptState {
    /// The stored key of the request. `None`: the script runs at the client's server.
    pub(super) anchor: Option<Bytes>,
    pub(super) own: ParkedDraft,
    pub(super) others: Option<Box<UsedKeys>>,
    pub(super) conditions: Conditions,
    pub(super) database: Database,
    pub(super) declares_keys: bool,
    pub(super) is_in_transaction: bool,
    pub(super) is_in_round: bool,
    pub(super) counts_receivers: bool,
    /// The script may use keys other than its anchor.
    pub(super) may_use_keys: bool,
    pub(super) messages: Messages,
    /// How many commands on keys the script has called.
    pub(super) calls: usize,
}
