//! The Lua scripts that a server knows, by digest.

use super::server_call::{pairs, put_pair};
use crate::{
    limits::{LOADED_SCRIPTS, SCRIPTS, SCRIPTS_BYTES},
    system::{clock::wall_ms, sync::Mutex},
};
use bytes::Bytes;
use clockwise_core::{
    base::small_map::SmallMap,
    base::varint::{Reader, put_u64},
    records::key::Namespace,
};
use clockwise_policy::Namespaces;
use clockwise_wire::limits::PUBSUB_MESSAGE_BYTES;
use std::{
    collections::{BTreeMap, HashMap},
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    time::{Duration, Instant},
};

/// The memory for the scripts of all namespaces. Beyond it, the namespace that takes most loses scripts.
const NAMESPACES_BYTES: usize = 4 * SCRIPTS_BYTES;

/// The memory of a script besides its source.
const ENTRY_BYTES: usize = 256;

/// For so long after a flush, scripts that other servers send unasked may be older than the flush.
const LATE_SHARE: Duration = Duration::from_secs(1);

/// The scripts that a server knows, apart for the sharded keyspace and each namespace.
#[derive(Debug, Default)]
pub(crate) struct Scripts {
    known: Mutex<SmallMap<Option<Namespace>, Known>>,
    /// Length of the scripts that wait to be sent to other servers, in bytes.
    pub(crate) sharing: AtomicUsize,
}

#[derive(Debug, Default)]
struct Known {
    loaded: Cache<LOADED_SCRIPTS>,
    pub(crate) evaluated: Cache<SCRIPTS>,
    /// Hybrid logical times, in milliseconds: of the last flush, and of the last script or flush.
    flushed_ms: u64,
    latest_ms: u64,
    flushed_at: Option<Instant>,
}

/// Scripts by digest. If there are too many, the least recently used ones are evicted.
#[derive(Debug, Default)]
struct Cache<const MOST: usize> {
    /// The source, the number of its last use, and the time of its arrival.
    by_digest: HashMap<String, (Bytes, u64, u64)>,
    pub(crate) by_use: BTreeMap<u64, String>,
    uses: u64,
    bytes: usize,
}

impl<const MOST: usize> Cache<MOST> {
    /// Looks a script up, and marks it as the most recently used.
    pub(crate) fn find(&mut self, digest: &str) -> Option<Bytes> {
        let (text, used, _) = self.by_digest.get_mut(digest)?;
        if *used != self.uses {
            self.uses += 1;
            let digest = self.by_use.remove(&std::mem::replace(used, self.uses));
            self.by_use.insert(self.uses, digest.expect("both maps have every script"));
        }
        Some(text.clone())
    }

    fn remove(&mut self, digest: &str) {
        if let Some((text, used, _)) = self.by_digest.remove(digest) {
            self.by_use.remove(&used);
            self.bytes -= text.len();
        }
    }

    /// Adds a script that is not there.
    fn insert(&mut self, digest: &str, text: &[u8], at_ms: u64) {
        self.uses += 1;
        self.bytes += text.len();
        // Copied, because a command's argument would keep its whole input buffer alive.
        self.by_digest.insert(digest.to_owned(), (Bytes::copy_from_slice(text), self.uses, at_ms));
        self.by_use.insert(self.uses, digest.to_owned());
        while self.by_digest.len() > MOST || self.bytes > SCRIPTS_BYTES {
            self.remove_oldest();
        }
    }

    /// Returns whether there was a script.
    fn remove_oldest(&mut self) -> bool {
        self.by_use.pop_first().map(|(_, oldest)| self.remove(&oldest)).is_some()
    }
}

impl Known {
    fn memory_bytes(&self) -> usize {
        self.loaded.bytes
            + self.evaluated.bytes
            + (self.loaded.by_use.len() + self.evaluated.by_use.len()) * ENTRY_BYTES
    }

    pub(crate) fn find(&mut self, digest: &str) -> Option<Bytes> {
        self.loaded.find(digest).or_else(|| self.evaluated.find(digest))
    }

    /// Keeps a script of `EVAL`. Returns whether it is a new one.
    fn keep(&mut self, digest: &str, text: &[u8]) -> bool {
        let is_new = self.find(digest).is_none();
        if is_new {
            let at_ms = self.tick();
            self.evaluated.insert(digest, text, at_ms);
        }
        is_new
    }

    /// Keeps a script of `SCRIPT LOAD`.
    pub(crate) fn load(&mut self, digest: &str, text: &[u8]) {
        self.evaluated.remove(digest);
        self.loaded.remove(digest);
        let at_ms = self.tick();
        self.loaded.insert(digest, text, at_ms);
    }

    fn tick(&mut self) -> u64 {
        self.latest_ms = self.latest_ms.max(self.flushed_ms + 1).max(wall_ms());
        self.latest_ms
    }
}

