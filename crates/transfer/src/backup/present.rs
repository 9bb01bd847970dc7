//! Compares what a keyspace holds with the backup that is restored into it. Unless the two are merged, it may hold only keys and values of
//! the backup. So an interrupted restore passes, and needs no state.

use super::{
    error::{BackupError, Result},
    record::Content,
    record_spool::RecordSpool,
};
use crate::{Digest, Entry, Key, Sibling, entry::now_ms, reader::Stream};
use bytes::Bytes;
use clockwise_commands::limits::UNPAGED_BYTES;
use clockwise_wire::glob::Pattern;
use std::{cmp::Ordering, iter::Peekable};

/// What a key counts towards the size of its namespace, besides its name and value.
const KEY_OVERHEAD_BYTES: i64 = 64;

/// What a restore does with the keys that are there.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum RestoreMode {
    /// There may be none but those of the backup.
    #[default]
    Fill,
    /// Those with a name of the backup are overwritten.
    Merge,
    /// All stay.
    OnlyMissing,
    /// All keys of one namespace are replaced at once.
    Replace,
}

/// The most keys that a comparison names of each kind.
const EXAMPLES: usize = 10;

/// How the keys that a restore covers differ from the backup. Each kind has its number, and the first keys.
#[derive(Clone, Debug, Default, serde::Serialize)]
pub struct Differences {
    /// Only the backup has them.
    pub missing: (u64, Vec<String>),
    /// They have other values.
    pub changed: (u64, Vec<String>),
    /// Only the cluster has them.
    pub extra: (u64, Vec<String>),
}

/// The result for one keyspace.
#[derive(Default)]
pub(super) struct Comparison {
    pub(super) differences: Differences,
    /// The extra keys, if they are to be deleted.
    pub(super) extra: Option<RecordSpool>,
}

fn note((count, first): &mut (u64, Vec<String>), key: &Key, title: &str) {
    *count += 1;
    if first.len() < EXAMPLES {
        first.push(if key.namespace().is_some() { format!("{key} in {title}") } else { key.to_string() });
    }
}

impl std::ops::AddAssign<Differences> for Differences {
    fn add_assign(&mut self, other: Differences) {
        for (own, more) in [
            (&mut self.missing, other.missing),
            (&mut self.changed, other.changed),
            (&mut self.extra, other.extra),
        ] {
            own.0 += more.0;
            own.1.extend(more.1);
            own.1.truncate(EXAMPLES);
        }
    }
}

/// The entries of one keyspace that are not compared yet.
pub(super) struct PresentEntries {
    rest: Peekable<Stream<(Entry, Digest)>>,
    /// The keyspace, for messages.
    title: String,
    mode: RestoreMode,
    /// The bytes that a namespace may still grow by. `None`: any number.
    room_bytes: Option<i64>,
    /// The keys that are restored. `None`: all.
    pattern: Option<Pattern>,
    found: Comparison,
    /// Why the keyspace cannot be read, which must not stop a merge.
    failure: Option<crate::Error>,
}

impl PresentEntries {
    pub(super) fn new(rest: Stream<(Entry, Digest)>, title: String, mode: RestoreMode) -> PresentEntries {
        PresentEntries {
            rest: rest.peekable(),
            title,
            mode,
            room_bytes: None,
            pattern: None,
            found: Comparison::default(),
            failure: None,
        }
    }

    /// Also refuses a backup whose matching keys need more room.
    pub(super) fn with_room(self, room_bytes: Option<i64>, pattern: Option<Bytes>) -> PresentEntries {
        PresentEntries { room_bytes, pattern: pattern.map(Pattern::new), ..self }
    }

    /// Also keeps the names of the extra keys.
    pub(super) fn keeping_extra(mut self, keeps: bool) -> PresentEntries {
        self.found.extra = keeps.then(RecordSpool::default);
        self
    }

    /// Passes the keys before that of the backup's next entry, or all. Returns the present entry of that key.
    fn advance_to(&mut self, next: Option<&Key>) -> Result<Option<Entry>> {
        let order = |found: &Entry| next.map(|it| found.key.cmp(&it.clone().within(found.key.namespace())));
        while self.failure.is_none()
            && let Some(read) = self
                .rest
                .next_if(|read| !matches!(read, Ok((it, _)) if order(it).is_some_and(Ordering::is_gt)))
        {
            match read {
                Ok((found, _)) if order(&found).is_some_and(Ordering::is_eq) => return Ok(Some(found)),
                Ok(_) if self.mode == RestoreMode::Fill => return Err(self.occupied()),
                Ok((found, _)) => self.note_extra(&found.key)?,
                Err(error) if self.mode == RestoreMode::Fill => return Err(error.into()),
                Err(error) => self.failure = Some(error),
            }
        }
        Ok(None)
    }

