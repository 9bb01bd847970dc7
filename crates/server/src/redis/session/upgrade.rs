//! What a client cannot use while a member runs an older version.

use crate::shared::Shared;
use clockwise_commands::Change;
use clockwise_core::{gossip::ProtocolLevel, request::Level};

/// The protocol level that all members need for a change.
pub(crate) fn protocol_level(change: &Change) -> ProtocolLevel {
    match change {
        _ if change.carries_collection() => ProtocolLevel::V8,
        _ if change.needs_command_code() => ProtocolLevel::V5,
        _ => ProtocolLevel::V2,
    }
}

/// The error for a command that needs a protocol level which some member lacks.
pub(crate) fn lacking_level(level: ProtocolLevel, shared: &Shared) -> Option<String> {
    shared.membership().require(level, "does not know this command").err()
}

/// Fails if some member does not know this level of reads or writes.
#[inline]
pub(crate) fn check_level(level: Level, shared: &Shared) -> Result<(), String> {
    if !level.need.is_by_dc() {
        return Ok(());
    }
    let need = crate::settings::need_text(level.need);
    shared.membership().require(ProtocolLevel::V2, format_args!("does not know the level {need}"))
}
