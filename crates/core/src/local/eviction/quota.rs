//! The size limit of a namespace (rule R65).

use super::Eviction;
use crate::records::key::Namespace;
use bytes::Bytes;

/// What a namespace may hold.
#[derive(Clone, Debug)]
pub struct Quota {
    /// The namespace.
    pub namespace: Namespace,
    /// With 0, no change may add anything.
    pub max_bytes: u64,
    /// Which keys make room, beside the expired ones.
    pub eviction: Eviction,
    /// The answer to a change that does not fit, as [`Apply`](crate::changes::change::Apply) would encode it.
    pub refusal: Bytes,
    /// Whether an encoded change adds data only as a side effect, as a consumer's read of a stream does.
    pub is_exempt: fn(&Bytes) -> bool,
}

impl Quota {
    /// The size up to which exempt changes, and those that also remove something, go on. Otherwise a full queue could not be drained.
    pub(crate) fn ceiling_bytes(&self) -> u64 {
        self.max_bytes.saturating_add(self.max_bytes / 4)
    }
}