impl Scripts {
    /// Changes the scripts of a keyspace, and keeps those of the namespaces within their memory.
    fn change<T>(&self, namespace: Option<Namespace>, change: impl FnOnce(&mut Known) -> T) -> T {
        let mut all = self.known.lock();
        let result = change(all.entry(namespace).or_default());
        if namespace.is_some() {
            let mut others: Vec<_> =
                all.iter_mut().filter_map(|(namespace, known)| namespace.map(|_| known)).collect();
            let mut total: usize = others.iter().map(|known| known.memory_bytes()).sum();
            while total > NAMESPACES_BYTES {
                let largest =
                    others.iter_mut().max_by_key(|known| known.memory_bytes()).expect("the total is not 0");
                total -= largest.memory_bytes();
                if !largest.evaluated.remove_oldest() {
                    largest.loaded.remove_oldest();
                }
                total += largest.memory_bytes();
            }
        }
        result
    }

    /// A namespace keeps its scripts when its content is replaced.
    pub(crate) fn follow_replacements(&self, before: &Namespaces, after: &Namespaces) {
        let mut all = self.known.lock();
        for old in before.iter() {
            if let Some(new) = after.get(&old.name).filter(|it| it.has_replaced(old.namespace))
                && let Some(known) = all.remove(&Some(old.namespace))
            {
                all.insert(Some(new.namespace), known);
            }
        }
    }

    pub(super) fn keep_only(&self, namespaces: &Namespaces) {
        self.known.lock().retain(|namespace, _| namespace.is_none_or(|it| namespaces.find(it).is_some()));
    }

    /// Keeps a script of `EVAL`, if its syntax is right. Returns whether it is a new one.
    pub(crate) fn check(&self, namespace: Option<Namespace>, text: &[u8]) -> Result<bool, String> {
        let digest = clockwise_script::digest(text);
        if self.find(namespace, digest.as_bytes()).is_some() {
            return Ok(false);
        }
        clockwise_script::check(text)?;
        Ok(self.change(namespace, |known| known.keep(&digest, text)))
    }

    pub(crate) fn find(&self, namespace: Option<Namespace>, digest: &[u8]) -> Option<Bytes> {
        let digest = std::str::from_utf8(digest).ok()?.to_ascii_lowercase();
        self.known.lock().get_mut(&namespace)?.find(&digest)
    }

    /// `SCRIPT LOAD`.
    pub(crate) fn load(&self, namespace: Option<Namespace>, digest: &str, text: &[u8]) {
        self.change(namespace, |known| known.load(digest, text));
    }

    /// The time for a flush that begins now.
    pub(crate) fn flush_time(&self, namespace: Option<Namespace>) -> u64 {
        self.change(namespace, Known::tick)
    }

    /// `SCRIPT FLUSH`. All servers use the same time. With 0, only this server flushes.
    pub(crate) fn flush(&self, namespace: Option<Namespace>, at_ms: u64) {
        self.change(namespace, |known| {
            let flushed_ms = at_ms.max(known.flushed_ms);
            *known = Known {
                flushed_ms,
                flushed_at: (at_ms > 0).then(Instant::now).or(known.flushed_at),
                ..Known::default()
            };
        });
    }

    /// The time of the last flush of each keyspace that has had one.
    pub(crate) fn flushes(&self) -> Vec<(Option<Namespace>, u64)> {
        self.known
            .lock()
            .iter()
            .map(|(namespace, it)| (*namespace, it.flushed_ms))
            .filter(|it| it.1 > 0)
            .collect()
    }

    /// Another server names its last flush, which this one may have missed.
    pub(crate) fn on_last_flush(&self, namespace: Option<Namespace>, at_ms: u64) {
        self.change(namespace, |known| {
            known.flushed_ms = known.flushed_ms.max(at_ms);
            let older = known
                .loaded
                .by_digest
                .iter()
                .chain(&known.evaluated.by_digest)
                .filter(|(_, it)| it.2 <= at_ms);
            for digest in Vec::from_iter(older.map(|(digest, _)| digest.clone())) {
                known.loaded.remove(&digest);
                known.evaluated.remove(&digest);
            }
        });
    }

    pub(crate) fn count(&self, namespace: Namespace) -> usize {
        self.known
            .lock()
            .get(&Some(namespace))
            .map_or(0, |it| it.loaded.by_use.len() + it.evaluated.by_use.len())
    }

