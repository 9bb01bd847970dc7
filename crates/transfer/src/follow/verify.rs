//! Compares every key of a source with the cluster, and the reverse. Neither side is changed.

use super::{ledger::INEXACT_EXPIRY_MS, target::listed_keys};
use crate::{
    Cluster, Entry, Key, Progress, Reader, Result, Sibling, Value, bail,
    entry::Quoted,
    err,
    lines::write_key,
    reader::ReadOptions,
    redis::{RedisSource, SourceBatch, SourceKey, session::SourceSession},
};
use clockwise_commands::{collection::ValueType, stream_form::StreamState};
use std::{collections::BTreeMap, fmt, io, ops::Range, thread, time::Duration};

/// Differences are checked again and reported when this many have gathered.
const SUSPECTS: usize = 50_000;
/// A key may expire between the two reads, or be on its way through a follower. So it is compared again after each of these pauses.
const PAUSES: [Duration; 3] = [Duration::ZERO, Duration::from_millis(300), Duration::from_secs(1)];
/// Where a HyperLogLog caches its count. `PFCOUNT` may write there.
const CACHED_COUNT: Range<usize> = 8..16;

/// A key that is not the same on both sides.
#[derive(Debug)]
pub struct DifferentKey {
    pub(super) key: SourceKey,
    /// A word for programs, and a text.
    how: Difference,
}

type Difference = (&'static str, String);

const SKIPPED: &str = "skipped";

impl DifferentKey {
    pub(super) fn is_skipped(&self) -> bool {
        self.how.0 == SKIPPED
    }

    /// Writes a JSON object, with the name as in an export.
    pub fn write_json(&self, out: &mut impl io::Write) -> io::Result<()> {
        write_key(out, self.key.database, &self.key.name)?;
        write!(
            out,
            ",\"reason\":\"{}\",\"message\":{}}}",
            self.how.0,
            serde_json::Value::from(&self.how.1[..])
        )
    }
}

impl fmt::Display for DifferentKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "key {} of database {}: {}", Quoted(&self.key.name), self.key.database, self.how.1)
    }
}

/// Passes each difference to `report`, and returns the number of the source's keys.
pub fn compare(
    source: &RedisSource,
    cluster: &Cluster,
    progress: &Progress,
    report: &mut dyn FnMut(DifferentKey) -> io::Result<()>,
) -> Result<u64> {
    let options = ReadOptions { progress: progress.clone(), ..ReadOptions::default() };
    let (session, reader) = (SourceSession::new(source, progress), Reader::new(cluster, options));
    let mut sides = SideComparison { source, cluster, session, reader, suspects: BTreeMap::new(), report };
    progress.begin("comparing");
    while sides.session.ask_next_page()? {
        let (keys, bytes) = sides.compare_asked()?;
        progress.add(keys, bytes);
        sides.report_from(SUSPECTS)?;
    }
    if sides.session.may_have_restarted {
        bail!(Conflict, "the source may have restarted, so not all keys may be compared: repeat the command");
    }
    let keys = progress.view().keys;
    progress.begin("listing the cluster");
    for page in listed_keys(source, cluster, progress) {
        let listed = page?.into_iter().map(|(key, _)| key).collect();
        let (existing, absent) = sides.session.partition_existing(listed, false)?;
        progress.add((existing.len() + absent.len()) as u64, 0);
        sides.session.ask(absent);
        sides.compare_asked()?;
        sides.report_from(SUSPECTS)?;
    }
    sides.report_from(0).map(|()| keys)
}

struct SideComparison<'a> {
    source: &'a RedisSource,
    cluster: &'a Cluster,
    session: SourceSession,
    reader: Reader,
    suspects: BTreeMap<SourceKey, Difference>,
    report: &'a mut dyn FnMut(DifferentKey) -> io::Result<()>,
}

