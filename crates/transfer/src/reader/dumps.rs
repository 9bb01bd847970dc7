//! Reads keys with pipelined `CW.DUMP`s, and returns the results in the order of the keys.
//!
//! Only one reply is in memory. The others wait in the servers, which limit the replies of each connection.

use super::ReadOptions;
use crate::{
    Cluster, Digest, Entry, Error, Key, Kind, Pace, Progress, ReplyError, Result, Sibling, Value,
    entry::Database,
    error::strange_reply,
    large::LargeTransfer,
    pipelines::Pipelines,
    retry::{Retry, Setback},
};
use bytes::Bytes;
use clockwise_commands::limits::UNPAGED_BYTES;
use clockwise_commands::limits::WHOLE_BYTES;
use clockwise_wire::resp::Reply;
use std::collections::VecDeque;

/// Most bytes of requests without a reply. They fit into the buffers of a socket, so sending never blocks while a server
/// waits for its replies to be read.
const WINDOW_BYTES: usize = 64 * 1024;
/// Bytes of a request besides its key.
const REQUEST_BYTES: usize = 56;

/// A key that exists.
pub(super) struct Dumped {
    /// Without siblings if no values were asked for.
    pub(super) entry: Entry,
    pub(super) digest: Digest,
    /// The size of the name and all values.
    pub(super) bytes: usize,
    /// The root of the newest sibling, if that is a large collection which is still to be fetched.
    root: Option<Bytes>,
}

impl Dumped {
    fn parse(key: Key, reply: &Reply) -> Option<Dumped> {
        let [Reply::Bulk(digest), Reply::Integer(bytes), values, ..] = reply.as_elements()? else {
            return None;
        };
        let values = values.as_elements()?;
        let root = match values.last().and_then(Reply::as_elements) {
            Some([Reply::Bulk(name), _, _, Reply::Bulk(root), ..]) if name == "root" => Some(root.clone()),
            _ => None,
        };
        let siblings = values[..values.len() - usize::from(root.is_some())]
            .iter()
            .map(parse_sibling)
            .collect::<Option<_>>()?;
        let digest = Digest(digest[..].try_into().ok()?);
        Some(Dumped { entry: Entry { key, siblings }, digest, bytes: usize::try_from(*bytes).ok()?, root })
    }
}

/// One value in the reply to `CW.DUMP`.
pub(crate) fn parse_sibling(reply: &Reply) -> Option<Sibling> {
    let [type_name, kind, expiry, content, ..] = reply.as_elements()? else { return None };
    let value = match (type_name.as_bytes()?, content) {
        (b"string", Reply::Bulk(bytes)) => Value::String(bytes.clone()),
        (name, Reply::Bulk(payload)) => {
            Value::from_payload(payload).ok().filter(|value| value.type_name().as_bytes() == name)?
        }
        _ => return None,
    };
    let kind = match kind.as_bytes()? {
        b"register" => Kind::Register,
        b"causal" if !value.is_collection() => Kind::Causal,
        _ => return None,
    };
    let expires_ms = match expiry {
        Reply::Null => None,
        Reply::Integer(at_ms) => Some(u64::try_from(*at_ms).ok()?),
        _ => return None,
    };
    Some(Sibling { value, kind, expires_ms })
}

/// The size of a key, if this server answers.
fn measure(cluster: &Cluster, address: &str, key: &Key) -> Option<usize> {
    let database = key.database().to_string();
    let command = [&b"CW.DUMP"[..], key.name(), b"DB", database.as_bytes(), b"DIGEST"];
    let reply = cluster.open(address, 0).and_then(|mut client| client.call(&command)).ok()?;
    Some(Dumped::parse(key.clone(), &reply)?.bytes)
}

/// Explains the refusal of a collection that is too large. The server's own advice is for applications.
fn with_remedy(mut error: Error) -> Error {
    if error.is(ReplyError::TooLarge) {
        error.message = format!(
            "a newer sibling hides its collection, and a hidden collection can be read only up to {} MiB. Merge the siblings, \
             or make a local copy with `clockwise backup DIR`, which has no such limit",
            WHOLE_BYTES >> 20
        );
    }
    error
}

/// The keys of `I` that exist, with what they hold. After an error it gives only that error, because its end says that all were read.
pub(super) struct Dumps<I> {
    /// `None` after the last key.
    keys: Option<I>,
    failure: Option<Error>,
    with_values: bool,
    cluster: Cluster,
    pipelines: Pipelines,
    /// Keys whose requests must be sent again.
    backlog: VecDeque<Key>,
    /// Keys without a reply, each with its connection.
    asked: VecDeque<(Key, usize)>,
    asked_bytes: usize,
    /// Halved after a failure, so that an overloaded cluster gets fewer requests.
    window_bytes: usize,
    retry: Retry,
    pace: Pace,
    progress: Progress,
}

