//! Connects the servers to the buses that a scenario runs for them.

use bytes::Bytes;
use clockwise_core::{base::ids::MemberNumber, protocol::outbox::Action};
use std::collections::BTreeSet;

/// What a server passes to its bus.
#[derive(Debug)]
pub enum BusInput {
    /// See [`Action::PubSub`].
    Frame(MemberNumber, Bytes),
    /// See [`Action::Publish`].
    Decided(Bytes),
    /// The link to this peer has come up.
    LinkUp(MemberNumber),
}

/// Unlike other actions, the inputs of a bus have no delay and keep their order, as in a real server.
#[derive(Debug, Default)]
pub struct BusPort {
    /// Each with its server. The scenario takes them before the next event.
    pub inputs: Vec<(usize, BusInput)>,
    /// The stopping servers whose buses have handed everything over.
    pub drained: BTreeSet<usize>,
}

impl BusPort {
    /// Returns whether the action is for the bus.
    pub(super) fn take(&mut self, server: usize, action: &Action) -> bool {
        let input = match action {
            Action::PubSub(from, _, frame) => BusInput::Frame(*from, frame.clone()),
            Action::Publish(_, messages) => BusInput::Decided(messages.clone()),
            _ => return false,
        };
        self.drained.remove(&server);
        self.inputs.push((server, input));
        true
    }
}
