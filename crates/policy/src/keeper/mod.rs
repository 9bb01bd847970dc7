//! One server's part in deciding and spreading the policy: a state machine without I/O.
//!
//! [`Keeper`] takes an [`Input`] and the [`Situation`], and returns [`Effect`]s. `copies` compares this server's copy with
//! those of its peers. `editor` reads and changes the key that holds the policy. `docs/internals/policy.md` has the rules.

mod copies;
mod editor;

use crate::{
    document::{Document, PolicyVersion},
    edit::{EditResult, PolicyEdit},
    message::PolicyMessage,
    record::PolicyRecord,
};
use bytes::Bytes;
use clockwise_core::base::{ids::MemberNumber, small_map::SmallMap};
use copies::Copies;
use editor::Editor;

/// The longest pause between two ticks while the keeper is busy, in milliseconds.
const BUSY_TICK_MS: u64 = 20;
/// The pause between two ticks otherwise.
const IDLE_TICK_MS: u64 = 1_000;

/// Another member, as this server sees it.
#[derive(Clone, Copy, Debug)]
pub struct PolicyPeer {
    /// Its number.
    pub member: MemberNumber,
    /// It has a link to this server, and is not silent.
    pub is_live: bool,
}

/// The time and the cluster at an input.
#[derive(Clone, Debug, Default)]
pub struct Situation {
    /// Monotonic milliseconds.
    pub now_ms: u64,
    /// Milliseconds since 1970.
    pub wall_ms: u64,
    /// The epoch of the layout.
    pub epoch: u64,
    /// All other members, also those that join or leave.
    pub peers: Vec<PolicyPeer>,
    /// This server is an owner of the policy's key.
    pub owns_key: bool,
}

/// What happens to a keeper.
#[derive(Debug)]
pub enum Input {
    /// Time has passed.
    Tick,
    /// The server has not run for a while, and may have missed an edit.
    Stalled,
    /// A link to this peer has come up.
    Linked(MemberNumber),
    /// A message of a peer.
    Message(MemberNumber, PolicyMessage),
    /// The record with this version is on the disk.
    Stored(PolicyVersion),
    /// An operator's edit. The ticket comes back in [`Effect::Answer`].
    Edit {
        /// Names the edit.
        ticket: u64,
        /// What to change.
        edit: PolicyEdit,
        /// Who asks for it.
        author: String,
    },
    /// The end of the last [`Effect::Read`] or [`Effect::Write`].
    Key(KeyOutcome),
}

/// How a request for the policy's key has ended.
#[derive(Clone, Debug)]
pub enum KeyOutcome {
    /// The values of the key at a majority: none or one, and more only after a loss of data.
    Read(Vec<Bytes>),
    /// The write is decided.
    Written,
    /// The write had no effect, because the key has changed since the read.
    Outdated,
    /// The request had no effect, for this reason.
    Rejected(String),
    /// The write may take effect.
    Unknown,
}

/// What the server must do for its keeper, in order.
#[derive(Debug)]
pub enum Effect {
    /// Send a message. It may get lost.
    Send(MemberNumber, PolicyMessage),
    /// Enforce this copy from now on, store it, and report [`Input::Stored`].
    Adopt(PolicyRecord),
    /// The copy is current: logins and requests may go on.
    Current,
    /// Read the key at a majority. One request for the key is in flight at a time.
    Read,
    /// Replace the values that the last read has found, unless the key has changed since.
    Write(Bytes),
    /// An edit has ended.
    Answer(u64, EditResult),
    /// A newer document exists that this release cannot read. Reported once for each version.
    Unreadable(PolicyVersion),
}

/// Keeps one server's copy of the policy up to date, and carries out the edits of its clients.
#[derive(Debug)]
pub struct Keeper {
    copies: Copies,
    editor: Editor,
}

impl Keeper {
    /// Starts with the stored copy. `is_current`: no newer version can exist. `seed` must differ for each process.
    pub fn new(record: PolicyRecord, is_current: bool, seed: u64, now_ms: u64) -> Keeper {
        Keeper { copies: Copies::new(record, is_current, seed, now_ms), editor: Editor::new(seed) }
    }

    /// Handles one input.
    pub fn step(&mut self, input: Input, situation: &Situation) -> Vec<Effect> {
        let mut effects = Vec::new();
        let Keeper { copies, editor } = self;
        copies.follow_members(situation);
        match input {
            Input::Tick => {}
            Input::Stalled => copies.begin_check(situation.now_ms),
            Input::Linked(peer) => copies.on_link(peer, situation),
            Input::Message(from, message) => copies.on_message(from, message, situation, &mut effects),
            Input::Stored(version) => copies.on_stored(version, &mut effects),
            Input::Edit { ticket, edit, author } => editor.add(ticket, edit, author, situation),
            Input::Key(outcome) => editor.on_outcome(outcome, copies, situation, &mut effects),
        }
        copies.poll(editor.is_spreading(), situation, &mut effects);
        editor.poll(copies, situation, &mut effects);
        effects
    }

    /// When the next [`Input::Tick`] is due, in milliseconds from now.
    pub fn pause_ms(&self, situation: &Situation) -> u64 {
        if self.editor.is_busy() || self.copies.is_busy(situation) { BUSY_TICK_MS } else { IDLE_TICK_MS }
    }

    /// Whether the copy may be used.
    pub fn is_current(&self) -> bool {
        self.copies.is_current()
    }

    /// This server's document, if it has one.
    pub fn document(&self) -> Option<&Document> {
        self.copies.record().document()
    }

    /// The version that each peer has reported last.
    pub fn peer_versions(&self) -> SmallMap<MemberNumber, PolicyVersion> {
        self.copies.peer_versions()
    }
}
