//! The database of a connection: `SELECT`, and the step in which the keys of a command become stored keys.
//!
//! That step follows the parser directly. So a command keeps its database while it waits, is queued or runs, and everything
//! behind the parser sees stored keys only. No client can name a key of another database or an internal key, because the
//! step escapes a key that looks like one.

use super::settings::Session;
use clockwise_commands::Call;

impl Session {
    /// Places a parsed command in its database. In a transaction, a queued `SELECT` counts for the commands after it.
    #[inline]
    pub(crate) fn enter_database(&self, call: &mut Call) {
        call.command.enter(self.transaction.as_ref().and_then(|it| it.selected).unwrap_or(self.database));
    }
}
