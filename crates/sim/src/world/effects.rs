//! Carries out the effects of servers: syncs logs, runs jobs, sends and receives frames.

use super::{duties::Duties, feeds::FeedConsumers, narrow};
use crate::{
    event::Event,
    network::{Frame, Sent},
    random::span,
    server::{ProcessState, ShardInput},
    world::{LoggedVerdict, World, namespaces::forbidden_hint},
};
use bytes::Bytes;
use clockwise_core::{
    base::ids::MemberNumber,
    limits::{LARGE_MESSAGE_BYTES, RESERVATION_MS},
    protocol::message::{Body, Message},
    protocol::outbox::{Action, Outbox},
};

impl World {
    /// Gives the same input to all shards of a server.
    pub fn drive_all(&mut self, server: usize, input: impl Fn() -> ShardInput) {
        for shard in 0..self.servers[server].shards() {
            self.servers[server].drive(shard, input(), self.queue.now_us());
        }
        self.settle(server);
    }

    /// Gives an input to one shard.
    pub fn drive(&mut self, server: usize, shard: usize, input: ShardInput) {
        if let ShardInput::Request(ticket, request) = &input {
            FeedConsumers::note_request(self, *ticket, request);
        }
        self.servers[server].drive(shard, input, self.queue.now_us());
        self.settle(server);
    }

    /// Carries out the effects of a server's shards until there are none.
    pub fn settle(&mut self, server: usize) {
        self.note_verdicts(server);
        while let Some((shard, out)) = self.servers[server].take_effects() {
            self.carry_out(server, shard, out);
        }
        self.start_sync(server);
        self.start_jobs(server);
    }

    fn carry_out(&mut self, server: usize, shard: usize, out: Outbox) {
        let at_us = self.queue.now_us();
        let me = self.servers[server].number;
        for send in out.sends {
            let message = &send.message;
            if let Body::Forward { request, .. } = &message.body {
                self.note_forwarded(server, request);
            }
            self.broken = self.broken.take().or_else(|| forbidden_hint(&message.body));
            let frame = Frame {
                // A message that is too large for a frame never arrives.
                bytes: crate::frame::pack(message, self.cluster_tag).unwrap_or_default(),
                lane: message.slot.map_or(0, |slot| slot.cell()),
                is_answer: message.is_answer(),
                // A second copy of a refusal would make the sender resend a write that was accepted meanwhile.
                once: matches!(
                    message.body,
                    Body::Forward { .. } | Body::StaleEpoch { .. } | Body::NeedLayout { .. }
                ),
            };
            for to in send.to {
                let unsent = match self.transmit(server, to, &send.message, &frame) {
                    Sent::Arrives { .. } => continue,
                    Sent::Failed => ShardInput::SendFailed(to, send.message.clone()),
                    Sent::Full => {
                        self.overload.note_full(at_us);
                        ShardInput::LinkFull(to, send.message.clone())
                    }
                };
                self.servers[server].drive(shard, unsent, at_us);
            }
        }
        self.reach.note_events(server, &out.events);
        for (ticket, outcome) in out.replies {
            self.reply(server, ticket, outcome);
        }
        for action in out.actions {
            if self.buses.as_mut().is_some_and(|it| it.take(server, &action)) {
                continue;
            }
            let process_number = self.servers[server].process_number;
            let late = 500 + self.link_rng.u64(0..5_000) * self.servers[server].disk_slowness;
            self.queue.after(late, Event::Acted { server, process_number, action: Box::new(action) });
        }
        for event in out.events {
            self.count(event);
            self.trace.line(at_us, || format!("{me} {event:?}"));
        }
    }

    fn transmit(&mut self, server: usize, to: MemberNumber, message: &Message, frame: &Frame) -> Sent {
        let now_us = self.queue.now_us();
        let me = self.servers[server].number;
        let Some(peer) = self.servers.iter().position(|peer| peer.number == to && to != me) else {
            return Sent::Failed;
        };
        self.stats.frames += 1;
        self.stats.batches += u64::from(crate::frame::batched(message).is_some());
        self.stats.large_frames += u64::from(frame.bytes.len() >= LARGE_MESSAGE_BYTES.get());
        let sent = narrow::send(self, (server, peer), frame);
        self.trace.line(now_us, || format!("{me} -> {to} {sent:?} {:?}", message.body));
        sent
    }

