//! The API of a server as its clients see it: opens and seals contexts, turns expiries into instants on the server's
//! clock, hides expired versions and delivers the answers.

use super::duties::Duties;
use crate::{
    apps::Applications,
    client::ClientAnswer,
    event::Event,
    history::{list_in, seen_in, writer_of},
    server::{ProcessState, ShardInput},
    world::{FIRST_PROBE_TICKET, World},
};
use bytes::Bytes;
use clockwise_core::{
    placement::layout::Layout,
    protocol::outbox,
    protocol::request::{Basis, Op, Outcome, Request, Ticket},
    records::version::Token,
};
use std::sync::Arc;

/// Longest time that a message takes between a client and a server, in microseconds.
const CLIENT_LATENCY_US: u64 = 400;
/// How long a client waits after it has resent a read-modify-write to the same server, before it gives up that try, in microseconds.
const TRY_ELSEWHERE_US: u64 = 50_000;
/// How many of the last keys of applications are kept for probes.
const BUSY_KEYS: usize = 4;

impl World {
    /// Sends a request to a server.
    pub fn send_request(&mut self, server: usize, operation: u64, request: Request, context: Option<Bytes>) {
        let late = self.work_rng.u64(50..CLIENT_LATENCY_US);
        self.queue.after(late, Event::Request { server, operation, request: Box::new(request), context });
    }

    /// A request arrives at a server.
    pub fn request_arrives(
        &mut self,
        server: usize,
        operation: u64,
        mut request: Request,
        context: Option<Bytes>,
    ) {
        self.trace.number(operation);
        let at_us = self.queue.now_us();
        let slot = request.slot();
        let host = &mut self.servers[server];
        if host.state == ProcessState::Down || host.is_stopping() {
            return self.answer(100, operation, ClientAnswer::Refused);
        }
        let (owner, shard) = (host.owns(slot), host.shard_of(Some(slot)));
        let wall_ms = host.clock.steady_ms(at_us);
        let Some(process) = &mut host.process else { return };
        if !open_context(&mut request, context, process.record.layout()) {
            self.broken = Some("a context that the cluster sealed is refused".to_owned());
            return;
        }
        if let Op::Set { expires_ms: Some(expires_ms), .. } = &mut request.op {
            *expires_ms += wall_ms;
        }
        if process.open.contains_key(&operation) {
            // The server still works on an earlier try of this operation. The client goes to another server after a while.
            return self.answer(TRY_ELSEWHERE_US, operation, ClientAnswer::Broken);
        }
        process.open.insert(operation, (shard, at_us));
        let process_number = host.process_number;
        self.leases.note_request(&request.key);
        self.reach.note_request((server, operation), &request, at_us);
        if let Some(record) = self.history.operations.get_mut(operation as usize) {
            record.server = server;
            record.process_number = process_number;
            record.owner = owner;
        }
        if self.apps.is_some() && request.op.is_decided() && !self.busy_keys.contains(&request.key) {
            self.busy_keys.push_front(request.key.clone());
            self.busy_keys.truncate(BUSY_KEYS);
        }
        let apps = self.apps.as_mut().filter(|_| Applications::has(operation));
        let call = apps.map(|apps| apps.note_handed(operation, (server, process_number)));
        self.trace.line(at_us, || {
            let call = call.map_or(String::new(), |call| format!(" (call {call})"));
            format!("s{} takes {operation}{call}: {request:?}", server + 1)
        });
        self.drive(server, shard, ShardInput::Request(Ticket(operation), request));
    }

    /// Notes that a server forwards a client's write. Another server then creates the write, from what that server
    /// knows of the key.
    pub fn note_forwarded(&mut self, server: usize, request: &Request) {
        let Some(process) = &self.servers[server].process else { return };
        let value = match &request.op {
            Op::Set { value, .. } | Op::Rmw { change: value } | Op::Once { change: value, .. } => {
                writer_of(value)
            }
            Op::Delete { .. } => None,
            Op::Get | Op::Explain | Op::Await { .. } | Op::Sweep { .. } | Op::DeleteListed { .. } => return,
        };
        for &operation in process.open.keys() {
            let Some(record) = self.history.operations.get_mut(operation as usize) else { continue };
            let deletes = || record.writing().is_some_and(|writing| writing.delete);
            let same_key = || self.history.keys.get(record.key).is_some_and(|key| key.name == request.key);
            if value.map_or_else(|| deletes() && same_key(), |value| value == operation) {
                record.owner = false;
            }
        }
    }

