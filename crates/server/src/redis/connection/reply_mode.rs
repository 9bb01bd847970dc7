//! `CLIENT REPLY`: a connection can switch off all its replies, or skip the next one.
//!
//! Replies are rendered in order, and `CLIENT REPLY` waits for those before it. So the state of the connection says
//! for each reply whether it is sent.

use super::state::Connection;
use crate::redis::session::Silence;

impl Connection {
    /// Whether the reply that is about to be written must be dropped.
    pub(crate) fn is_silent(&self) -> bool {
        matches!(self.session.silence, Silence::Last | Silence::All)
    }

    /// Whether the next command must wait until a reply has been dropped.
    pub(crate) fn waits_for_silence(&mut self) -> bool {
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
    pub(crate) fn begin_silence(&mut self) {
        if self.session.silence == Silence::Next {
            self.session.silence = Silence::Last;
        }
    }
}
