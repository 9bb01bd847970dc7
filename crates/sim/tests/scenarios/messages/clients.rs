//! Writers, subscribers and caching clients.

use super::{
    cache::Cache,
    cluster::{Cluster, Notice, SECOND_US},
    history::{Change, History, require},
};
use clockwise_core::changes::events::encode_message;
use clockwise_sim::apps::Ending;
use fastrand::Rng;
use std::{collections::BTreeMap, mem::take};

const CACHED_KEYS: usize = 8;
/// How long a cached value may outlive a write: the timeouts of a session, of a takeover, and of the next `Stale`.
const STALE_US: u64 = 5 * SECOND_US;

pub struct Clients {
    pub history: History,
    rng: Rng,
    /// Flushes remove the log of changes, and keys before their expiry. So only some seeds have them.
    flushes: bool,
    /// By call: the number of its change.
    open: BTreeMap<u64, usize>,
    /// By server, with the last time at which it was paused.
    caches: BTreeMap<usize, (Cache, u64)>,
}

/// The keys that caches hold are written many times, and their notifications look the same.
fn is_unique(message: &str) -> bool {
    !message.contains(" k") && !message.starts_with("invalidate ")
}

impl Clients {
    pub fn new(mut rng: Rng) -> Clients {
        let (history, open, caches) = Default::default();
        Clients { history, flushes: rng.u8(..4) == 0, rng, open, caches }
    }

    pub fn is_idle(&self) -> bool {
        self.open.is_empty()
    }

    pub fn subscribe(&mut self, server: usize, cluster: &mut Cluster) {
        self.history.subscribers.entry(server).or_default().confirmed_us = None;
        cluster.subscribe(server);
    }

    /// Begins a random command.
    pub fn begin(&mut self, server: usize, cluster: &mut Cluster) {
        let (key, value) = (format!("k{}", self.rng.usize(..CACHED_KEYS)), self.rng.u32(..));
        let command = match self.rng.u8(..24) {
            0 if !self.history.subscribers.contains_key(&server) => return self.subscribe(server, cluster),
            1 => format!("SET {key} {value}"),
            2 => format!("SET {key} {value} PX {}", self.rng.u32(1..2_000)),
            3 => format!("INCR {key}"),
            4 => format!("DEL {key}"),
            5 => format!("PEXPIRE {key} {}", self.rng.u32(1..2_000)),
            6 if self.flushes && self.rng.bool() => "FLUSHALL".into(),
            7 => return self.publish(server, cluster),
            8..14 => return self.change(server, cluster),
            _ => return self.read(server, key, cluster),
        };
        cluster.send(server, &command);
    }

    fn read(&mut self, server: usize, key: String, cluster: &mut Cluster) {
        let call = cluster.send(server, &format!("GET {key}"));
        self.caches.entry(server).and_modify(|(cache, _)| cache.begin_read(key, call));
    }

    pub fn read_all(&mut self, server: usize, cluster: &mut Cluster) {
        (0..CACHED_KEYS).for_each(|key| self.read(server, format!("k{key}"), cluster));
    }

    fn publish(&mut self, server: usize, cluster: &mut Cluster) {
        let (number, mut payload) = (self.history.changes.len().to_string(), Vec::new());
        encode_message(false, b"lone", number.as_bytes(), &mut payload);
        let messages = vec![format!("lone {number}")];
        self.history.changes.push(Change { sent_us: cluster.now_us(), messages, ..Change::default() });
        cluster.bus(server).publish(payload.into(), number);
    }

    /// Logs its number, publishes it, and writes keys that nobody reads. The one that expires sorts first, so seals choose it.
    fn change(&mut self, server: usize, cluster: &mut Cluster) {
        let (number, ttl_ms) = (self.history.changes.len(), self.rng.u32(20..1_500));
        let commands = [
            format!("RPUSH log {number}"),
            format!("SET u{number} v"),
            format!("SET e{number} v PX {ttl_ms}"),
            format!("PUBLISH change {number}"),
        ];
        let pipeline = match self.rng.bool() {
            true => format!("MULTI; {}; EXEC", commands.join("; ")),
            false => format!(
                "EVAL {} 1 log",
                commands.map(|it| format!("redis.call('{}')", it.replace(' ', "','"))).concat()
            ),
        };
        let mut messages = vec![format!("change {number}"), format!("set u{number}")];
        messages.extend((!self.flushes).then(|| format!("expired e{number}")));
        let key = Some(format!("u{number}"));
        self.history.changes.push(Change { sent_us: cluster.now_us(), messages, key, is_applied: None });
        self.open.insert(cluster.send(server, &pipeline), number);
    }