impl<I: Iterator<Item = Result<Key>>> Dumps<I> {
    pub(super) fn new(cluster: &Cluster, options: &ReadOptions, keys: I, with_values: bool) -> Dumps<I> {
        Dumps {
            keys: Some(keys),
            failure: None,
            with_values,
            cluster: cluster.clone(),
            pipelines: Pipelines::new(cluster),
            backlog: VecDeque::new(),
            asked: VecDeque::new(),
            asked_bytes: 0,
            window_bytes: WINDOW_BYTES,
            retry: Retry::new(cluster, &options.progress),
            pace: options.pace.clone(),
            progress: options.progress.clone(),
        }
    }

    fn read(&mut self) -> Result<Option<Dumped>> {
        loop {
            if self.asked_bytes <= self.window_bytes / 2 {
                self.take_keys()?;
            }
            if self.backlog.is_empty() && self.asked.is_empty() {
                return Ok(None);
            }
            match self.ask().and_then(|()| self.receive()) {
                Ok(None) => {}
                Ok(found) => return Ok(found),
                Err(setback) => {
                    self.asked.drain(..).rev().for_each(|(key, _)| self.backlog.push_front(key));
                    (self.asked_bytes, self.window_bytes) = (0, (self.window_bytes / 2).max(REQUEST_BYTES));
                    self.pipelines.open.clear();
                    self.retry.failed(setback)?;
                    self.pipelines.reset();
                }
            }
        }
    }

    /// Moves enough keys for a window into the backlog.
    fn take_keys(&mut self) -> Result<()> {
        while self.backlog.len() < WINDOW_BYTES / REQUEST_BYTES
            && let Some(keys) = &mut self.keys
        {
            match keys.next() {
                Some(key) => self.backlog.push_back(key?),
                None => self.keys = None,
            }
        }
        Ok(())
    }

    /// Fills the window once it is half empty, so that requests travel in batches.
    fn ask(&mut self) -> Result<(), Setback> {
        if self.asked_bytes > self.window_bytes / 2 {
            return Ok(());
        }
        while self.asked_bytes < self.window_bytes
            && let Some(key) = self.backlog.front()
        {
            let index = self.pipelines.choose(key, Database::ZERO)?;
            let database = key.database().to_string();
            let command = [&b"CW.DUMP"[..], key.name(), b"DB", database.as_bytes(), b"DIGEST"];
            self.pipelines.open[index].push(&command[..command.len() - usize::from(self.with_values)])?;
            self.asked_bytes += key.name().len() + REQUEST_BYTES;
            self.asked.extend(self.backlog.pop_front().map(|key| (key, index)));
        }
        self.pipelines.flush()
    }

    /// Waits for the reply for the first key. `None`: the key does not exist.
    fn receive(&mut self) -> Result<Option<Dumped>, Setback> {
        let (key, index) = self.asked.front().expect("a window has room for one request");
        let pipeline = &mut self.pipelines.open[*index];
        let mut reply = pipeline.receive();
        // A server that answers on another connection may still be reading a large collection.
        if self.with_values
            && reply.as_ref().is_err_and(|setback| setback.error.reply().is_none())
            && let Some(bytes) =
                measure(&self.cluster, pipeline.address(), key).filter(|it| *it > UNPAGED_BYTES)
        {
            reply = pipeline.wait_longer(bytes);
        }
        let reply = reply.map_err(|setback| {
            let what = format!("key {key} in slot {}", key.slot());
            Setback {
                error: with_remedy(setback.error).context(format_args!("{what} could not be read")),
                ..setback
            }
        })?;
        let has_values = |it: &Dumped| !it.entry.siblings.is_empty() || it.root.is_some();
        let mut dumped = Dumped::parse(key.clone(), &reply).filter(|it| has_values(it) == self.with_values);
        if dumped.is_none() && reply != Reply::Null {
            return Err(strange_reply(pipeline.address(), "CW.DUMP").into());
        }
        if let Some(Dumped { entry, root: Some(root), .. }) = &mut dumped {
            let fetched = LargeTransfer::new(&self.cluster, &self.progress, key).fetch(root.clone());
            entry
                .siblings
                .push(fetched.map_err(|error| error.context(format_args!("key {key} could not be read")))?);
        }
        self.asked_bytes -= key.name().len() + REQUEST_BYTES;
        self.asked.pop_front();
        self.window_bytes = (self.window_bytes + REQUEST_BYTES / 4).min(WINDOW_BYTES);
        self.retry.succeeded();
        let Some(dumped) = dumped else { return Ok(None) };
        self.pace.take(dumped.bytes);
        Ok(Some(dumped))
    }
}

impl<I: Iterator<Item = Result<Key>>> Iterator for Dumps<I> {
    type Item = Result<Dumped>;

    fn next(&mut self) -> Option<Result<Dumped>> {
        if let Some(error) = &self.failure {
            return Some(Err(error.clone()));
        }
        self.read().inspect_err(|error| self.failure = Some(error.clone())).transpose()
    }
}
