//! Writes entries into a cluster, pipelined to the coordinator of each key, at strict quorum.
//!
//! Neighbours in a slot share a block. Otherwise one plain string is one `SET`, and one collection is one `RESTORE`.
//! Any other entry takes two steps: the writer reads the key's context, and then replaces what the context covers. So a second attempt
//! does not add to the siblings of the first.
//!
//! A large collection is written alone: its server reads no further command while it loads the collection. Above
//! [`UNDIVIDED_BYTES`] it is staged in parts, and the last `CW.LOAD` takes the place of `RESTORE`. So is a string of that size.
//!
//! After a failure, the failed entry and all later ones of its connection are written again, each by itself. So the last entry of a
//! key wins, and a busy or forbidden key fails no other.
//!
//! A writer of [only missing keys](Writer::only_missing) uses the conditional forms of these commands. It repeats no entry that has a good
//! reply, because a client may have consumed the key since.

mod block;
mod commands;
mod filling;
mod written;

pub(crate) use filling::RefusedKeys;
pub use written::Written;

use crate::{
    Cluster, Entry, Error, Key, Kind, Pace, Progress, Result, Sibling, Value,
    entry::now_ms,
    evictions::EvictionWatch,
    large::LargeTransfer,
    later_siblings::{Added, LaterSiblings},
    pipelines::{Pipeline, Pipelines},
    reader::await_delivery,
    retry::{Retry, Setback},
};
use block::{SlotEntries, leading_block, push_block, receive_kept};
use bytes::Bytes;
use clockwise_commands::limits::UNPAGED_BYTES;
use clockwise_commands::{LOAD_LOST, collection::ValueType, limits::UNDIVIDED_BYTES, rdb};
use clockwise_wire::resp::Reply;
use commands::{push_plain, push_siblings};
use filling::HeldEntries;
use std::{
    collections::{HashSet, VecDeque},
    mem::take,
    time::{Duration, Instant},
};

/// Most weight of the entries without an acknowledgement. A `SET` weighs 1.
const WINDOW: usize = 4_096;
/// The weight of a causal write. Its reply is long, and all replies must fit into the buffers of a socket: the writer reads none while
/// it sends.
const CAUSAL_WEIGHT: usize = 16;
/// The weight of a `RESTORE`. A change costs a server several times as much as a `SET`.
const COLLECTION_WEIGHT: usize = 8;
/// Each time this many bytes of an entry add 1 to its weight, which limits the window to 16 MiB.
const WEIGHT_BYTES: usize = 4 * 1024;
/// If entries come too slowly to fill the window, they are sent and acknowledged this often.
const SETTLE: Duration = Duration::from_millis(500);
const UNCHOSEN_LEVELS: &str = "this user may not run CW.SESSION, so keys are written at its own write level";

/// How a writer writes.
#[derive(Clone, Default, Debug)]
pub struct WriteOptions {
    /// The limit of the speed.
    pub pace: Pace,
    /// Gets the acknowledged keys and bytes, and all obstacles. The caller sets the share.
    pub progress: Progress,
}

/// What an entry waits for.
#[derive(Clone, Copy, Debug)]
enum Awaited {
    /// The context of its key.
    Context,
    /// The replies to this many writes.
    Writes(usize),
    /// The reply to a write that is refused if the key exists.
    Creation,
    /// The reply to a block of this many entries.
    Block(usize),
}

