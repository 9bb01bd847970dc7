//! The limit on replies that can be larger than their collection, because they repeat items.

use crate::{args::answer, limits::ITEMS_REPLY_BYTES};
use alloc::format;
use clockwise_wire::{error::WireError, limits::REPLY_ELEMENTS};

/// Adds up the encoded size of a reply while the reply is made.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct ReplyBudget {
    bytes: usize,
}

impl ReplyBudget {
    /// Counts one string of this length, with its header.
    #[inline]
    pub(crate) fn add(&mut self, string_bytes: usize) -> Result<(), WireError> {
        let digits = string_bytes.checked_ilog10().unwrap_or(0) as usize + 1;
        self.bytes += "$\r\n\r\n".len() + digits + string_bytes;
        if self.bytes <= ITEMS_REPLY_BYTES { Ok(()) } else { Err(too_large()) }
    }

    /// Fails if the client's server could not parse a result with this many strings.
    pub(crate) fn check_count(strings: usize) -> Result<(), WireError> {
        let too_many = || {
            answer(format!(
                "ERR the reply would be larger than {} strings: ask for fewer elements",
                REPLY_ELEMENTS - 2
            ))
        };
        if strings <= REPLY_ELEMENTS - 2 { Ok(()) } else { Err(too_many()) }
    }

    pub(crate) fn used_bytes(&self) -> usize {
        self.bytes
    }
}

#[cold]
fn too_large() -> WireError {
    let most = ITEMS_REPLY_BYTES.div_ceil(1 << 20);
    answer(format!("ERR the reply would be larger than {most} MiB: ask for fewer elements"))
}
