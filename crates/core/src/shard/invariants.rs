//! What holds in a shard between any two inputs. Each part checks its own state. The simulator and the scripted tests call this,
//! because a wrong count or a forgotten entry may otherwise show only after days.

use super::Shard;

impl Shard {
    /// Panics if the state contradicts itself. Changes nothing, and takes time in proportion to the work in flight.
    pub fn check_invariants(&self) {
        self.machines.coordinator.check_invariants(&self.env.replica.offers);
        self.machines.hints.check_invariants();
        self.env.replica.check_invariants();
    }
}