/// Writes entries. Each replaces what its key holds, so a transfer can be repeated.
#[derive(Debug)]
pub struct Writer {
    options: WriteOptions,
    cluster: Cluster,
    pipelines: Pipelines,
    /// The last `CW.LOAD` of the staged collection, until it is acknowledged. No other entry is sent meanwhile.
    last_part: Option<Vec<Bytes>>,
    gathered: SlotEntries,
    /// False once a block was refused for good, as it is for a user with few commands.
    sends_blocks: bool,
    /// So many entries of the backlog are repeated, and form no block.
    repeated: usize,
    /// Entries to be sent, in order. An entry without siblings is a deletion.
    backlog: VecDeque<Entry>,
    /// For each connection, its entries without an acknowledgement.
    sent: Vec<VecDeque<(Entry, Awaited)>>,
    sent_weight: usize,
    /// Halved after a failure, so that an overloaded cluster gets fewer writes.
    window: usize,
    /// The keys of sent entries with two steps. A later entry of such a key could overtake the second step.
    in_two_steps: HashSet<Key>,
    /// When replies were last taken.
    received_at: Instant,
    retry: Retry,
    /// Set by a follower. Collects each server whose connection was given up, with the keys of its unanswered writes.
    pub(crate) abandoned: Option<Vec<(String, Vec<Key>)>>,
    clock_offset_ms: i64,
    written: Written,
    only_missing: bool,
    /// Conditional writes with an unknown outcome. The second attempt may find the key of the first.
    in_doubt: u64,
    held: HeldEntries,
    /// Only while a keyspace is [filled](Writer::filling).
    refused: Option<RefusedKeys>,
    evictions: Option<EvictionWatch>,
    /// The keys may be those of an interrupted run.
    resumes: bool,
}

fn is_damaged_stream(sibling: &Sibling) -> bool {
    let Value::Collection(all) = &sibling.value else { return false };
    all.kind() == ValueType::Stream
        && matches!(
            rdb::decode(&rdb::encode_collection(all)),
            Err(rdb::PayloadError::Checksum | rdb::PayloadError::Malformed)
        )
}

impl Writer {
    /// A writer.
    pub fn new(cluster: &Cluster, options: WriteOptions) -> Writer {
        Writer {
            cluster: cluster.clone(),
            pipelines: Pipelines::new(cluster),
            last_part: None,
            gathered: SlotEntries::default(),
            sends_blocks: true,
            repeated: 0,
            backlog: VecDeque::new(),
            sent: Vec::new(),
            sent_weight: 0,
            window: WINDOW,
            in_two_steps: HashSet::new(),
            received_at: Instant::now(),
            retry: Retry::new(cluster, &options.progress),
            abandoned: None,
            clock_offset_ms: cluster.clock_offset_ms(),
            written: Written::default(),
            only_missing: false,
            in_doubt: 0,
            held: HeldEntries::default(),
            refused: None,
            evictions: None,
            resumes: false,
            options,
        }
    }

    /// Whether keys that exist stay as they are, also those that clients create meanwhile.
    #[must_use]
    pub fn only_missing(self, only_missing: bool) -> Writer {
        if only_missing && self.cluster.namespace().is_none() {
            await_delivery(&self.cluster, &self.options.progress);
        }
        Writer { only_missing, ..self }
    }

    /// Like [`Writer::only_missing`], but causal values stay causal, and no key may come twice.
    /// With `resumes`, a key that has only its older siblings gets the others.
    pub(crate) fn filling(self, resumes: bool) -> Writer {
        Writer { refused: Some(RefusedKeys::default()), resumes, ..self.only_missing(true) }
    }

    /// Waits for all replies. These keys count as kept, although they may have the values of their entries.
    pub(crate) fn take_refused(&mut self) -> Result<RefusedKeys> {
        self.flush()?;
        Ok(self.refused.as_mut().map(take).unwrap_or_default())
    }

    /// Notices when the cluster evicts keys. Unless that is allowed, the writer then fails, if possible beforehand.
    pub fn watch_evictions(self, is_allowed: bool) -> Result<Writer> {
        let evictions = EvictionWatch::of_import(&self.cluster, &self.options.progress, is_allowed)?;
        Ok(Writer { evictions, ..self })
    }

    /// The same for one keyspace of a restore.
    pub(crate) fn share_watch(self, watch: &EvictionWatch, is_cache: bool) -> Writer {
        Writer { evictions: Some(watch.for_keyspace(&self.cluster, is_cache)), ..self }
    }

    /// See [`EvictionWatch::has_evicted`].
    pub(crate) fn has_evicted(&mut self) -> Result<bool> {
        self.evictions.as_mut().map_or(Ok(false), EvictionWatch::has_evicted)
    }

    pub(crate) fn cluster_time_ms(&self) -> u64 {
        now_ms().saturating_add_signed(self.clock_offset_ms)
    }