    /// A shard answers a request.
    pub fn reply(&mut self, server: usize, ticket: Ticket, outcome: Outcome) {
        let Some(outcome) = Duties::reply(self, server, ticket, outcome) else { return };
        let Some(outcome) = self.feeds.reply(ticket, outcome) else { return };
        if let Err(why) = self.overload.check(ticket, &outcome, &self.servers, self.queue.now_us()) {
            self.broken = Some(format!("s{} answers {}: {why}", server + 1, ticket.0));
        }
        if ticket.0 >= FIRST_PROBE_TICKET {
            self.note(|| format!("s{} answers {}: {outcome:?}", server + 1, ticket.0));
            return self.probed.push((ticket.0, outcome));
        }
        if let Err(why) =
            self.reach.check((server, ticket.0), &outcome, &self.servers[server], self.queue.now_us())
        {
            self.broken = Some(why);
        }
        let at_us = self.queue.now_us();
        let wall_ms = self.servers[server].clock.steady_ms(at_us);
        let Some(process) = &mut self.servers[server].process else { return };
        let Some((shard, since_us)) = process.open.remove(&ticket.0) else {
            self.broken = Some(format!("operation {} is answered twice", ticket.0));
            return;
        };
        process.units[shard].shard.note_latency(at_us / 1_000 - since_us / 1_000);
        let layout = Arc::clone(process.record.layout());
        let key = self.history.operations.get(ticket.0 as usize).map(|operation| operation.key);
        let key =
            key.and_then(|key| self.history.keys.get(key)).map(|key| key.name.clone()).unwrap_or_default();
        let seal = |token: &Token| token.seal(&layout.spec().token_key, &key).ok().map(Bytes::from);
        let answer = match outcome {
            _ if self.apps.is_some() => ClientAnswer::Outcome { outcome: Box::new(outcome), wall_ms },
            Outcome::Read(read) => ClientAnswer::Read {
                seen: seen_in(&read.record, wall_ms),
                context: seal(&read.record.token()),
            },
            Outcome::Written(written) => {
                let token = written.reply.token();
                ClientAnswer::Written {
                    time: written.time,
                    rank: token.mark.map(|(time, _)| time),
                    context: seal(&token),
                }
            }
            Outcome::Changed(changed) => ClientAnswer::Changed(list_in(&changed.reply)),
            Outcome::Explained(explained) => {
                let holdings = explained.holdings.into_iter();
                ClientAnswer::Explained(holdings.map(|holding| (holding.member.0, holding.record)).collect())
            }
            Outcome::Rejected(why) => ClientAnswer::Rejected(why),
            Outcome::Unknown { .. } | Outcome::Counted(_) | Outcome::Listed(_) => ClientAnswer::Unknown,
        };
        self.trace.line(at_us, || format!("s{} answers {}: {answer:?}", server + 1, ticket.0));
        let late = self.work_rng.u64(50..CLIENT_LATENCY_US);
        self.answer(late, ticket.0, answer);
    }

    /// Sends an answer to the client of an operation.
    pub fn answer(&mut self, late_us: u64, operation: u64, answer: ClientAnswer) {
        let client = self.history.operations.get(operation as usize).map_or(usize::MAX, |begun| begun.client);
        self.queue.after(late_us, Event::Answer { client, operation, answer: Box::new(answer) });
    }

    /// Counts what a shard reports.
    pub fn count(&mut self, event: outbox::Event) {
        match event {
            outbox::Event::OfferDeclined => self.stats.declined_offers += 1,
            outbox::Event::ReadRepair => self.stats.read_repairs += 1,
            outbox::Event::TransferMismatch { slot, peer } => {
                self.mismatch.get_or_insert(format!(
                    "the transfer of slot {} with {peer} has failed its audit",
                    slot.number()
                ));
            }
            outbox::Event::Amnesia => self.stats.amnesia += 1,
            _ => {}
        }
    }
}

/// Puts the client's context into a request. False if it is refused.
fn open_context(request: &mut Request, context: Option<Bytes>, layout: &Layout) -> bool {
    let Some(sealed) = context else { return true };
    let Ok(token) = Token::open(sealed, &layout.spec().token_key, &request.key) else { return false };
    if let Op::Set { basis, .. } | Op::Delete { basis } = &mut request.op {
        *basis = match basis {
            Basis::Checked(_) => Basis::Checked(token),
            _ => Basis::Causal(token),
        };
    }
    true
}
