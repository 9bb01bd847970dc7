//! Shard 0 runs the server's gossip: it passes messages and the time to gossip, sends the verdicts to all shards, and
//! publishes the state of the members.

use crate::{
    driver::Driver,
    state::Shared,
    state::cluster::{MapUpdater, MembershipView, UnfitMembers},
    state::queues::ShardMessage,
    telemetry::{OwnLoad, condition::Condition, health::Peer},
};
use clockwise_core::{
    base::ids::{Epoch, MemberNumber},
    membership::gossip::{Gossip, GossipConfig, GossipOut, Membership, Verdict},
    membership::layout_log::LayoutRecord,
    protocol::message::Fitness,
    protocol::message::MemberLoad,
    records::slot::Slot,
};
use std::sync::Arc;

/// A shard's part in membership. Only shard 0 runs gossip, measures the load and computes routing maps.
pub(super) struct GossipHost {
    gossip: Option<Gossip>,
    /// How much of the machine the server uses.
    own_load: OwnLoad,
    /// Decides when there is a new routing map.
    map: MapUpdater,
    unfit: UnfitMembers,
    /// The verdict on this server that the log has last reported.
    logged_fitness: Fitness,
}

impl GossipHost {
    pub(super) fn new(shared: &Shared) -> GossipHost {
        let own_load = OwnLoad::new(shared.shards, shared.settings.memory_bytes);
        GossipHost {
            gossip: None,
            own_load,
            map: MapUpdater::default(),
            unfit: UnfitMembers::default(),
            logged_fitness: Fitness::Fit,
        }
    }

    pub(super) fn is_running(&self) -> bool {
        self.gossip.is_some()
    }

    /// Whether no routing map is being computed.
    pub(super) fn rests(&self) -> bool {
        !self.map.is_computing()
    }

    /// All shards have done their part for the layout change of this epoch.
    pub(super) fn set_ready(&mut self, epoch: Epoch) {
        if let Some(gossip) = &mut self.gossip {
            gossip.set_ready(epoch);
        }
    }

    /// Passes the messages that have arrived to gossip. `tick`: passes the time as well.
    pub(super) fn run(&mut self, driver: &mut Driver, tick: bool) {
        if tick {
            self.report_health(driver);
        }
        if let Some(output) = driver.run_gossip(self.gossip.as_mut(), tick) {
            self.report(driver, output);
        }
    }

    /// Publishes a new routing map if the live or the fit members have changed.
    pub(super) fn update_routing_map(&mut self, driver: &Driver) {
        let (0, Some(core)) = (driver.id, driver.core()) else { return };
        let (shared, layout, now_ms) = (&driver.shared, core.layout(), driver.reading.now.mono_ms);
        // These members are avoided as masters: clients should have moved away before a member leaves.
        let is_barred = |it| core.is_clock_wrong(it) || core.record().leaves(it);
        let verdict = |it| {
            (core.is_live(it) && !is_barred(it)).then(|| core.fitness_of(it).unwrap_or_default().fitness)
        };
        let members = &layout.spec().members;
        let dc = layout.by_node(shared.node).map_or(&shared.settings.dc, |member| &member.dc);
        let unfit = self.unfit.left_out(
            members.iter().filter(|it| it.dc == *dc).map(|it| (it.number, verdict(it.number))),
            |it| shared.topology().is_some_and(|topology| !topology.is_live(it)),
            layout.least_owners_in(dc),
            now_ms,
        );
        let is_avoided = |it| is_barred(it) || unfit.contains(&it);
        if let Some(topology) = self.map.poll(layout, dc, &|peer| core.is_live(peer), &is_avoided, now_ms) {
            shared.set_topology(Arc::new(topology));
        }
    }

    /// Starts gossip with the first layout record. Passes a newer record to gossip only when all shards work under it,
    /// because gossip reports the epoch to the other servers.
    pub(super) fn follow_layout(&mut self, driver: &Driver, record: &LayoutRecord) {
        if driver.id != 0 {
            return;
        }
        let Some(me) = record.by_node(driver.shared.node).map(|member| member.number) else { return };
        let (membership, now_ms) = (Membership::of(record), driver.reading.now.mono_ms);
        if let Some(gossip) = &mut self.gossip {
            gossip.on_layout(&membership, now_ms);
            // Members that have left must not count.
            return self.publish_membership(driver);
        }
        // Without random bytes, gossip only chooses its partners less evenly.
        let seed = getrandom::u64().unwrap_or(0);
        let settings = &driver.shared.settings;
        let config = GossipConfig {
            me,
            starts: driver.shared.identity.start_state().starts,
            interval_ms: settings.gossip_interval_ms,
            down_after_ms: settings.down_after_ms,
            addresses: settings.advertise.clone(),
            seed,
        };
        self.gossip = Some(Gossip::new(config, &membership, now_ms));
        self.publish_membership(driver);
    }

