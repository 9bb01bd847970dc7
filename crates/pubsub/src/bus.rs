//! One server's part in the messages of one keyspace.

use crate::{
    batch::Term,
    election::Election,
    frame::{Codec, Header, Item},
    interest::Name,
    limits::{BACKLOG_BYTES, BACKLOG_MS, INTEREST_BYTES, MATCH_STEPS, STALL_MS},
    peers::Peers,
    publisher::Publisher,
    sequencer::{Sequenced, Sequencer},
    session::SessionId,
    subscriber::Subscriber,
    view::{Bug, Effect, View},
};
use alloc::vec::Vec;
use bytes::Bytes;
use clockwise_commands::Topic;
use clockwise_core::{
    base::{ids::MemberNumber, varint::Reader},
    changes::events::{EventFlags, INVALIDATIONS, Observers},
    records::key::Namespace,
};

/// Inputs only change the state. [`Bus::poll`] must follow them, and must be called a few times a second even while the bus is idle.
#[derive(Debug)]
pub struct Bus<T> {
    peers: Peers,
    publisher: Publisher<T>,
    subscriber: Subscriber<T>,
    election: Election,
    sequencer: Sequencer,
    /// The time of the last view.
    viewed_ms: u64,
    /// The peers have been told that this server is stopping, and it has not been a candidate since.
    has_left: bool,
    /// This server must not be the sequencer: if it then stopped, nobody would know of its messages.
    abstains: bool,
    bug: Option<Bug>,
    out: Vec<Effect<T>>,
}

impl<T> Bus<T> {
    /// `random` must differ from that of every other bus of the namespace, earlier ones too.
    pub fn new(me: MemberNumber, random: u64, bug: Option<Bug>) -> Bus<T> {
        Bus {
            peers: Peers::new(me, random | 1),
            publisher: Publisher::new(random | 1),
            subscriber: Subscriber::new(bug),
            election: Election::new(bug),
            sequencer: Sequencer::default(),
            viewed_ms: 0,
            has_left: false,
            abstains: false,
            bug,
            out: Vec::new(),
        }
    }

    /// Publishes encoded messages. The caller bounds what has no [`Effect::Published`] yet.
    pub fn publish(&mut self, payload: Bytes, waiter: T) {
        self.publisher.push(payload, waiter);
    }

    /// Tells all subscribers that messages were lost. Consecutive gaps are merged, so the caller need not bound them.
    pub fn publish_gap(&mut self) {
        self.publisher.push_gap();
    }

    /// Changes the number of this server's subscriptions for a name.
    pub fn change_interest(&mut self, topic: Topic, name: &Bytes, by: i32) {
        self.subscriber.change(&Name::of(topic, name), by, &mut self.peers);
    }

    /// Asks for an [`Effect::Synced`] for the changes so far. `subscribes`: the waiter has added subscriptions.
    pub fn sync(&mut self, waiter: T, subscribes: bool) {
        self.subscriber.sync(waiter, subscribes);
    }

    /// The subscriptions that a message would meet. Only owners and the sequencer know those of other servers.
    pub fn subscribers(&self, is_sharded: bool, channel: &[u8]) -> u32 {
        let others = self.peers.all.values().map(|it| (&it.interest, it.is_reachable()));
        let (mut count, mut is_sent) = (0_u32, false);
        for (interest, is_counted) in others.chain([(&self.subscriber.interest, true)]) {
            if let Some(found) = interest.matches(is_sharded, channel, &mut 0) {
                (count, is_sent) = (count.saturating_add(if is_counted { found } else { 0 }), true);
            }
        }
        count.max(is_sent.into())
    }

    /// Whether any server, reachable or not, has a subscription: for this shard channel, or with `None` for anything.
    fn is_wanted(&self, channel: Option<&[u8]>) -> bool {
        let mut all = self.peers.all.values().map(|it| &it.interest).chain([&self.subscriber.interest]);
        all.any(|it| channel.map_or(it.bytes() > 0, |channel| it.matches(true, channel, &mut 0).is_some()))
    }

    /// What `core` must publish. `events`: the setting of the namespace.
    pub fn observers(&self, namespace: Namespace, events: EventFlags) -> Observers {
        // A notification that was never made leaves no gap, so unknown subscriptions count too.
        let knows_all = self.peers.all.values().all(|it| it.has_synced && it.is_reachable());
        let events = if !knows_all || self.is_wanted(None) { events } else { EventFlags::default() };
        Observers { namespace, events, tracks: self.is_wanted(Some(INVALIDATIONS)) }
    }

    /// Whether a peer has this server's grant, so that its crash would be a gap.
    pub fn has_granted(&self, peer: MemberNumber) -> bool {
        self.election.rivals().any(|it| it == peer)
    }

    /// Whether this server has subscriptions.
    pub fn has_subscribers(&self) -> bool {
        self.subscriber.interest.bytes() > 0
    }

    /// Whether nothing waits, except for unreachable peers.
    pub fn is_idle(&self) -> bool {
        self.publisher.is_idle()
            && self.subscriber.is_idle()
            && self.sequencer.is_idle()
            && !self.election.is_candidate()
            && self.peers.all.values().all(|it| it.session.is_idle() || !it.is_reachable())
    }

