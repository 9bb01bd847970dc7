//! This server as a member: what needs several parts of the shared state.

use super::Shared;
use crate::{
    limits::SHARD_STALL_MS,
    state::queues::{Control, ShardMessage},
    telemetry::condition::Condition,
};
use clockwise_core::{
    base::ids::MemberNumber,
    placement::layout::{Addresses, Member},
    time::timekeeper::Standing,
};
use std::collections::{BTreeMap, BTreeSet};

impl Shared {
    /// Whether each other member was dialled in vain, and none of them seems to run another release.
    pub(crate) fn is_alone(&self) -> bool {
        let is_away = |member| {
            self.book.trouble(member).is_some_and(|why| !why.contains(super::cluster::RESTART_TOGETHER))
        };
        self.layouts.others().is_some_and(|others| others.into_iter().all(is_away))
    }

    /// `None` unless this server is a member, or is being added.
    pub(crate) fn own_number(&self) -> Option<MemberNumber> {
        Some(self.record()?.by_node(self.node)?.number)
    }

    /// This server's condition. `None` until all shards have counted their incomplete slots.
    pub(crate) fn condition(&self, now_ms: u64) -> Option<Condition> {
        Some(Condition {
            incomplete: self.health.incomplete()?,
            starting: !self.identity.is_confirmed()
                || self.clock.judgement().standing == Standing::Unknown
                || self.health.awaits_resync(),
            stalled: self.health.tick_ages_ms(now_ms).any(|age_ms| age_ms >= SHARD_STALL_MS),
            disk_full: self.metrics.disk_full(),
            evicts_too_slowly: self.eviction.is_too_slow(),
        })
    }

    /// Notes what a peer announced after it proved its identity. `dialled` is the address at which it was reached, if this
    /// server dialled.
    pub(crate) fn learn(
        &self,
        peer: MemberNumber,
        addresses: Addresses,
        shards: u16,
        dialled: Option<String>,
    ) {
        if self.book.learn(peer, addresses, shards, dialled) {
            self.mailboxes.broadcast(|| ShardMessage::PeerShards);
        }
        self.store_addresses();
    }

    /// Where a member is reached. It may have moved since the layout was made.
    pub(crate) fn addresses_of(&self, member: &Member) -> Addresses {
        match member.node == self.node {
            true => self.settings.advertise.clone(),
            false => self.book.addresses(member.number).unwrap_or_else(|| member.addresses.clone()),
        }
    }

    /// Has the control thread store the addresses of the others, if they have changed.
    pub(crate) fn store_addresses(&self) {
        if let Some(known) = self.book.unsaved()
            && !self.control.send(Control::Addresses(known))
        {
            self.book.not_saved();
        }
    }

    /// The cluster port of a member of the cluster for which this new server waits. `None` once it is a member.
    pub(crate) fn joins(&self) -> Option<String> {
        if self.record().is_none() { self.joining.target() } else { None }
    }

    /// The cluster ports of new servers that wait, by their node ids.
    pub(crate) fn new_nodes(&self) -> BTreeMap<String, String> {
        self.joining.new_nodes(self.record().as_deref())
    }

    /// The cluster ports of new servers that wait, in order.
    pub(crate) fn new_servers(&self) -> Vec<String> {
        Vec::from_iter(self.new_nodes().into_values().collect::<BTreeSet<_>>())
    }

    /// How this new server becomes a member. `None` if it has announced itself to no member.
    pub(crate) fn joining_advice(&self) -> Option<String> {
        let member = self.joins()?;
        let own = &self.settings.advertise.cluster;
        Some(format!(
            "this server waits to be added to a cluster: run `clockwise cluster plan --add {own} --server {member}`"
        ))
    }
}
