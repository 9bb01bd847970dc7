//! Fences the keys of removed and replaced namespaces: an owner ignores requests for them from a server that may not know of the removal.
//! Once a majority of the owners does so, such a server can neither read the keys nor acknowledge a write.

use clockwise_core::{
    base::{ids::MemberNumber, small_map::SmallMap},
    protocol::message::{Body, Message},
    records::{key, slot::Slot},
};
use clockwise_policy::PolicyVersion;
use std::collections::BTreeMap;

/// The version of the policy that each peer has reported.
type PeerVersions = SmallMap<MemberNumber, PolicyVersion>;

/// For the slot of each removed namespace, a version of the policy that has the removal.
#[derive(Default)]
pub(super) struct RemovalFence(BTreeMap<Slot, (key::Namespace, PolicyVersion)>);

impl RemovalFence {
    pub(super) fn follow(&mut self, removed: &[key::Namespace], version: PolicyVersion) {
        self.0.retain(|_, (namespace, _)| removed.contains(namespace));
        for &namespace in removed {
            self.0.entry(namespace.into()).or_insert((namespace, version));
        }
    }

    #[inline]
    pub(super) fn covers_any(&self, mut slots: impl Iterator<Item = Slot>) -> bool {
        !self.0.is_empty() && slots.any(|slot| self.0.contains_key(&slot))
    }

    /// Whether a peer is known to have the removal of the namespace in this slot.
    pub(super) fn is_known_to(&self, peer: MemberNumber, slot: Slot, versions: &PeerVersions) -> bool {
        self.0.get(&slot).is_none_or(|(_, version)| versions.get(&peer) >= Some(version))
    }

    #[inline]
    pub(super) fn stops(
        &self,
        from: MemberNumber,
        message: &Message,
        versions: impl FnOnce() -> PeerVersions,
    ) -> bool {
        message.slot.is_some_and(|slot| {
            self.0.contains_key(&slot)
                && may_use_namespace(message)
                && !self.is_known_to(from, slot, &versions())
        })
    }
}

/// The slot also has sharded keys, and other messages name it only to reach a shard.
#[cold]
fn may_use_namespace(message: &Message) -> bool {
    matches!(message.body, Body::Batch { .. } | Body::ListNames { .. })
        || matches!(&message.body, Body::List { scope, .. } if scope.databases.namespace().is_some())
        || message.looks_up().is_some_and(|(key, _)| {
            key::is_namespaced(key) || key::is_hidden(key) && matches!(message.body, Body::Forward { .. })
        })
}

#[cfg(test)]
mod tests {
    use super::*;
    use clockwise_core::{base::ids::Epoch, protocol::message::OpId};

    #[test]
    fn only_a_peer_that_may_lack_the_removal_is_stopped() {
        let (removed, peer) = (key::Namespace::new(7, 5).unwrap(), MemberNumber(2));
        let (mut fence, version) =
            (RemovalFence::default(), |number| PolicyVersion { epoch: 1, number, id: 0 });
        let stops = |fence: &RemovalFence, namespace, known: Option<u64>| {
            let key = key::stored(key::Database::ZERO.within(namespace), "k".into());
            let body = Body::Read { op: OpId(1), key, digest: None, durable: false };
            let message = Message {
                epoch: Epoch(1),
                deadline_ms: 1,
                time: Default::default(),
                slot: Some(removed.into()),
                body,
            };
            fence.stops(peer, &message, || known.map(|it| (peer, version(it))).into_iter().collect())
        };
        (3..5).for_each(|number| fence.follow(&[removed], version(number)));
        assert_eq!([None, Some(2), Some(3)].map(|it| stops(&fence, Some(removed), it)), [true, true, false]);
        assert!(!stops(&fence, None, None));
        fence.follow(&[], version(5));
        assert!(!stops(&fence, Some(removed), None));
    }
}
