//! Passes messages of peers to the shard that they are for, behind that shard's [`crate::shared::Gate`].

use super::ShardState;
use crate::shared::{Crossed, Crossing, ShardMessage};
use clockwise_core::{ids::MemberNumber, message::Message, shard::LinkState};

impl ShardState {
    /// Passes a message of a peer on to another shard, which is added to `crossed`. `frame_bytes` is the length of its
    /// frame.
    pub(crate) fn pass_message(
        &mut self,
        owner: u16,
        from: MemberNumber,
        message: Message,
        frame_bytes: usize,
        crossed: &mut Crossed,
    ) {
        let bytes = frame_bytes + size_of::<(MemberNumber, Message)>();
        self.shared.gates[usize::from(owner)].enter(bytes);
        let crossing = &mut self.outgoing[usize::from(owner)].crossing;
        crossing.messages.push((from, message));
        crossing.bytes += bytes;
        crossed.0 |= 1 << owner;
        self.metrics.messages_crossed.one();
        self.flush_later();
    }

    /// Handles messages that arrived on links of another shard.
    pub(super) fn on_crossing(&mut self, crossing: Crossing) {
        crossing.messages.iter().for_each(|(_, message)| self.expect_message(message));
        for (from, message) in crossing.messages {
            self.on_messages(from, [message]);
        }
        self.shared.gates[usize::from(self.id)].leave(crossing.bytes);
    }

    /// Tells the other shards that this shard lost a link, which may have carried answers for them.
    pub(crate) fn tell_of_loss(&mut self, peer: MemberNumber) {
        for (shard, outgoing) in self.outgoing.iter_mut().enumerate() {
            if shard != usize::from(self.id) {
                outgoing.answers.push(ShardMessage::LinkLost(peer));
            }
        }
        self.flush_later();
    }

    /// Another shard lost a link. Requests that wait for the peer stop waiting, as after the loss of a link of this
    /// shard.
    pub(super) fn on_link_lost(&mut self, peer: MemberNumber) {
        if self.links.is_up(peer) {
            self.on_link(peer, LinkState::Down);
            self.on_link(peer, LinkState::Up);
        }
    }
}
