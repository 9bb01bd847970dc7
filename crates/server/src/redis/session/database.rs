//! The database of a connection: `SELECT`, and the step in which the keys of a command become stored keys.
//!
//! That step follows the parser directly. So a command keeps its database while it waits, is queued or runs, and everything
//! behind the parser sees stored keys only. No client can name a key of another database or an internal key, because the
//! step escapes a key that looks like one.

use super::settings::Session;
use crate::shared::Shared;
use clockwise_commands::Call;
use clockwise_core::records::key::Database;
use clockwise_wire::error::{NOT_AUTHENTICATED, Text, WireError};

impl Session {
    /// Places a parsed command in its database. Fails if the command needs hidden keys and the cluster does not allow them.
    #[inline]
    pub(crate) fn enter_database(&self, shared: &Shared, call: &mut Call) -> Result<(), WireError> {
        if call.command.enter(self.next_database()) { self.check_hidden_keys(shared) } else { Ok(()) }
    }

    /// The database of the next command. In a transaction, a queued `SELECT` counts for the commands after it.
    #[inline]
    fn next_database(&self) -> Database {
        self.transaction.as_ref().and_then(|transaction| transaction.selected).unwrap_or(self.database)
    }

    fn check_hidden_keys(&self, shared: &Shared) -> Result<(), WireError> {
        shared.allows_hidden_keys().map_err(|why| {
            // The reason names a member, which unauthenticated clients must not learn.
            WireError::Refuse(Text::Owned(if self.login.is_authenticated() {
                why
            } else {
                NOT_AUTHENTICATED.to_owned()
            }))
        })
    }
}
