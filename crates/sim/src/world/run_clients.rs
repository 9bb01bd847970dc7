//! Runs the clients: chooses what they do next, handles the answers and writes the history.

use crate::{
    client::{Client, ClientAnswer, Context, Own},
    event::Event,
    history::{Class, End, History, Key, Operation, What, Writing, value_of},
    profile::{Profile, RunPlan},
    random::{chance, weighted},
    workload::{Intent, any_level, intent, level, overlapping, own_key, shared_keys},
    world::{World, retry},
};
use bytes::Bytes;
use clockwise_core::protocol::request::{Basis, Level, Need, Op, Rejected, Request};
use clockwise_core::records::version::Token;

/// The next operation of a client.
struct NextCall {
    key: usize,
    level: Level,
    /// `None` for a read or a read-modify-write.
    writing: Option<Writing>,
    append: bool,
    context: Option<Bytes>,
}

/// A time to live that is longer than any run, in milliseconds.
const LONG_MS: u64 = 24 * 3_600_000;

/// After how many operations clients change to new keys.
const PHASE_OPERATIONS: u64 = 2_000;

/// Adds a key, with the next of the plan's hash tags.
fn add_key(keys: &mut Vec<Key>, mut key: Key, plan: &RunPlan) {
    if let Some(tag) = keys.len().checked_rem(plan.hash_tags) {
        key.name = [&key.name[..], format!("{{{}.{tag}}}", plan.seed % 1_000).as_bytes()].concat().into();
    }
    keys.push(key);
}

impl Client {
    fn shared_call(&mut self, history: &History, plan: &RunPlan, now_us: u64) -> NextCall {
        let turn = now_us.checked_div(plan.turn_us);
        let keys: Vec<usize> = (0..history.keys.len())
            .filter(|key| history.keys[*key].phase == history.phase)
            .filter(|key| !matches!(history.keys[*key].class, Class::Chain | Class::Loner))
            .filter(|key| turn.is_none_or(|turn| (*key as u64 + turn).is_multiple_of(3)))
            .filter(|key| history.keys[*key].dc.is_none_or(|dc| dc == self.dc.0))
            .collect();
        let key = keys[self.rng.usize(0..keys.len())];
        let info = &history.keys[key];
        let mut intent = intent(info, &mut self.rng);
        let blind_per_mille = plan.blind_per_mille;
        if intent == Intent::Newest && blind_per_mille > 0 && chance(&mut self.rng, blind_per_mille) {
            intent = Intent::Blind;
        }
        let write = intent != Intent::Read;
        let mut level = level(info, write, plan.replicas, plan.majorities, &mut self.rng);
        if !write
            && matches!(plan.profile, Profile::Layout | Profile::Members)
            && level.need == Need::Count(1)
        {
            // A server that has not heard of a layout change answers alone from a copy that it no longer owns.
            level.need = Need::Quorum;
        }
        let plain = matches!(intent, Intent::Set | Intent::SetExpiring | Intent::Delete);
        let context = match intent {
            Intent::Newest | Intent::CausalDelete => self.newest(key),
            Intent::Stale => self.any(key),
            _ => None,
        };
        let delete = matches!(intent, Intent::Delete | Intent::CausalDelete);
        // A causal delete without a context would delete nothing, so it becomes a read.
        let nothing = matches!(intent, Intent::Read | Intent::Append)
            || (intent == Intent::CausalDelete && context.is_none());
        let (sealed, direct) = match context {
            Some(Context { sealed, direct }) => (Some(sealed), direct),
            None => (None, Vec::new()),
        };
        let expires = intent == Intent::SetExpiring;
        let writing =
            (!nothing).then_some(Writing { plain, delete, expires, ttl_ms: None, direct, rank: None });
        NextCall { key, level, writing, append: intent == Intent::Append, context: sealed }
    }