    /// Appends the time of the last flush, and the scripts with their times.
    pub(crate) fn answer_fetch(&self, namespace: Option<Namespace>, digests: &[Bytes], reply: &mut Vec<u8>) {
        let all = self.known.lock();
        let Some(known) = all.get(&namespace) else { return };
        put_u64(reply, known.flushed_ms);
        for digest in digests.iter().map(|it| String::from_utf8_lossy(it).to_ascii_lowercase()) {
            if let Some((text, _, at_ms)) =
                known.loaded.by_digest.get(&digest).or_else(|| known.evaluated.by_digest.get(&digest))
                && reply.len() + text.len() <= PUBSUB_MESSAGE_BYTES
            {
                put_pair(reply, *at_ms, text);
            }
        }
    }

    /// Keeps the scripts that other servers have sent. A server that has missed a flush brings none back.
    pub(crate) fn on_fetched(&self, namespace: Option<Namespace>, mut replies: Vec<Reader>) {
        let flushed_ms = replies.iter_mut().filter_map(|it| it.u64().ok()).max().unwrap_or(0);
        for (at_ms, text) in replies.into_iter().flat_map(pairs).filter(|(at_ms, _)| *at_ms > flushed_ms) {
            let digest = clockwise_script::digest(&text);
            self.change(namespace, |known| at_ms > known.flushed_ms && known.keep(&digest, &text));
        }
    }

    /// Notes that a message with a script no longer waits to be sent to the other servers.
    pub(crate) fn shared(&self, message: &Bytes) {
        self.sharing.fetch_sub(message.len(), Relaxed);
    }

    /// Keeps a script that another server has sent.
    pub(crate) fn on_shared(&self, namespace: Option<Namespace>, text: &[u8], is_loaded: bool) {
        let digest = clockwise_script::digest(text);
        self.change(namespace, |known| match known.flushed_at {
            Some(at) if at.elapsed() <= LATE_SHARE => {}
            _ if is_loaded => known.load(&digest, text),
            _ => _ = known.keep(&digest, text),
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_that_has_missed_a_flush_brings_no_script_back() {
        let (namespace, digest) = (Namespace::new(1, 1), clockwise_script::digest(b"return 1"));
        let (absent, flushed) = (Scripts::default(), Scripts::default());
        let is_fetched = || {
            let (restarted, mut replies) = (Scripts::default(), [Vec::new(), Vec::new()]);
            for (server, reply) in [&absent, &flushed].into_iter().zip(&mut replies) {
                server.answer_fetch(namespace, &[digest.clone().into()], reply);
            }
            restarted.on_fetched(namespace, replies.map(|it| Reader::new(it.into())).into());
            restarted.find(namespace, digest.as_bytes()).is_some()
        };
        absent.load(namespace, &digest, b"return 1");
        assert!(is_fetched());
        flushed.flush(namespace, flushed.flush_time(namespace));
        assert!(!is_fetched());
        flushed.flushes().into_iter().for_each(|(namespace, at_ms)| absent.on_last_flush(namespace, at_ms));
        assert_eq!(absent.find(namespace, digest.as_bytes()), None);
        flushed.load(namespace, &digest, b"return 1");
        assert!(is_fetched());
    }

    #[test]
    fn namespaces_with_many_scripts_push_out_only_their_own() {
        let (scripts, large) = (Scripts::default(), vec![b' '; SCRIPTS_BYTES / 4]);
        let modest = [None, Namespace::new(1, 1)];
        modest.into_iter().for_each(|namespace| scripts.load(namespace, "small", b"return 1"));
        for number in 0..30 {
            scripts.load(Namespace::new(2 + number / 5, 2), &number.to_string(), &large);
        }
        assert!(modest.into_iter().all(|namespace| scripts.find(namespace, b"small").is_some()));
        assert!(scripts.known.lock().values().map(Known::memory_bytes).sum::<usize>() <= NAMESPACES_BYTES);
    }

    #[test]
    fn the_scripts_that_were_used_longest_ago_are_forgotten_but_no_loaded_one() {
        let scripts = Scripts::default();
        let has =
            |text: &str| scripts.find(None, clockwise_script::digest(text.as_bytes()).as_bytes()).is_some();
        for text in ["return 0", "return 0", "return 'used'", "return 'loaded'"] {
            scripts.on_shared(None, text.as_bytes(), text == "return 'loaded'");
        }
        let first = scripts.find(None, b"06D3D9B2060DD51343D5F19F0E531F15C507E3D1");
        assert_eq!(first, Some(Bytes::from_static(b"return 0")));
        for number in 1..=SCRIPTS {
            scripts.on_shared(None, format!("return {number}").as_bytes(), false);
            assert!(has("return 'used'"));
        }
        assert_eq!((has("return 0"), scripts.known.lock()[&None].evaluated.by_use.len()), (false, SCRIPTS));
        scripts.on_shared(None, &vec![b' '; SCRIPTS_BYTES], false);
        assert_eq!(scripts.known.lock()[&None].evaluated.by_use.len(), 1);
        assert!(has("return 'loaded'"));
    }
}
