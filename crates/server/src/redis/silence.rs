//! `CLIENT REPLY`: connections that want no replies, or not the next one.
//!
//! Replies are rendered in order, and `CLIENT REPLY` waits for those before it. So the state of the connection says
//! for each reply whether it is sent.

use super::{Connection, execute::Start};
use crate::shard::ShardState;
use clockwise_wire::command::ReplyMode;

/// Which replies are dropped.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Silence {
    /// None.
    #[default]
    Nothing,
    /// That of the next command.
    Next,
    /// That of the command that has started last.
    Last,
    /// All.
    All,
}

impl Connection {
    /// Whether the reply that is about to be written must be dropped.
    pub(super) fn is_silent(&self) -> bool {
        matches!(self.session.silence, Silence::Last | Silence::All)
    }

    /// Whether the next command must wait until a reply has been dropped.
    pub(super) fn waits_for_silence(&mut self) -> bool {
        // The answers of a transaction are one reply.
        if self.due.is_some() {
            return false;
        }
        if self.session.silence == Silence::Last && self.replies.is_empty() {
            self.session.silence = Silence::Nothing;
        }
        self.session.silence == Silence::Last
    }

    /// Notes that a command starts.
    pub(super) fn begin_silence(&mut self) {
        if self.session.silence == Silence::Next {
            self.session.silence = Silence::Last;
        }
    }
}

impl ShardState {
    /// `CLIENT REPLY`: only `ON` has a reply itself.
    pub(super) fn choose_replies(&mut self, start: Start, mode: ReplyMode) {
        let Some(client) = self.connections.get_mut(start.connection) else { return };
        client.session.silence = match mode {
            ReplyMode::On => Silence::Nothing,
            ReplyMode::Off => Silence::All,
            // Without any replies there is none to skip.
            ReplyMode::Skip if client.session.silence == Silence::All => Silence::All,
            ReplyMode::Skip => Silence::Next,
        };
        match mode {
            ReplyMode::On => self.say(start, |writer| writer.ok()),
            ReplyMode::Off | ReplyMode::Skip => self.metrics.commands[start.kind].done.one(),
        }
    }
}