    /// Whether a stopping server can end without a gap, or would wait in vain.
    pub fn is_drained(&self) -> bool {
        self.has_left && self.is_idle() || self.abstains && !self.sequencer.is_idle()
    }

    /// What is kept for each unreachable peer, in bytes.
    pub fn backlogs(&self) -> impl Iterator<Item = (usize, MemberNumber)> {
        self.peers
            .all
            .iter()
            .filter(|(_, it)| !it.is_reachable())
            .map(|(member, it)| (it.session.backlog_bytes(), *member))
    }

    /// Drops what is kept for a peer. Its subscribers get a gap.
    pub fn drop_backlog(&mut self, peer: MemberNumber) {
        if let Some(id) = self.peers.all.get(&peer).map(|it| it.session.id) {
            self.reset(peer, id.next(), false);
        }
    }

    /// A link has come up. The peer may be a new process, which lacks this server's subscriptions.
    pub fn on_link_up(&mut self, peer: MemberNumber) {
        self.peers.all.entry(peer).and_modify(|it| it.session.greet());
    }

    /// Takes a frame of a peer. A malformed one counts as lost.
    pub fn receive(&mut self, from: MemberNumber, frame: Bytes, view: &View) {
        self.follow(view);
        let mut input = Reader::new(frame);
        let (Some(header), Some(peer)) = (Header::take(&mut input), self.peers.all.get(&from)) else {
            return;
        };
        if let Some(id) = peer.session.id.replaced_by(&header) {
            if id.peer != peer.session.id.peer && peer.may_hold_messages() {
                self.on_lost_peer(view);
            }
            self.reset(from, id, true);
        }
        let session = &mut self.peers.all.entry(from).or_default().session;
        for item in
            session.receive(self.peers.process, &header, input, !view.is_backlogged, self.peers.now_ms)
        {
            self.on_item(from, item, view.now_ms);
        }
    }

    /// A process has ended without leaving, or may have. It may have answered publishers while it was cut off.
    fn on_lost_peer(&mut self, view: &View) {
        if !view.closes_when_cut_off && self.bug != Some(Bug::SilentLoss) {
            self.out.push(Effect::Gap);
        }
    }

    fn on_item(&mut self, from: MemberNumber, item: Item, now_ms: u64) {
        let peer = self.peers.all.entry(from).or_default();
        match item {
            Item::Interest(name, count) => peer.interest.set(&name, count, INTEREST_BYTES),
            Item::Sync(number) => {
                // A greeting has the number 0.
                peer.has_synced |= number > 0;
                let idle_ms = self.sequencer.active_ms.map_or(u64::MAX, |at_ms| now_ms - at_ms);
                peer.session.push(Item::Synced { number, idle_ms });
            }
            Item::Synced { number, idle_ms } => {
                let has_gap = self.subscriber.on_synced(from, number, idle_ms, now_ms);
                if has_gap {
                    self.out.push(Effect::Gap);
                }
            }
            // `Leave` is on its way, and makes the publisher choose another server.
            Item::Forward(..) if peer.is_told_of_leave => {}
            Item::Forward(id, payload) => self.sequencer.push(from, id, payload),
            Item::Sequenced { number, counts } => self.on_sequenced(number, counts),
            Item::Deliver(process, batch) if [0, self.peers.process].contains(&process) => {
                self.subscriber.deliver(batch, &mut self.out)
            }
            Item::Deliver(..) => {}
            Item::Request(term) => {
                self.subscriber.add_watcher(from, &mut self.peers);
                self.election.on_request(term);
            }
            Item::Relay(to, process, batch) => {
                self.peers.all.entry(to).and_modify(|it| it.deliver(process, batch))
            }
            Item::Grant(grant) => {
                grant.sequenced.iter().for_each(|id| _ = self.sequencer.sequenced.raise(*id));
                self.election.on_grant(from, *grant);
            }
            Item::Begin(term) => self.on_begin(term, false),
            Item::Suspects(owners) => peer.suspects = owners,
            Item::Leave => {
                peer.is_leaving = true;
                if self.subscriber.has_skipped(from) && self.has_granted(from) {
                    self.out.push(Effect::Gap);
                }
                self.election.on_leave(from, &self.peers);
            }
        }
    }

    fn on_sequenced(&mut self, number: u64, counts: Vec<u32>) {
        self.out.extend(self.publisher.on_sequenced(number).map(|waiter| Effect::Published(waiter, counts)));
    }

    fn on_begin(&mut self, term: Term, has_gap: bool) {
        if self.election.on_begin(term).iter().any(|ended| self.subscriber.has_skipped(ended.member))
            || has_gap
        {
            self.out.push(Effect::Gap);
        }
    }

    fn reset(&mut self, peer: MemberNumber, id: SessionId, may_keep: bool) {
        self.peers.reset(peer, id, may_keep);
        self.publisher.on_reset(peer);
        self.subscriber.on_reset(peer);
        self.election.on_reset(peer);
        self.sequencer.on_reset(peer);
        self.has_left = false;
    }

