//! Which features the protocol level of the cluster allows.

use super::Shared;
use clockwise_core::{
    protocol::message::{ClusterProtocol, ProtocolLevel},
    protocol::sizes::Sizes,
};

impl Shared {
    /// Whether other databases than 0, and the policy, may be used. The error is the reply to a client.
    #[inline]
    pub(crate) fn allows_hidden_keys(&self) -> Result<(), String> {
        Ok(())
    }

    /// Whether one change may use several keys of a slot. A member that is down must not cost a transaction its atomicity,
    /// and this server reaches V8 only after all members are upgraded.
    pub(crate) fn allows_batches(&self) -> bool {
        self.settings.rmw == clockwise_core::shard::Rmw::Linearizable
            && self.membership().protocol().at_most >= ProtocolLevel::V8
    }

    /// The protocol level of the cluster. Before gossip has begun, the folder's format limits what may be stored.
    pub(crate) fn protocol(&self) -> ClusterProtocol {
        self.membership().protocol()
    }

    /// Whether the [large sizes](clockwise_core::protocol::sizes) apply.
    pub(crate) fn has_large_sizes(&self) -> bool {
        self.protocol().at_most >= ProtocolLevel::V10
    }

    /// The error for a value or a change that needs the large sizes, while the cluster lacks them.
    #[cold]
    pub(crate) fn why_no_large_sizes(&self) -> Option<String> {
        let (value, change) = (Sizes::SMALL.string_bytes >> 20, Sizes::SMALL.change_bytes >> 20);
        let lack = format!("takes no value above {value} MiB and no command above {change} MiB");
        self.membership().require(ProtocolLevel::V10, lack).err()
    }

    /// Refuses LRU and LFU until no member can run release 0.4 any more, which could not read a policy that names them.
    pub(crate) fn require_eviction(&self, eviction: Option<crate::settings::Eviction>) -> Result<(), String> {
        if eviction.is_some_and(|it| it.use_order().is_some()) {
            self.membership().require(ProtocolLevel::V11, "has no LRU and no LFU")?;
        }
        Ok(())
    }
}