    /// Queues an entry, and blocks while the queue is full. An error may be that of an earlier entry, and ends the writer.
    pub fn write(&mut self, mut entry: Entry) -> Result<()> {
        assert!(
            entry.key.namespace().is_none() || self.cluster.namespace().is_some(),
            "a key stays in a namespace"
        );
        entry.key = entry.key.within(self.cluster.namespace());
        let has_expired = |at_ms: u64| at_ms <= self.cluster_time_ms();
        entry.siblings.retain(|sibling| !sibling.expires_ms.is_some_and(has_expired));
        if entry.siblings.is_empty() {
            self.written.expired += 1;
            // A follower may have written the key with a later expiry.
            return if self.abandoned.is_some() { self.delete(entry.key) } else { Ok(()) };
        }
        // `CW.LOAD` can store such a stream. Its refusal must not end the restore of all other keys.
        if entry.siblings.iter().any(is_damaged_stream) {
            self.options.progress.warn(format!("key {} is a damaged stream, and was left out", entry.key));
            self.written.damaged += 1;
            return Ok(());
        }
        if let excess @ 1.. = entry.excess_siblings() {
            let (key, all) = (&entry.key, entry.siblings.len());
            let cause = match entry.siblings[excess].value {
                _ if key.namespace().is_some() => "siblings, which a namespace cannot have",
                Value::Collection(_) | Value::Spooled(_) => "siblings that are older than its collection",
                Value::String(_) => "too many siblings",
            };
            self.options
                .progress
                .warn(format!("key {key} has {cause}: the oldest {excess} of {all} were left out"));
            entry.siblings.drain(..excess);
            self.written.trimmed += 1;
        }
        if entry.key.namespace().is_some() || self.only_missing && self.refused.is_none() {
            entry.siblings[0].kind = Kind::Register;
        }
        self.options.pace.take(entry.bytes());
        if self.evictions.as_mut().is_some_and(|watch| !watch.admits(&entry)) {
            self.flush()?;
            self.evictions.iter_mut().try_for_each(|watch| watch.look(&entry, self.only_missing))?;
        }
        if !self.only_missing || plain_value(&entry).is_some() {
            self.gathered.push(entry, &mut self.backlog);
        } else if self.refused.is_some() {
            self.held.push(entry);
        } else {
            self.flush()?;
            self.create_with_siblings(&[entry])?;
        }
        if self.held.is_due() { self.flush() } else { self.run(self.received_at.elapsed() > SETTLE) }
    }

    /// All earlier entries must be acknowledged.
    fn create_with_siblings(&mut self, entries: &[Entry]) -> Result<()> {
        // The reads of `LaterSiblings` tell what has become of these writes.
        let counts = (self.written, self.in_doubt, self.refused.replace(RefusedKeys::default()));
        let plain = entries.iter().filter(|it| it.siblings[0].kind == Kind::Register);
        self.backlog
            .extend(plain.map(|it| Entry { key: it.key.clone(), siblings: it.siblings[..1].to_vec() }));
        self.run(true)?;
        let (refused, has_lost_replies) = (self.refused.take().unwrap_or_default(), self.in_doubt > counts.1);
        (self.written, self.in_doubt, self.refused) = counts;
        let may_be_own = |it: &Entry| {
            self.resumes
                || it.siblings[0].kind == Kind::Register
                    && (has_lost_replies || !refused.may_contain(&it.key))
        };
        let mut siblings = LaterSiblings {
            pipelines: &mut self.pipelines,
            retry: &mut self.retry,
            clock_offset_ms: self.clock_offset_ms,
        };
        let results = siblings.add(entries, may_be_own)?;
        for (entry, added) in entries.iter().zip(results) {
            let (key, progress) = (&entry.key, &self.options.progress);
            self.written += match added {
                Added::All => {
                    if entry.siblings[0].kind == Kind::Causal {
                        progress.add(1, entry.bytes() as u64);
                    }
                    Written { keys: 1, bytes: entry.bytes() as u64, ..Written::default() }
                }
                Added::Overtaken => Written { kept: 1, ..Written::default() },
                Added::Begun => {
                    progress.warn(format!("key {key} has only the oldest of its siblings. If an interrupted run has left it so, delete it and repeat"));
                    Written { kept: 1, trimmed: 1, ..Written::default() }
                }
                Added::Cut => {
                    progress.warn(format!(
                        "key {key} was written meanwhile, so only its oldest sibling was added"
                    ));
                    Written { kept: 1, trimmed: 1, ..Written::default() }
                }
                Added::Mixed => {
                    progress.warn(format!("key {key} was written meanwhile, and an old sibling may have hidden that value: check it with CW.GET"));
                    Written { kept: 1, trimmed: 1, ..Written::default() }
                }
            };
        }
        Ok(())
    }