    fn follow(&mut self, view: &View) {
        self.peers.now_ms += view.now_ms.saturating_sub(self.viewed_ms).min(STALL_MS);
        self.viewed_ms = view.now_ms;
        let known = self.peers.all.len();
        self.peers.follow(view);
        if self.peers.all.len() > known {
            self.election.resign();
        }
        if self.peers.all.len() > view.peers.len() {
            let is_member = |member: &MemberNumber| view.peers.iter().any(|(it, _)| it == member);
            for removed in Vec::from_iter(self.peers.all.keys().copied().filter(|it| !is_member(it))) {
                if self.peers.all.get(&removed).is_some_and(|it| it.may_hold_messages() && !it.is_reachable())
                {
                    self.on_lost_peer(view);
                }
                self.drop_backlog(removed);
                self.peers.all.remove(&removed);
            }
        }
    }

    /// Does what is due, and returns the effects since the last call.
    pub fn poll(&mut self, view: &View) -> Vec<Effect<T>> {
        self.follow(view);
        // A new session begins with all subscriptions.
        let most_bytes = BACKLOG_BYTES + 4 * self.subscriber.interest.bytes();
        let overdue = self.peers.all.iter().filter(|(_, it)| {
            it.session.backlog_bytes() > most_bytes || it.session.waited_ms(self.peers.now_ms) > BACKLOG_MS
        });
        Vec::from_iter(overdue.map(|(member, _)| *member))
            .into_iter()
            .for_each(|peer| self.drop_backlog(peer));
        self.abstains = view.closes_when_cut_off && self.peers.is_cut_off(view);
        if self.abstains {
            self.election.resign();
        }
        let target = self.peers.sequencer(view);
        self.sequence(target, view);
        self.election.grant(&self.sequencer.sequenced.0, &mut self.peers);
        let has_subscribers = self.is_wanted(None);
        let is_chosen = target == self.peers.me
            && !view.is_stopping
            && (has_subscribers || self.election.rivals().next().is_some());
        if (!self.sequencer.is_idle() || is_chosen && self.election.may_take_over_idly(&self.peers))
            && !self.abstains
            && !view.is_sharded
            && self.election.stand(&mut self.peers)
        {
            self.has_left = false;
            self.sequence(target, view);
        }
        if view.is_stopping && self.sequencer.is_idle() && !core::mem::replace(&mut self.has_left, true) {
            self.election.resign();
            // This server does not wait for unreachable peers, and may be gone before a candidate asks for their batches.
            if !view.is_sharded && self.peers.all.values().any(|it| !it.is_reachable()) {
                self.peers.relay_to(target);
            }
            self.peers.broadcast(&Item::Leave);
            self.peers.all.values_mut().for_each(|it| it.is_told_of_leave = true);
        }
        if self.election.becomes_cut_off(&self.peers) {
            self.out.push(Effect::Gap);
        }
        if self.peers.write_off_lost() {
            self.on_lost_peer(view);
        }
        let lacks_sequencer =
            self.election.rivals().any(|it| self.peers.all.get(&it).is_some_and(|peer| !peer.is_reachable()));
        if !view.is_sharded && self.subscriber.becomes_stale(view, &self.peers, lacks_sequencer) {
            self.out.push(Effect::Stale);
        }
        self.peers.report_suspects(view);
        self.subscriber.poll(view, &mut self.peers, &mut self.out);
        for (member, peer) in &mut self.peers.all {
            while let Some(frame) =
                peer.session.next_frame(self.peers.process, peer.is_live, self.peers.now_ms)
            {
                self.out.push(Effect::Send(*member, frame));
            }
        }
        core::mem::take(&mut self.out)
    }

    /// Forwards this server's batches, and as the sequencer puts the waiting ones in order.
    fn sequence(&mut self, target: MemberNumber, view: &View) {
        if let Some((term, has_gap)) = self.election.conclude(view, &mut self.peers) {
            self.on_begin(term, has_gap);
        }
        let mut steps = 0;
        loop {
            while let Some((id, payload)) = self.publisher.next_for(target) {
                match target == self.peers.me {
                    true => self.sequencer.push(target, id, payload),
                    false => self.peers.send(target, Item::Forward(id, payload)),
                }
            }
            if view.is_backlogged || steps > MATCH_STEPS || !self.sequencer.is_ready(&self.peers) {
                return;
            }
            let term = match view.is_sharded {
                true => self.peers.pass_over_unknown().then_some(Term::ZERO),
                false => self.election.use_term(&mut self.peers),
            };
            let Some(term) = term else { return };
            let Some(Sequenced { publisher, number, counts, own }) =
                self.sequencer.next(term, &self.subscriber.interest, &mut self.peers, &mut steps)
            else {
                return;
            };
            self.sequencer.active_ms = Some(view.now_ms);
            own.into_iter().for_each(|batch| self.subscriber.deliver(batch, &mut self.out));
            match publisher == self.peers.me {
                true => self.on_sequenced(number, counts),
                false => self.peers.send(publisher, Item::Sequenced { number, counts }),
            }
        }
    }
}