    /// Reports the incomplete slots of this shard. Shard 0 also exchanges the conditions of all servers with gossip.
    fn report_health(&mut self, driver: &Driver) {
        let Some(core) = driver.core() else { return };
        let (board, record, now_ms) = (&driver.shared.health, core.record(), driver.reading.now.mono_ms);
        let Some(me) = record.by_node(driver.shared.node).map(|member| member.number) else { return };
        if let Some(slots) = core.incomplete_slots() {
            // No request needs the slots that a layout change is still copying to this server.
            let owns = |slot: &Slot| {
                record.layout().owners(*slot).contains(&me)
                    || record.joint_owners(*slot).is_some_and(|next| next.contains(&me))
            };
            board.note_incomplete(driver.id, slots, owns, now_ms);
        }
        let Some(gossip) = &mut self.gossip else { return };
        let fitness = core.fitness_of(me).unwrap_or_default().fitness;
        if std::mem::replace(&mut self.logged_fitness, fitness) != fitness {
            match fitness {
                Fitness::Fit => tracing::info!("this server is fit again"),
                Fitness::Behind => tracing::info!("this server is behind, and catches up"),
                _ => tracing::warn!(
                    verdict = fitness.name(),
                    "this server is unfit, and leaves its work to others"
                ),
            }
        }
        gossip.set_condition(driver.shared.condition(now_ms).map_or(Condition::UNKNOWN, Condition::encode));
        let others = gossip.reports().map(|(member, _)| member).filter(|member| *member != me);
        let dc = |member| record.member(member).map(|it| &it.dc);
        let peers = others.map(|member| {
            let contents = gossip.contents(member);
            let report = core.fitness_of(member).unwrap_or_default();
            Peer {
                member,
                answers: core.is_live(member),
                is_near: dc(member) == dc(me),
                process: gossip.written_by(member),
                epoch: contents.map(|contents| contents.epoch).unwrap_or_default(),
                condition: contents.and_then(|contents| Condition::decode(contents.load.condition?)),
                fitness: report.fitness,
                has_backlog: report.backlog_slots > 0,
            }
        });
        board.note_peers(peers, record.epoch(), now_ms);
        let holds = driver.shared.eviction.holds_for_peer(board.has_slow_evictor(), now_ms);
        driver.shared.crowding.set_peer_short_of_space(holds);
    }

    fn report(&mut self, driver: &Driver, output: GossipOut) {
        let GossipOut { verdicts, conflicts, outlived, changed, .. } = output;
        for member in changed {
            let contents = self.gossip.as_ref().and_then(|gossip| gossip.contents(member));
            if let Some(contents) = contents {
                driver.shared.layouts.note_ready(member, contents.load.ready);
                driver.shared.book.hear(member, &contents.addresses);
                driver.shared.store_addresses();
            }
        }
        for &(member, verdict) in &verdicts {
            self.log_verdict(driver, member, verdict);
            driver.shared.history.note_verdict(member, verdict, driver.reading.now.wall_ms);
            driver.shared.mailboxes.broadcast(|| ShardMessage::Verdict(member, verdict));
        }
        if !verdicts.is_empty() {
            self.publish_membership(driver);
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

    fn log_verdict(&self, driver: &Driver, member: MemberNumber, verdict: Verdict) {
        let now_ms = driver.reading.now.mono_ms;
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

    /// Updates the load that this server reports, and publishes the state of the members.
    pub(super) fn publish_membership(&mut self, driver: &Driver) {
        driver.shared.store_addresses();
        let Some(gossip) = &mut self.gossip else { return };
        let load = driver.shared.metrics.load();
        let cool_down_ms = driver.shared.run_time.current().values.autoscale_cool_down_ms;
        self.own_load.follow_change(driver.shared.record().is_some_and(|record| record.next().is_some()));
        self.own_load.measure(&load, cool_down_ms, driver.reading.now.mono_ms);
        gossip.set_load(MemberLoad {
            kept_bytes: load.kept_bytes,
            disk_free_bytes: load.disk_free_bytes,
            live_keys: load.live_keys,
            hints: load.hints,
            report: driver.shared.scaling.report(self.own_load.load()).encode(),
            ..MemberLoad::default()
        });
        driver.shared.membership.set(Arc::new(MembershipView::of(gossip, driver.reading.now.mono_ms)));
    }
}
