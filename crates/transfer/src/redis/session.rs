//! Connections to all masters of the source. A broken connection is opened again, and a scan goes on from its cursor.

use super::{
    RedisSource, SourceBatch, SourceKey,
    server::{RedisServer, Topology},
    values::PendingKeys,
};
use crate::{
    Entry, Error, Key, Progress, ReplyError, Result,
    entry::Database,
    err,
    error::strange_reply,
    paging::NextPage,
    retry::{Backoff, Setback},
};
use bytes::Bytes;
use clockwise_core::limits::KEY_BYTES;
use clockwise_wire::resp::{Reply, encode_command};
use std::collections::{BTreeMap, VecDeque};

/// Keys of one `SCAN`, and of one pipeline. Redis takes about a millisecond for them.
const PAGE_KEYS: usize = 1_000;
/// Keys of one `SCAN` at a source without free memory.
const FEW_KEYS: u64 = 32;

pub(crate) struct SourceSession {
    pub(crate) source: RedisSource,
    servers: Vec<Option<RedisServer>>,
    progress: Progress,
    /// The masters and databases that the scan has not finished, each with its cursor.
    unscanned: VecDeque<(usize, u32, Bytes)>,
    listed_keys: u64,
    /// The connections must reach the same processes as the feeds of changes.
    pub(super) is_watched: bool,
    /// Whether a value that is read in pages is read twice, to see whether it has changed.
    pub(super) confirms_pages: bool,
    /// A connection broke, and the source does not tell whether the cursor of the scan was still valid.
    pub(crate) may_have_restarted: bool,
    asked: VecDeque<PendingKeys>,
    /// Keys that were asked for in databases without keys.
    lacking: Vec<Key>,
}

impl SourceSession {
    pub(crate) fn new(source: &RedisSource, progress: &Progress) -> SourceSession {
        let mut session = SourceSession {
            servers: source.masters.iter().map(|_| None).collect(),
            source: source.clone(),
            progress: progress.clone(),
            unscanned: VecDeque::new(),
            listed_keys: 0,
            is_watched: false,
            confirms_pages: true,
            may_have_restarted: false,
            asked: VecDeque::new(),
            lacking: Vec::new(),
        };
        session.begin_scan();
        session
    }

    pub(crate) fn begin_scan(&mut self) {
        let masters = self.source.masters.iter().enumerate();
        self.unscanned = masters
            .flat_map(|(at, (_, all))| all.iter().map(move |it| (at, it.0, Bytes::from_static(b"0"))))
            .collect();
        self.listed_keys = 0;
    }