    fn own_call(&mut self, client: usize, history: &mut History, plan: &RunPlan, servers: usize) -> NextCall {
        let stand_ins = servers > usize::from(plan.replicas);
        let new_key_per_mille = if plan.hash_tags > 0 { 250 } else { 20 };
        if self.own.is_none() || chance(&mut self.rng, new_key_per_mille) {
            let class = if self.rng.bool() { Class::Chain } else { Class::Loner };
            let (read_level, write_level) =
                overlapping(plan.replicas, plan.majorities, stand_ins, &mut self.rng);
            let key = history.keys.len();
            add_key(&mut history.keys, own_key(history.phase, client, class, &mut self.rng), plan);
            self.own = Some(Own { key, class, context: None, has_read: false, read_level, write_level });
        }
        let own = self.own.as_ref().expect("was put there above");
        let any = any_level(Class::Chain, plan.replicas, plan.majorities, &mut self.rng);
        let reads = match own.class {
            Class::Chain => chance(&mut self.rng, 250),
            _ => !own.has_read,
        };
        let level = match (own.class, reads) {
            (Class::Chain, _) => any,
            (_, true) => own.read_level,
            (_, false) => own.write_level,
        };
        if reads {
            return NextCall { key: own.key, level, writing: None, append: false, context: None };
        }
        let context = own.context.clone();
        let direct = context.as_ref().map(|context| context.direct.clone()).unwrap_or_default();
        let writing =
            Writing { plain: false, delete: false, expires: false, ttl_ms: None, direct, rank: None };
        let sealed = context.map(|context| context.sealed);
        NextCall { key: own.key, level, writing: Some(writing), append: false, context: sealed }
    }

    /// Keeps what a client needs of an answer for its next operations.
    fn learn(&mut self, history: &History, number: u64, context: Option<Context>) {
        let operation = &history.operations[number as usize];
        let key = operation.key;
        let Some(own) = self.own.as_mut().filter(|own| own.key == key) else {
            if let Some(context) = context.filter(|_| history.keys[key].phase == history.phase) {
                self.keep(key, context);
            }
            return;
        };
        match (&operation.end, own.class) {
            (End::Written(_), class) => {
                own.has_read = class == Class::Loner && chance(&mut self.rng, 500);
                own.context = context;
                if own.context.is_none() {
                    self.own = None;
                }
            }
            (End::Read(_), Class::Loner) => {
                own.has_read = true;
                own.context = context;
            }
            (End::Unknown, _) => self.own = None,
            _ => {}
        }
    }
}

impl World {
    /// Begins a new phase: from now on, clients use new keys.
    pub fn begin_phase(&mut self) {
        if !self.history.keys.is_empty() {
            self.history.phase += 1;
        }
        let keys = shared_keys(self.history.phase, self.plan.dcs, &self.plan.shares, &mut self.work_rng);
        for key in keys {
            add_key(&mut self.history.keys, key, &self.plan);
        }
        for client in &mut self.clients {
            client.own = None;
            client.contexts.clear();
        }
    }

    /// A client does something, unless it waits for an answer or the cluster is being healed.
    pub fn wake(&mut self, client: usize) {
        let idle = self.clients.get(client).is_some_and(|client| client.open.is_none());
        if !idle || self.healing {
            return;
        }
        let total: u32 = self.plan.shares.shared.iter().sum();
        let who = &mut self.clients[client];
        let call = match weighted(&mut who.rng, &[total, self.plan.shares.own]) {
            1 => who.own_call(client, &mut self.history, &self.plan, self.servers.len()),
            _ => who.shared_call(&self.history, &self.plan, self.queue.now_us()),
        };
        self.call(client, call);
    }

    fn call(&mut self, client: usize, mut call: NextCall) {
        let now_us = self.queue.now_us();
        let who = &mut self.clients[client];
        let timeout_ms = who.rng.u64(200..1_500);
        let timeout_us = (timeout_ms + who.rng.u64(100..500)) * 1_000;
        let server = who.server(self.servers.len());
        let padding = [10, 10, 100, 1_000][who.rng.usize(0..4)];
        let ttl_ms = who.rng.u64(1..3_000);
        let number = self.history.operations.len() as u64;
        // Some values live longer than the run.
        let ttl_ms = if number.is_multiple_of(4) { LONG_MS + ttl_ms } else { ttl_ms };
        if let Some(writing) = &mut call.writing {
            writing.ttl_ms = writing.expires.then_some(ttl_ms);
        }
        let op = match &call.writing {
            None => Op::Get,
            Some(writing) => {
                let basis = match self.history.keys[call.key].class {
                    Class::Checked => Basis::Checked(Token::EMPTY),
                    _ if writing.plain => Basis::Plain,
                    _ => Basis::Causal(Token::EMPTY),
                };
                if writing.delete {
                    Op::Delete { basis }
                } else {
                    Op::Set { basis, value: value_of(number, padding), expires_ms: writing.ttl_ms }
                }
            }
        };
        who.open = Some(number);
        who.tries = 0;
        let key = self.history.keys[call.key].name.clone();
        self.begin(Operation {
            client,
            key: call.key,
            what: match call.writing {
                Some(writing) => What::Write(writing),
                None if call.append => What::Append,
                None => What::Read,
            },
            level: call.level,
            server,
            process_number: 0,
            owner: false,
            invoked_us: now_us,
            ended_us: u64::MAX,
            end: End::Open,
        });
        self.queue.after(timeout_us, Event::Timeout { client, operation: number });
        let op = match call.append {
            true => retry::change(&self.history.operations[number as usize], number),
            false => op,
        };
        self.send_request(server, number, Request { key, op, level: call.level, timeout_ms }, call.context);
    }