    /// Queues the deletion of a key, in order with the entries.
    pub(crate) fn delete(&mut self, key: Key) -> Result<()> {
        let deletion = Entry { key: key.within(self.cluster.namespace()), siblings: Vec::new() };
        self.gathered.push(deletion, &mut self.backlog);
        self.run(self.received_at.elapsed() > SETTLE)
    }

    /// Waits until the cluster has acknowledged all that is queued.
    pub(crate) fn flush(&mut self) -> Result<()> {
        self.run(true)?;
        let held = take(&mut self.held).entries;
        if held.is_empty() { Ok(()) } else { self.create_with_siblings(&held) }
    }

    /// Waits until the cluster has acknowledged all entries.
    pub fn finish(mut self) -> Result<Written> {
        self.flush()?;
        if self.cluster.namespace().is_some() {
            // A new connection notices if the namespace was replaced after the last write.
            Retry::new(&self.cluster, &self.options.progress).call(|_| Ok(()))?;
        }
        if self.refused.is_none()
            && let keys @ 1.. = self.in_doubt.min(self.written.kept)
        {
            self.options.progress.warn(format!("replies were lost, so up to {keys} of the keys that count as kept were written by this command"));
        }
        if self.only_missing && self.written.keys + self.in_doubt > 0 {
            await_delivery(&self.cluster, &self.options.progress);
            self.written.may_hide_writes |= self.options.progress.may_lack_writes();
        }
        self.written.has_evicted = self.evictions.map_or(Ok(false), EvictionWatch::end)?;
        Ok(self.written)
    }

    /// Sends the backlog, with retries. `to_end`: also waits for all acknowledgements.
    fn run(&mut self, to_end: bool) -> Result<()> {
        if to_end {
            self.gathered.end(&mut self.backlog);
        }
        loop {
            let has_sent_blocks = self.sends_blocks;
            let sent =
                self.send_backlog().and_then(|()| if to_end { self.receive_down_to(0) } else { Ok(()) });
            let Err(setback) = sent else { return Ok(()) };
            let is_block_refused = has_sent_blocks && !self.sends_blocks;
            self.take_back(&setback, is_block_refused || setback.may_pass());
            if !is_block_refused {
                self.retry.failed(setback)?;
            }
            self.pipelines.reset();
        }
    }

    fn send_backlog(&mut self) -> Result<(), Setback> {
        while let Some(entry) = self.backlog.front() {
            let large_bytes = large_bytes(entry);
            if large_bytes.is_some() && self.sent_weight > 0
                || !self.in_two_steps.is_empty() && self.in_two_steps.contains(&entry.key)
            {
                self.receive_down_to(0)?;
                continue;
            }
            if self.sent_weight >= self.window {
                self.receive_down_to(self.window * 3 / 4)?;
                continue;
            }
            if large_bytes.is_some() && self.last_part.is_none() {
                let began = Instant::now();
                self.last_part = match self.stage(entry) {
                    Err(error) if is_busy(&error) => {
                        self.refused.iter_mut().for_each(|it| it.insert(entry));
                        self.backlog.pop_front();
                        self.written.kept += 1;
                        self.retry.succeeded();
                        continue;
                    }
                    staged => staged?,
                };
                self.retry.discount(began.elapsed());
            }
            let index = self.pipelines.choose(&entry.key, entry.key.database())?;
            let pipeline = &mut self.pipelines.open[index];
            if !pipeline.is_strict {
                self.options.progress.warn_once(UNCHOSEN_LEVELS.to_owned());
            }
            large_bytes.map(|bytes| pipeline.allow_time_for(bytes)).transpose()?;
            // A block needs a majority, whatever the level of the connection is.
            let may_share = self.sends_blocks && self.repeated == 0 && pipeline.is_strict;
            let block = leading_block(&self.backlog, if may_share { self.window } else { 0 })
                .filter(|keys| self.backlog.range(..keys).all(|it| !self.in_two_steps.contains(&it.key)));
            let awaited = if let Some(keys) = block {
                push_block(pipeline, self.backlog.range(..keys), self.only_missing)?;
                Awaited::Block(keys)
            } else if entry.siblings.is_empty() {
                pipeline.push(&[b"DEL", entry.key.name()])?;
                Awaited::Writes(1)
            } else if let Some(sibling) = plain_value(entry) {
                push_plain(pipeline, &entry.key, sibling, self.last_part.as_deref(), self.only_missing)?;
                if self.only_missing { Awaited::Creation } else { Awaited::Writes(1) }
            } else {
                pipeline.push(&[b"CW.DUMP", entry.key.name(), b"CONTEXT"])?;
                self.in_two_steps.insert(entry.key.clone());
                Awaited::Context
            };
            self.sent.resize_with(self.pipelines.open.len(), VecDeque::new);
            for entry in self.backlog.drain(..block.unwrap_or(1)) {
                self.sent_weight += weight(&entry);
                self.sent[index].push_back((entry, awaited));
            }
            self.repeated = self.repeated.saturating_sub(1);
            if large_bytes.is_some() {
                self.receive_down_to(0)?;
                self.pipelines.open[index].allow_time_for(0)?;
            }
        }
        Ok(())
    }

