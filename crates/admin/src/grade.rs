//! Health in one word.

/// The health of a cluster, a namespace or a slot.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Grade {
    /// Nothing is wrong.
    Healthy,
    /// Every slot has a quorum, but something needs attention.
    Degraded,
    /// Reads or writes at quorum fail, in some slots or through some server.
    Unavailable,
}

impl Grade {
    /// In one word.
    pub fn name(self) -> &'static str {
        match self {
            Grade::Healthy => "healthy",
            Grade::Degraded => "degraded",
            Grade::Unavailable => "unavailable",
        }
    }
}