    fn note_extra(&mut self, key: &Key) -> Result<()> {
        note(&mut self.found.differences.extra, key, &self.title);
        self.found.extra.iter_mut().try_for_each(|all| all.push(key, Content::Deleted))
    }

    /// Takes the backup's next entry for this keyspace.
    pub(super) fn compare(&mut self, entry: Entry) -> Result<()> {
        let (Entry { key, siblings }, found) = (&entry, self.advance_to(Some(&entry.key))?);
        let is_written = is_live(&entry) && self.pattern.as_ref().is_none_or(|it| it.matches(key.name()));
        match &found {
            Some(found) if are_among(&found.siblings, siblings)? => {}
            Some(_) if self.mode == RestoreMode::Fill => return Err(self.occupied()),
            Some(_) if is_written => note(&mut self.found.differences.changed, key, &self.title),
            // The value of the backup has expired.
            Some(found) => self.note_extra(&found.key)?,
            None if is_written => note(&mut self.found.differences.missing, key, &self.title),
            None => {}
        }
        let size = |entry: &Entry| KEY_OVERHEAD_BYTES + entry.bytes() as i64;
        let added_bytes = match (found, self.mode) {
            (None, _) | (_, RestoreMode::Replace) => size(&entry),
            (Some(found), RestoreMode::Merge) => size(&entry) - size(&found),
            _ => 0,
        };
        // A large value is loaded beside the one that it replaces.
        let is_beside = self.mode == RestoreMode::Merge && entry.bytes() > UNPAGED_BYTES;
        let needed_bytes = if is_beside { size(&entry) } else { added_bytes };
        if is_written { self.take_room(needed_bytes, added_bytes) } else { Ok(()) }
    }

    /// Whether the keyspace has a key that is not compared yet.
    pub(super) fn has_keys(&mut self) -> bool {
        self.rest.peek().is_some()
    }

    /// The values that the key of the backup's next entry has in the keyspace.
    pub(super) fn siblings_of(&mut self, entry: &Entry) -> Result<Vec<Sibling>> {
        let found = self.advance_to(Some(&entry.key))?;
        self.failure.clone().map_or(Ok(found.map_or_default(|it| it.siblings)), |error| Err(error.into()))
    }

    fn take_room(&mut self, needed_bytes: i64, added_bytes: i64) -> Result<()> {
        let fits = self.room_bytes.is_none_or(|room| needed_bytes <= room.max(0));
        self.room_bytes = self.room_bytes.map(|room| room.saturating_sub(added_bytes));
        if !fits {
            return Err(BackupError::Failed(format!(
                "the backup does not fit into {}, and nothing was written. Raise its --max-size with \
                 `clockwise namespace set`. If it is a cache that evicts, --allow-eviction restores all the same",
                self.title
            )));
        }
        Ok(())
    }

    /// The backup has no further entry for this keyspace. The inner error: the keyspace cannot be read.
    pub(super) fn finish(mut self) -> Result<crate::Result<Comparison>> {
        self.advance_to(None)?;
        Ok(self.failure.map_or(Ok(self.found), Err))
    }

    fn occupied(&self) -> BackupError {
        BackupError::Failed(format!(
            "{} has keys or values that are not from this backup. To continue an interrupted restore, \
             name its backup with --id. With --only-missing, all keys that exist stay as they are. \
             With --merge, the keys of the backup replace those of the same name, and the others stay. \
             With --namespace NAME --replace, a namespace is set back to the backup",
            self.title
        ))
    }
}

fn is_live(entry: &Entry) -> bool {
    entry.siblings.iter().any(|it| it.expires_ms.is_none_or(|at_ms| at_ms > now_ms()))
}

/// Whether each of the values that were `found` is one of the `saved` ones.
pub(super) fn are_among(found: &[Sibling], saved: &[Sibling]) -> crate::Result<bool> {
    for sibling in found {
        let alike = saved.iter().filter(|it| it.expires_ms == sibling.expires_ms);
        if !alike
            .map(|it| it.value.equals(&sibling.value))
            .collect::<crate::Result<Vec<_>>>()?
            .contains(&true)
        {
            return Ok(false);
        }
    }
    Ok(true)
}