impl SideComparison<'_> {
    /// Returns the number and the bytes of the keys that the source has.
    fn compare_asked(&mut self) -> Result<(u64, u64)> {
        let (mut keys, mut bytes) = (0, 0);
        while let Some(SourceBatch { mut entries, skipped, absent, .. }) = self.session.next_batch()? {
            keys += (entries.len() + skipped.len()) as u64;
            bytes += entries.iter().map(Entry::bytes).sum::<usize>() as u64;
            for it in skipped {
                self.suspects.insert(
                    SourceKey { database: it.database, name: it.name },
                    (SKIPPED, format!("it cannot be copied: {}", it.reason)),
                );
            }
            entries.extend(absent.into_iter().map(|key| Entry { key, siblings: Vec::new() }));
            let targets: Vec<Key> = entries
                .iter()
                .map(|it| self.source.target_of(it.key.clone()).within(self.cluster.namespace()))
                .collect();
            let mut copies = self.reader.entries_of(targets.clone()).peekable();
            let tolerance_ms = if self.session.has_exact_expiries() { 0 } else { INEXACT_EXPIRY_MS };
            for (entry, target) in entries.iter().zip(targets) {
                let copy =
                    copies.next_if(|copy| !copy.as_ref().is_ok_and(|it| it.key != target)).transpose()?;
                // The bytes of the original have been counted.
                let uncounted = copy.as_ref().map_or(0, Entry::bytes).saturating_sub(entry.bytes());
                self.source.options.limits.pace.take(uncounted);
                let how = difference(
                    entry.siblings.first(),
                    copy.as_ref().map_or(&[], |it| &it.siblings),
                    tolerance_ms,
                )?;
                self.suspects.extend(how.map(|how| (SourceKey::of(&entry.key), how)));
            }
        }
        Ok((keys, bytes))
    }

    /// If there are at least `count` suspects, reports the ones that stay different.
    fn report_from(&mut self, count: usize) -> Result<()> {
        if self.suspects.len() < count {
            return Ok(());
        }
        for pause in PAUSES {
            if !self.suspects.is_empty() {
                thread::sleep(pause);
                self.session.ask(std::mem::take(&mut self.suspects).into_keys().collect());
                self.compare_asked()?;
            }
        }
        let reported = std::mem::take(&mut self.suspects)
            .into_iter()
            .try_for_each(|(key, how)| (self.report)(DifferentKey { key, how }));
        reported.map_err(|error| err!(Local, "{error}"))
    }
}

fn difference(
    original: Option<&Sibling>,
    copies: &[Sibling],
    tolerance_ms: u64,
) -> Result<Option<Difference>> {
    let is_near = |a: Option<u64>, b: Option<u64>| {
        a == b || a.zip(b).is_some_and(|(a, b)| a.abs_diff(b) <= tolerance_ms)
    };
    let expiry = |it: &Sibling| it.expires_ms.map_or("never".to_owned(), |at_ms| format!("at {at_ms} ms"));
    Ok(Some(match (original, copies) {
        (None, []) => return Ok(None),
        (None, _) => ("extra", "only the cluster has it".to_owned()),
        (Some(_), []) => ("missing", "only the source has it".to_owned()),
        (Some(original), [copy]) if original.value.kind() != copy.value.kind() => (
            "type",
            format!(
                "it is a {} in the source, and a {} in the cluster",
                original.value.type_name(),
                copy.value.type_name()
            ),
        ),
        (Some(original), [copy]) if !is_same(&original.value, &copy.value)? => {
            ("value", "its values differ".to_owned())
        }
        (Some(original), [copy]) if !is_near(original.expires_ms, copy.expires_ms) => (
            "expiry",
            format!("it expires {} in the source, and {} in the cluster", expiry(original), expiry(copy)),
        ),
        (Some(_), [_]) => return Ok(None),
        (Some(_), _) => ("value", "it has siblings in the cluster".to_owned()),
    }))
}

fn is_same(original: &Value, copy: &Value) -> Result<bool> {
    match (original, copy) {
        (Value::String(a), Value::String(b))
            if a.starts_with(b"HYLL") && a.len().min(b.len()) > CACHED_COUNT.end =>
        {
            Ok(a[..CACHED_COUNT.start] == b[..CACHED_COUNT.start]
                && a[CACHED_COUNT.end..] == b[CACHED_COUNT.end..])
        }
        _ if original.kind() == ValueType::Stream => Ok(original.fingerprint()? == copy.fingerprint()?
            && lasting_state(original)? == lasting_state(copy)?),
        _ => original.equals(copy),
    }
}

/// The state of a stream without the idle times of its consumers, which each poll changes.
fn lasting_state(stream: &Value) -> Result<StreamState> {
    let mut state = stream.stream_state()?.unwrap_or_default();
    state
        .groups
        .values_mut()
        .flat_map(|group| group.consumers.values_mut())
        .for_each(|times| *times = Default::default());
    Ok(state)
}