    /// Delivers an answer to its client. Answers to requests of the run itself go to the inbox.
    pub fn answer_arrives(&mut self, client: usize, operation: u64, answer: ClientAnswer) {
        if client == usize::MAX {
            self.inbox.push((operation, answer));
        } else if self.clients[client].open == Some(operation) {
            self.finish(client, operation, Some(answer));
        }
    }

    /// A client gives up waiting.
    pub fn time_out(&mut self, client: usize, operation: u64) {
        if self.clients[client].open == Some(operation) {
            self.finish(client, operation, None);
        }
    }

    fn finish(&mut self, client: usize, number: u64, mut answer: Option<ClientAnswer>) {
        if self.repeats(client, number, &mut answer) {
            return;
        }
        let now_us = self.queue.now_us();
        let servers = self.servers.len();
        let who = &mut self.clients[client];
        who.open = None;
        let operation = &mut self.history.operations[number as usize];
        operation.ended_us = now_us;
        // If this server could not answer, the client tries another one next.
        let unable = match &answer {
            None | Some(ClientAnswer::Refused | ClientAnswer::Broken) => true,
            Some(ClientAnswer::Rejected(why)) => {
                !matches!(why, Rejected::TooManySiblings | Rejected::BadRequest)
            }
            Some(_) => false,
        };
        if unable {
            who.move_on(servers);
        }
        let write = !matches!(operation.what, What::Read);
        let mut context = None;
        operation.end = match answer {
            Some(ClientAnswer::Read { seen, context: sealed }) => {
                let direct = seen.iter().filter_map(|seen| seen.value).collect();
                context = sealed.map(|sealed| Context { sealed, direct });
                // A checked write whose context is outdated gets the current value instead.
                if write { End::Rejected } else { End::Read(seen) }
            }
            Some(ClientAnswer::Written { time, rank, context: sealed }) => {
                if let What::Write(writing) = &mut operation.what {
                    writing.rank = rank;
                }
                context = sealed.map(|sealed| Context { sealed, direct: vec![number] });
                End::Written(Some(time))
            }
            Some(ClientAnswer::Changed(list)) => End::Changed(list),
            Some(ClientAnswer::Rejected(_)) if write => End::Rejected,
            Some(ClientAnswer::Refused) => End::Refused,
            _ if write => End::Unknown,
            _ => End::Failed,
        };
        match operation.end {
            End::Read(_) | End::Written(_) | End::Changed(_) => self.stats.outcomes[0] += 1,
            End::Unknown => self.stats.outcomes[2] += 1,
            End::Rejected | End::Failed | End::Open => self.stats.outcomes[1] += 1,
            End::Refused => {}
        }
        // A request that no server took does not count as an operation.
        self.stats.operations += u64::from(!matches!(operation.end, End::Refused));
        let end = format_args!("{:?}", operation.end).to_string();
        self.trace.bytes(end.as_bytes());
        who.learn(&self.history, number, context);
        let think = who.rng.u64(0..self.plan.think_us);
        self.queue.after(think, Event::Wake { client });
        // In long runs most keys are never used again after a phase. Then nothing excuses the loss of their last
        // writes.
        if self.stats.operations >= (u64::from(self.history.phase) + 1) * PHASE_OPERATIONS {
            self.begin_phase();
        }
        self.heal_when_due();
    }

    /// Ends the faults if the run has had enough of them, and enough operations.
    pub fn heal_when_due(&mut self) {
        let done = self.stats.operations >= self.plan.operations && self.stats.faults >= self.plan.faults;
        if done && !self.healing {
            self.heal();
        }
    }
}
