//! Shard 0 runs the server's gossip: it passes messages and the time to gossip, sends the verdicts to all shards, and
//! publishes the state of the members.

use super::ShardState;
use crate::shared::{MembershipView, ShardMessage, health::Peer};
use clockwise_core::{
    gossip::{Gossip, GossipConfig, GossipOut, Membership, ProtocolLevel, Verdict},
    ids::MemberNumber,
    layout_log::LayoutRecord,
    slot::Slot,
};

impl ShardState {
    /// Starts gossip with the first record, and passes newer ones on to it when all shards work under them: gossip tells
    /// the other servers the epoch.
    pub(super) fn follow_gossip(&mut self, record: &LayoutRecord) {
        let me = record.by_node(self.shared.node).map(|member| member.number);
        let Some(me) = me.filter(|_| self.id == 0) else { return };
        let (membership, now_ms) = (Membership::of(record), self.reading.now.mono_ms);
        if let Some(gossip) = &mut self.gossip {
            gossip.on_layout(&membership, now_ms);
            // Some commands are refused while a member is not able to do them. Members that have left must not count.
            return self.publish_membership();
        }
        let mut seed = [0; 8];
        // Without random bytes, gossip only chooses its partners less evenly.
        let _ = getrandom::fill(&mut seed);
        let settings = &self.shared.settings;
        let config = GossipConfig {
            me,
            starts: self.shared.start_state().starts,
            interval_ms: settings.gossip_interval_ms,
            down_after_ms: settings.down_after_ms,
            addresses: settings.advertise.clone(),
            seed: u64::from_le_bytes(seed),
        };
        self.gossip = Some(Gossip::new(config, &membership, now_ms));
    }

    /// Passes the messages that have arrived to gossip. `tick`: passes the time as well.
    pub(super) fn host_gossip(&mut self, tick: bool) {
        if tick {
            self.report_health();
        }
        let (Some(core), Some(gossip)) = (&mut self.core, &mut self.gossip) else {
            // Other shards take no part in gossip.
            return self.outbox.gossip.clear();
        };
        let said = core.host_gossip(gossip, tick, self.reading.now, &mut self.store, &mut self.outbox);
        self.report(said);
    }

    /// Reports the incomplete slots of this shard. Shard 0 also exchanges the conditions of all servers with gossip.
    fn report_health(&mut self) {
        let Some(core) = &self.core else { return };
        let (board, record, now_ms) = (&self.shared.health, core.record(), self.reading.now.mono_ms);
        let Some(me) = record.by_node(self.shared.node).map(|member| member.number) else { return };
        if let Some(slots) = core.incomplete_slots() {
            // No request needs the slots that a change is still copying to this server.
            let owns = |slot: &Slot| {
                record.layout().owners(*slot).contains(&me)
                    || record.joint_owners(*slot).is_some_and(|next| next.contains(&me))
            };
            board.note_incomplete(self.id, slots, owns, now_ms);
        }
        let Some(gossip) = &mut self.gossip else { return };
        gossip.set_condition(board.gossiped(&self.shared, now_ms));
        let others = gossip.reports().map(|(member, _)| member).filter(|member| *member != me);
        let peers = others.map(|member| {
            let contents = gossip.contents(member);
            Peer {
                member,
                answers: core.is_live(member),
                process: gossip.written_by(member),
                epoch: contents.map(|contents| contents.epoch).unwrap_or_default(),
                condition: contents.and_then(|contents| contents.condition()),
            }
        });
        board.note_peers(peers, record.epoch(), now_ms);
    }

    fn report(&mut self, said: GossipOut) {
        let GossipOut { verdicts, conflicts, outlived, changed, .. } = said;
        for member in changed {
            let contents = self.gossip.as_ref().and_then(|gossip| gossip.contents(member));
            if let Some(contents) = contents {
                self.shared.note_ready(member, contents.ready());
                self.shared.book.hear(member, &contents.addresses);
                self.shared.keep_addresses();
            }
        }
        for &(member, verdict) in &verdicts {
            self.log_verdict(member, verdict);
            self.shared.tell_all(|| ShardMessage::Verdict(member, verdict));
        }
        if !verdicts.is_empty() {
            self.publish_membership();
        }
        for member in conflicts {
            tracing::error!(%member, "this member has another layout of the same epoch: stop it and find out why");
        }
        if outlived {
            tracing::error!(
                "others know a later process of this server than this one: its data folder was copied or set back"
            );
        }
    }

    fn log_verdict(&self, member: MemberNumber, verdict: Verdict) {
        let now_ms = self.reading.now.mono_ms;
        let view = self.gossip.as_ref().and_then(|gossip| gossip.view(member, now_ms));
        match (verdict, view) {
            (Verdict::Down, Some(view)) => {
                let said_by: Vec<String> = view.said_by.iter().map(ToString::to_string).collect();
                tracing::warn!(
                    %member,
                    heartbeat_age_ms = view.age_ms,
                    window_ms = view.window_ms,
                    said_by = said_by.join(","),
                    "a member is down: its heartbeat stands still and it does not answer"
                );
            }
            (Verdict::Down, None) => tracing::warn!(%member, "a member is down"),
            (Verdict::Up, _) => tracing::info!(%member, "a member is up again"),
        }
    }

    /// Adopts a verdict of gossip.
    pub(super) fn on_verdict(&mut self, member: MemberNumber, verdict: Verdict) {
        if let Some(core) = &mut self.core {
            core.on_verdict(member, verdict);
        }
    }

    /// Updates the load that this server reports, and publishes the state of the members.
    pub(super) fn publish_membership(&mut self) {
        self.shared.keep_addresses();
        let Some(gossip) = &mut self.gossip else { return };
        let load = self.shared.metrics.load();
        gossip.set_load([load.kept_bytes, load.disk_free_bytes, load.live_keys]);
        gossip.set_hints(load.hints);
        self.own_load.measure(&load, self.reading.now.mono_ms);
        gossip.set_report(self.shared.scaling.report(self.own_load.load()));
        self.shared.set_membership(MembershipView::of(gossip, self.reading.now.mono_ms));
    }

    /// After a start, tells `core` as soon as gossip knows that no member is older. Until then `core` keeps to the rules of older
    /// versions, and a second is enough for a busy key to forget a retry token by them.
    pub(super) fn learn_versions(&mut self) {
        let Some(core) = self.core.as_mut().filter(|_| !self.knows_versions) else { return };
        if let Some(gossip) = &self.gossip {
            self.shared.set_membership(MembershipView::of(gossip, self.reading.now.mono_ms));
        }
        let protocol = self.shared.membership().protocol();
        core.set_protocol(protocol);
        self.knows_versions = protocol.at_least >= ProtocolLevel::V3 || protocol.at_most < ProtocolLevel::V3;
        if self.knows_versions && self.gossip.is_some() {
            self.shared.tell_all(|| ShardMessage::VersionsKnown);
        }
    }
}