    /// See [`LargeTransfer::stage`]. `None`: the entry needs no parts. Only the oldest sibling can be a collection.
    fn stage(&self, Entry { key, siblings }: &Entry) -> Result<Option<Vec<Bytes>>> {
        let Some(Sibling { value, expires_ms, .. }) =
            siblings.first().filter(|oldest| oldest.value.bytes() > UNDIVIDED_BYTES)
        else {
            return Ok(None);
        };
        let staged = LargeTransfer::new(&self.cluster, &self.options.progress, key).stage(
            value,
            *expires_ms,
            self.only_missing,
        );
        staged.map(Some).map_err(|error| error.context(format_args!("key {key} could not be written")))
    }

    /// Takes replies from the connections with the most entries, until no more than this weight is unacknowledged.
    fn receive_down_to(&mut self, most: usize) -> Result<(), Setback> {
        self.pipelines.flush()?;
        while self.sent_weight > most {
            let index = (0..self.sent.len()).max_by_key(|index| self.sent[*index].len());
            let index = index.expect("entries with weight have a connection");
            let mut wanted = self.sent[index].len().div_ceil(4);
            while wanted > 0 {
                wanted = wanted.saturating_sub(self.receive(index)?);
            }
        }
        self.received_at = Instant::now();
        self.pipelines.flush()
    }

    /// Takes the replies for the oldest entry or block of a connection. Returns the number of entries.
    fn receive(&mut self, index: usize) -> Result<usize, Setback> {
        let (pipeline, sent) = (&mut self.pipelines.open[index], &mut self.sent[index]);
        let (entry, awaited) = sent.front().expect("the caller has counted the entries");
        let (mut count, mut kept) = (1, Vec::new());
        let next = match *awaited {
            Awaited::Block(keys) => {
                let reply = receive_kept(pipeline).map(|positions| kept = positions);
                self.sends_blocks &=
                    !reply.as_ref().is_err_and(|it| it.error.reply().is_some() && !it.may_pass());
                count = keys;
                reply.map(|()| None)
            }
            Awaited::Creation => {
                let reply = pipeline.receive();
                let is_kept =
                    reply.as_ref().map_or_else(|setback| is_busy(&setback.error), |it| *it == Reply::Null);
                kept.extend(is_kept.then_some(0));
                if is_kept { Ok(None) } else { reply.map(|_| None) }
            }
            Awaited::Context => pipeline
                .receive()
                .and_then(|context| push_siblings(pipeline, entry, &context, self.last_part.as_deref()))
                .map(Some),
            Awaited::Writes(count) => {
                (0..count).try_for_each(|_| pipeline.receive().map(drop)).map(|()| None)
            }
        };
        let next = next.map_err(|Setback { server, error }| Setback {
            server,
            error: error.context(format_args!("key {} could not be written", entry.key)),
        });
        if let Some(refusal) = next.as_ref().err().and_then(|it| it.error.decoded())
            && self.only_missing
        {
            // The next reply is that of the next entry, and `take_back` reads on.
            self.in_doubt += if refusal == crate::ReplyError::UnknownOutcome { count as u64 } else { 0 };
            sent.drain(..count).rev().for_each(|(entry, _)| self.backlog.push_front(entry));
        }
        let next = next?;
        for at in 0..count {
            let (entry, _) = self.sent[index].pop_front().expect("the entry was sent");
            match next {
                Some(writes) => self.sent[index].push_back((entry, Awaited::Writes(writes))),
                None => self.acknowledged(entry, kept.binary_search(&at).is_ok()),
            }
        }
        Ok(count)
    }