    /// Takes what has happened since the last call.
    pub fn follow(&mut self, cluster: &mut Cluster) -> Result<(), String> {
        for (server, notice) in take(&mut cluster.notices) {
            self.on_notice(server, notice, cluster)?;
        }
        for (call, commands) in take(&mut cluster.calls.replies) {
            let it = &commands[0];
            if let Some(number) = self.open.remove(&call) {
                self.history.changes[number].is_applied =
                    (it.ending() != Ending::Unclear).then(|| it.is_done());
            }
            for (cache, _) in self.caches.values_mut().filter(|_| it.is("GET")) {
                cache.on_read(call, it.key(), it.reply.as_ref().ok(), [it.began_us, it.ended_us]);
            }
        }
        self.check_caches(STALE_US, cluster)
    }

    pub fn check_caches(&mut self, bound_us: u64, cluster: &Cluster) -> Result<(), String> {
        let now_us = cluster.now_us();
        for (server, (cache, paused_us)) in &mut self.caches {
            if !cluster.serves(*server) {
                *paused_us = now_us;
            } else if *paused_us + bound_us < now_us
                && let Some(key) = cache.outdated_before(now_us - bound_us)
            {
                return Err(format!("stale: {key} at s{} at {now_us} us", server + 1));
            }
        }
        Ok(())
    }

    fn on_notice(&mut self, server: usize, notice: Notice, cluster: &mut Cluster) -> Result<(), String> {
        let (history, now_us) = (&mut self.history, cluster.now_us());
        if matches!(notice, Notice::Gap | Notice::Stale) {
            self.caches.entry(server).and_modify(|(cache, _)| *cache = Cache::default());
        }
        match (notice, history.subscribers.get_mut(&server)) {
            (Notice::Decided(message), _) if is_unique(&message) => {
                let is_new = history.decided.insert(message.clone(), (server, now_us)).is_none();
                require(is_new, || format!("repeat: {message} from s{}", server + 1))?;
            }
            (Notice::Published(number), _) => {
                history.changes[number.parse::<usize>().unwrap()].is_applied = Some(true)
            }
            (Notice::Ended, _) => {
                history.subscribers.remove(&server);
                self.caches.remove(&server);
            }
            (Notice::Confirmed, Some(it)) => {
                it.confirmed_us = Some(now_us);
                self.caches.entry(server).or_default();
            }
            (Notice::Message(message), Some(it)) if is_unique(&message) => {
                require(!it.received.contains(&message), || format!("repeat: {message} at s{}", server + 1))?;
                it.received.push(message);
            }
            (Notice::Invalidated(key), Some(it)) => {
                self.caches.entry(server).and_modify(|(cache, _)| cache.invalidate(&key));
                it.invalidated.insert(key);
            }
            (Notice::Stale, Some(it)) => it.stale_us = now_us,
            (Notice::Gap, Some(it)) if it.confirmed_us.is_some() => {
                history.gaps += 1;
                self.subscribe(server, cluster);
            }
            _ => {}
        }
        Ok(())
    }

    /// The stored log says which changes were applied.
    pub fn learn_outcomes(&mut self, log: &[String]) -> Result<(), String> {
        for (number, change) in self.history.changes.iter_mut().enumerate().filter(|(_, it)| it.key.is_some())
        {
            let is_logged = log.contains(&number.to_string());
            if is_logged || !self.flushes {
                require(change.is_applied.replace(is_logged) != Some(!is_logged), || {
                    format!("reply: {change:?}")
                })?;
            }
        }
        Ok(())
    }
}
