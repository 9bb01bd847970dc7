//! Limits how long publish and subscribe keeps the shard from its sockets.

/// The work that may still be done before other tasks run. A unit is about a nanosecond.
pub(crate) struct TimeSlice(pub(crate) usize);

impl TimeSlice {
    pub(crate) const WHOLE: usize = 500_000;
    /// Looking up, adding or removing one name, besides its bytes.
    pub(crate) const NAME: usize = 500;
    /// The system call for a connection that had nothing to send.
    pub(crate) const WRITE: usize = 5_000;

    pub(crate) fn spend(&mut self, units: usize) {
        self.0 = self.0.saturating_sub(units);
    }

    pub(crate) fn is_over(&self) -> bool {
        self.0 == 0
    }
}