    pub fn frame_arrives(&mut self, from: usize, to: usize, session: u64, bytes: Bytes) {
        self.trace.number((from as u64) << 32 | to as u64);
        self.trace.bytes(&bytes);
        if !self.network.arrived(from, to, session) || self.servers[to].state == ProcessState::Down {
            return;
        }
        let Some(message) = crate::frame::unpack(&bytes, self.cluster_tag) else {
            self.broken = Some("a frame does not come out as it went in".to_owned());
            return;
        };
        let shard = self.servers[to].shard_of(message.slot);
        let from = self.servers[from].number;
        self.reach.note_message((to, from, shard), &message.body, self.queue.now_us());
        self.drive(to, shard, ShardInput::Message(from, message));
    }

    fn start_sync(&mut self, server: usize) {
        let mut units = self.servers[server].process.iter().flat_map(|process| &process.units);
        if self.syncs_on_demand && !units.any(|unit| unit.shard.awaits_log()) {
            return;
        }
        let due = self.servers[server].sync_due();
        if self.must(server, due) != Some(true) {
            return;
        }
        let (low, high) = self.plan.sync_us;
        let late = span(&mut self.link_rng, low, high) * self.servers[server].disk_slowness;
        let process_number = self.servers[server].process_number;
        self.queue.after(late, Event::Synced { server, process_number });
    }

    fn start_jobs(&mut self, server: usize) {
        for job in self.servers[server].take_jobs() {
            let late = span(&mut self.link_rng, 50, 5_000) * self.servers[server].disk_slowness;
            let process_number = self.servers[server].process_number;
            self.queue.after(late, Event::Job { server, process_number, job });
        }
    }

    pub fn job_done(&mut self, server: usize, job: u64) {
        let (shard, loaded) = self.servers[server].run_job(job);
        for loaded in loaded {
            self.servers[server].drive(shard, ShardInput::Loaded(loaded), self.queue.now_us());
        }
        self.settle(server);
    }

    /// Unwraps a result of a server's disk. The simulation injects no errors here, so an error ends the run.
    pub fn must<T>(&mut self, server: usize, result: Result<T, String>) -> Option<T> {
        result.map_err(|why| self.broken = Some(format!("s{}: {why}", server + 1))).ok()
    }

    pub fn acted(&mut self, server: usize, action: Action) {
        match action {
            Action::LayoutLog(from, message) => self.layout_message(server, from, message),
            Action::PeerHasNewer(from) => self.peer_has_newer(server, from),
            Action::DelayBatch | Action::Policy(..) | Action::PubSub(..) | Action::Publish(..) => {}
            Action::Run(duty) => Duties::begin(self, server, duty),
            Action::LongSteps(slot) => {
                let lasts_us = self.servers[server].clock.true_span_us(RESERVATION_MS * 1_000);
                self.large_change_until_us = self.large_change_until_us.max(self.queue.now_us() + lasts_us);
                self.apps.iter_mut().for_each(|apps| apps.see_large_change(self.queue.now_us()));
                let now = self.servers[server].clock.now(self.queue.now_us());
                let units = self.servers[server].process.iter_mut().flat_map(|process| &mut process.units);
                units.for_each(|unit| unit.shard.on_long_steps(slot, now));
            }
            Action::Wake(key) => self.wakes.push((server, key)),
            Action::Ready(epoch) => self.shard_ready(server, epoch),
            Action::TakeIncarnation(incarnation, _) => {
                let taken = self.servers[server].take_incarnation(incarnation);
                if let Some(incarnation) = self.must(server, taken) {
                    self.drive_all(server, || ShardInput::Incarnation(incarnation));
                }
            }
            Action::ReserveHlc(wanted) => {
                let reserved = self.servers[server].reserve(wanted);
                if let Some(reserved) = self.must(server, reserved) {
                    self.drive_all(server, || ShardInput::Reserved(reserved));
                }
            }
        }
    }

    /// Notes the verdicts that a server came to.
    pub fn note_verdicts(&mut self, by: usize) {
        let Some(process) = &mut self.servers[by].process else { return };
        let at_us = self.queue.now_us();
        for (of, verdict) in std::mem::take(&mut process.verdicts) {
            self.reach.forget(by, of);
            self.verdicts.push(LoggedVerdict { at_us, by, of, verdict });
        }
    }
}
