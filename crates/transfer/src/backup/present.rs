//! Compares what a keyspace holds with the backup that is restored into it. Unless the two are merged, it may hold only keys and values of
//! the backup. So an interrupted restore passes, and needs no state.

use super::error::{BackupError, Result};
use crate::{Digest, Entry, Sibling, entry::now_ms, reader::Stream};
use bytes::Bytes;
use clockwise_commands::limits::UNPAGED_BYTES;
use clockwise_wire::glob::Pattern;
use std::iter::Peekable;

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
    /// The keys that have a value which the backup replaces. `None`: the keyspace cannot be read, which must not stop a merge.
    overwritten: Option<u64>,
}

impl PresentEntries {
    pub(super) fn new(rest: Stream<(Entry, Digest)>, title: String, mode: RestoreMode) -> PresentEntries {
        PresentEntries {
            rest: rest.peekable(),
            title,
            mode,
            room_bytes: None,
            pattern: None,
            overwritten: Some(0),
        }
    }

    /// Also refuses a backup whose matching keys need more room.
    pub(super) fn with_room(self, room_bytes: Option<i64>, pattern: Option<Bytes>) -> PresentEntries {
        PresentEntries { room_bytes, pattern: pattern.map(Pattern::new), ..self }
    }

    /// Takes the backup's next entry for this keyspace.
    pub(super) fn compare(&mut self, entry: Entry) -> Result<()> {
        let (Entry { key, siblings }, merges) = (&entry, self.mode != RestoreMode::Fill);
        let is_written = is_live(&entry) && self.pattern.as_ref().is_none_or(|it| it.matches(key.name()));
        let size = |entry: &Entry| KEY_OVERHEAD_BYTES + entry.bytes() as i64;
        let mut added_bytes = size(&entry);
        let beside = |found: &Entry| key.clone().within(found.key.namespace());
        while let Some(count) = self.overwritten
            && let Some(next) = self.rest.next_if(|next| !matches!(next, Ok((it, _)) if it.key > beside(it)))
        {
            if let Ok((found, _)) = &next
                && found.key == beside(found)
            {
                added_bytes = if self.mode == RestoreMode::Merge { added_bytes - size(found) } else { 0 };
            }
            match next {
                Err(_) if merges => self.overwritten = None,
                Err(error) => return Err(error.into()),
                Ok((found, _)) if found.key == beside(&found) && are_among(&found.siblings, siblings)? => {}
                Ok(_) if !merges => return Err(self.occupied()),
                Ok((found, _)) => {
                    self.overwritten = Some(count + u64::from(is_written && found.key == beside(&found)));
                }
            }
        }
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
        let beside = |found: &Entry| entry.key.clone().within(found.key.namespace());
        while let Some(next) = self.rest.next_if(|next| !matches!(next, Ok((it, _)) if it.key > beside(it))) {
            let (found, _) = next?;
            if found.key == beside(&found) {
                return Ok(found.siblings);
            }
        }
        Ok(Vec::new())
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

    /// The backup has no further entry for this keyspace. Returns how many keys it overwrites with other values, if that is known.
    pub(super) fn finish(mut self) -> Result<Option<u64>> {
        if self.mode == RestoreMode::Fill && self.rest.next().transpose()?.is_some() {
            Err(self.occupied())
        } else {
            Ok(self.overwritten)
        }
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