    fn acknowledged(&mut self, entry: Entry, is_kept: bool) {
        if plain_value(&entry).is_none() && !entry.siblings.is_empty() {
            self.in_two_steps.remove(&entry.key);
        }
        self.last_part = None;
        self.sent_weight -= weight(&entry);
        self.window = (self.window + 1).min(WINDOW);
        if is_kept {
            self.refused.iter_mut().for_each(|it| it.insert(&entry));
            self.written.kept += 1;
        } else if !entry.siblings.is_empty() {
            self.written.keys += 1;
            self.written.bytes += entry.bytes() as u64;
            self.options.progress.add(1, entry.bytes() as u64);
        }
        self.retry.succeeded();
    }

    /// Returns all unacknowledged entries to the backlog. First the connections that work are read to their end, so that no write
    /// of this attempt is applied after those of the next.
    fn take_back(&mut self, setback: &Setback, goes_on: bool) {
        let is_broken = |pipeline: &Pipeline| {
            setback.error.reply().is_none() && setback.server.as_deref() == Some(pipeline.address())
        };
        for index in 0..self.pipelines.open.len() {
            if !goes_on || is_broken(&self.pipelines.open[index]) {
                continue;
            }
            if !self.only_missing {
                self.pipelines.open[index].drain();
                continue;
            }
            while self.sent.get(index).is_some_and(|sent| !sent.is_empty()) {
                if self.receive(index).is_err_and(|setback| setback.error.reply().is_none()) {
                    break;
                }
            }
        }
        for (pipeline, sent) in
            self.pipelines.open.iter().zip(&self.sent).filter(|(it, _)| is_broken(it) || it.has_unanswered())
        {
            let writes =
                (pipeline.address().to_owned(), sent.iter().map(|(entry, _)| entry.key.clone()).collect());
            if let Some(abandoned) = &mut self.abandoned {
                abandoned.push(writes);
            }
        }
        self.pipelines.open.clear();
        for (entry, _) in self.sent.drain(..).flatten().rev() {
            self.in_doubt += u64::from(self.only_missing);
            self.backlog.push_front(entry);
        }
        if setback.error.reply() == Some(LOAD_LOST) {
            self.last_part = None;
        }
        self.in_two_steps.clear();
        self.repeated = self.backlog.len();
        (self.sent_weight, self.window) = (0, (self.window / 2).max(1));
    }
}

fn is_busy(error: &Error) -> bool {
    error.is(crate::ReplyError::KeyExists)
}

/// The value of an entry that one command writes.
fn plain_value(entry: &Entry) -> Option<&Sibling> {
    match &entry.siblings[..] {
        [only] if only.kind == Kind::Register => Some(only),
        _ => None,
    }
}

/// For an entry with a large value: how many bytes one command may have.
fn large_bytes(entry: &Entry) -> Option<usize> {
    entry
        .siblings
        .iter()
        .any(|sibling| sibling.value.bytes() > UNPAGED_BYTES)
        .then(|| entry.bytes().min(UNDIVIDED_BYTES))
}

fn weight(entry: &Entry) -> usize {
    let commands = match plain_value(entry) {
        Some(only) if only.value.is_collection() => COLLECTION_WEIGHT,
        Some(_) => 1,
        None if entry.siblings.is_empty() => COLLECTION_WEIGHT,
        None => CAUSAL_WEIGHT * entry.siblings.len(),
    };
    commands + entry.bytes() / WEIGHT_BYTES
}