    /// Reads all databases of all masters. Ends early if `deliver` returns false.
    pub(super) fn read_all(&mut self, deliver: &mut impl FnMut(SourceBatch) -> bool) -> Result<()> {
        while self.ask_next_page()? {
            while let Some(batch) = self.next_batch()? {
                if !deliver(batch) {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Lists the next keys, and asks for their values. False: the scan has ended.
    pub(crate) fn ask_next_page(&mut self) -> Result<bool> {
        let Some((master, database, cursor)) = self.unscanned.pop_front() else {
            return self.source.check_slots().map(|()| false);
        };
        let fitting = self.at(master, RedisServer::headroom)?.reply_bytes() / KEY_BYTES as u64;
        let count = fitting.clamp(FEW_KEYS, PAGE_KEYS as u64).to_string();
        let pattern = self.source.options.pattern.clone();
        let mut command = vec![&b"SCAN"[..], &cursor, b"COUNT", count.as_bytes()];
        command.extend(pattern.iter().flat_map(|pattern| [&b"MATCH"[..], pattern]));
        let reply = self.at(master, |server| server.select(database).and_then(|()| server.call(&command)))?;
        let strange = || strange_reply(&self.source.masters[master].0, "SCAN");
        let Some([Reply::Bulk(next), Reply::Array(names)]) = reply.as_elements() else {
            return Err(strange());
        };
        let names: Option<Vec<_>> =
            names.iter().map(|name| name.as_bytes().map(Bytes::copy_from_slice)).collect();
        let names = names.ok_or_else(strange)?;
        if let NextPage::At(next) = NextPage::of_scan(next) {
            self.unscanned.push_front((master, database, next));
        }
        // A pattern hides how many keys the source has examined.
        if pattern.is_none() {
            self.progress.set_share(self.listed_keys, self.source.keys());
        }
        self.listed_keys += names.len() as u64;
        self.asked.push_back(PendingKeys::new(master, database, names));
        Ok(true)
    }

    /// Asks for the values of keys, which need not exist.
    pub(crate) fn ask(&mut self, keys: Vec<SourceKey>) {
        let (lacking, keys): (Vec<_>, _) = keys.into_iter().partition(|key| !self.may_have(key));
        self.lacking.extend(lacking.iter().filter_map(SourceKey::storable));
        self.asked.extend(self.by_master(keys));
    }

    /// Some of the values that were asked for. `None`: all have been returned.
    pub(crate) fn next_batch(&mut self) -> Result<Option<SourceBatch>> {
        if !self.lacking.is_empty() {
            return Ok(Some(SourceBatch {
                absent: std::mem::take(&mut self.lacking),
                ..SourceBatch::default()
            }));
        }
        let Some(mut keys) = self.asked.pop_front() else { return Ok(None) };
        let (confirms_pages, progress) = (self.confirms_pages, self.progress.clone());
        let string_bytes = self.source.options.string_bytes;
        let (batch, sent_bytes) = self.at(keys.master, |server| {
            let began_bytes = server.received_bytes;
            server.select(keys.database)?;
            let batch = keys.next_batch(server, confirms_pages, string_bytes, &progress)?;
            Ok((batch, (server.received_bytes - began_bytes) as usize))
        })?;
        if self.is_watched && self.source.histories[keys.master].run_id.is_some() {
            let info = self.at(keys.master, |server| server.optional_text(&[b"INFO", b"replication"]))?;
            self.note_history(keys.master, &info, true)?;
        }
        self.at(keys.master, RedisServer::keep_limits)?;
        // A `DUMP` is compressed, and the pace holds for the cluster too.
        let bytes: usize = batch.entries.iter().map(Entry::bytes).sum();
        self.source.options.limits.pace.take(bytes.saturating_sub(sent_bytes));
        if !keys.is_empty() {
            self.asked.push_front(keys);
        }
        Ok(Some(batch))
    }

    /// Notes how far a master's writes have been read, and fails if it has been a replica meanwhile.
    pub(super) fn note_history(&mut self, master: usize, info: &str, has_read: bool) -> Result<()> {
        let is_master = self.source.histories[master].advance(info, has_read);
        if is_master { Ok(()) } else { Err(replaced(&self.source.masters[master].0)) }
    }

    /// The keys that exist, and the others. `forbidden_exists`: where a key goes about which the user may not ask.
    pub(crate) fn partition_existing(
        &mut self,
        keys: Vec<SourceKey>,
        forbidden_exists: bool,
    ) -> Result<(Vec<SourceKey>, Vec<SourceKey>)> {
        let (mut absent, keys): (Vec<_>, _) = keys.into_iter().partition(|key| !self.may_have(key));
        let mut existing = Vec::new();
        for PendingKeys { master, database, names, .. } in self.by_master(keys) {
            let mut pipeline = Vec::new();
            names.iter().for_each(|name| encode_command(&mut pipeline, &[&b"EXISTS"[..], name]));
            let answers: Vec<bool> = self.at(master, |server| {
                server.select(database).and_then(|()| server.send(&pipeline))?;
                let exists = |_| match server.receive() {
                    Err(error) if error.is(ReplyError::NoPermission) => Ok(forbidden_exists),
                    reply => reply.map(|count| count != Reply::Integer(0)),
                };
                names.iter().map(exists).collect()
            })?;
            self.at(master, RedisServer::keep_limits)?;
            for (name, exists) in names.into_iter().zip(answers) {
                if exists { &mut existing } else { &mut absent }.push(SourceKey { database, name });
            }
        }
        Ok((existing, absent))
    }

    /// Whether all masters tell expiries to the millisecond.
    pub(crate) fn has_exact_expiries(&self) -> bool {
        self.servers.iter().flatten().all(|server| server.tells_expiry_time)
    }

    /// A database without keys may not exist, so it is never selected.
    fn may_have(&self, key: &SourceKey) -> bool {
        self.source.masters[self.master_of(key)].1.iter().any(|(number, _)| *number == key.database)
    }

    fn master_of(&self, key: &SourceKey) -> usize {
        match &self.source.topology {
            Topology::Single(_) => 0,
            Topology::Cluster(map) => map.server_of(&Key::new(Database::ZERO, key.name.clone())),
        }
    }

    fn by_master(&self, keys: Vec<SourceKey>) -> Vec<PendingKeys> {
        let mut groups = BTreeMap::<_, Vec<Bytes>>::new();
        for key in keys {
            groups.entry((self.master_of(&key), key.database)).or_default().push(key.name);
        }
        groups
            .iter()
            .flat_map(|(at, names)| {
                names.chunks(PAGE_KEYS).map(|page| PendingKeys::new(at.0, at.1, page.to_vec()))
            })
            .collect()
    }

    /// Runs `read` at a master, and again on a new connection after a failure that may pass.
    pub(super) fn at<T>(
        &mut self,
        master: usize,
        mut read: impl FnMut(&mut RedisServer) -> Result<T>,
    ) -> Result<T> {
        let (mut backoff, mut is_retry) = (Backoff::new(self.source.options.patience, &self.progress), false);
        loop {
            let server = self.servers[master].take().map_or_else(|| self.open(master, is_retry), Ok);
            match server.and_then(|mut server| Ok((read(&mut server)?, server))).map_err(Setback::from) {
                Ok((result, server)) => {
                    if server.has_evicted() {
                        let address = server.client.address();
                        self.progress.warn_once(format!(
                            "the source {address} has evicted keys while it was read: raise its maxmemory"
                        ));
                    }
                    self.servers[master] = Some(server);
                    backoff.succeeded();
                    return Ok(result);
                }
                Err(setback) if setback.may_pass() => backoff.failed(setback.error)?,
                Err(setback) => return Err(setback.error),
            }
            is_retry = true;
        }
    }

    /// A cursor is valid only in the process that has made it.
    fn open(&mut self, master: usize, is_retry: bool) -> Result<RedisServer> {
        let address = &self.source.masters[master].0;
        let mut server = RedisServer::open(address, &self.source.credentials)?;
        server.limits = self.source.options.limits.clone();
        let run_id = server.field("run_id");
        // Behind a load balancer, the first connection of a scan may reach any replica.
        if !is_retry && !self.is_watched {
            self.source.histories[master].run_id = run_id.map(str::to_owned);
        }
        if run_id != self.source.histories[master].run_id.as_deref()
            || is_retry && self.is_watched && run_id.is_none()
        {
            return Err(replaced(address));
        }
        if is_retry && run_id.is_none() {
            self.progress.warn(format!("the connection to the source {address} broke. If it has restarted, keys may be missing: use --verify"));
            self.may_have_restarted = true;
        }
        Ok(server)
    }
}

fn replaced(address: &str) -> Error {
    err!(Conflict, "the source {address} has restarted or failed over: repeat the command")
}
