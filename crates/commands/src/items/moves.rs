//! The refusal of moves between two keys. Each key is changed by its own owners, so such a move could lose an element or
//! leave it in both keys.

use alloc::format;
use clockwise_core::slot::Slot;
use clockwise_wire::{
    error::{Text, WireError},
    resp::Args,
};

/// Checks that source and destination, the first two arguments, are the same key. The error also aborts a transaction,
/// whose other commands would rely on the move.
pub(crate) fn require_same_key(args: &Args) -> Result<(), WireError> {
    let [source, destination] = [1, 2].map(|index| args.get(index).unwrap_or_default());
    if source == destination {
        return Ok(());
    }
    let code = if Slot::of(source) == Slot::of(destination) { "ERR" } else { "CROSSSLOT" };
    Err(WireError::Refuse(Text::Owned(format!(
        "{code} source and destination must be the same key: a move must be atomic, and only changes of one key \
         are; nothing was applied"
    ))))
}
