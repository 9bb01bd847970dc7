//! Compares what a keyspace holds with the backup that is restored into it. Unless the two are merged, it may hold only keys and values of
//! the backup. So an interrupted restore passes, and needs no state.

use super::error::{BackupError, Result};
use crate::{Digest, Entry, Sibling, entry::now_ms, reader::Stream};
use std::iter::Peekable;

/// The entries of one keyspace that are not compared yet.
pub(super) struct PresentEntries {
    rest: Peekable<Stream<(Entry, Digest)>>,
    /// The keyspace, for messages.
    title: String,
    merges: bool,
    /// The keys that have a value which the backup replaces. `None`: the keyspace cannot be read, which must not stop a merge.
    overwritten: Option<u64>,
}

impl PresentEntries {
    pub(super) fn new(rest: Stream<(Entry, Digest)>, title: String, merges: bool) -> PresentEntries {
        PresentEntries { rest: rest.peekable(), title, merges, overwritten: Some(0) }
    }

    /// Takes the backup's next entry for this keyspace.
    pub(super) fn compare(&mut self, Entry { key, siblings }: Entry) -> Result<()> {
        let beside = |found: &Entry| key.clone().within(found.key.namespace());
        while let Some(count) = self.overwritten
            && let Some(next) = self.rest.next_if(|next| !matches!(next, Ok((it, _)) if it.key > beside(it)))
        {
            match next {
                Err(_) if self.merges => self.overwritten = None,
                Err(error) => return Err(error.into()),
                Ok((found, _)) if found.key == beside(&found) && are_among(&found.siblings, &siblings)? => {}
                Ok(_) if !self.merges => return Err(self.occupied()),
                Ok((found, _)) => {
                    let is_live =
                        siblings.iter().any(|it| it.expires_ms.is_none_or(|at_ms| at_ms > now_ms()));
                    self.overwritten = Some(count + u64::from(is_live && found.key == beside(&found)));
                }
            }
        }
        Ok(())
    }

    /// The backup has no further entry for this keyspace. Returns how many keys it overwrites with other values, if that is known.
    pub(super) fn finish(mut self) -> Result<Option<u64>> {
        if !self.merges && self.rest.next().transpose()?.is_some() {
            Err(self.occupied())
        } else {
            Ok(self.overwritten)
        }
    }

    fn occupied(&self) -> BackupError {
        BackupError::Failed(format!(
            "{} has keys or values that are not from this backup. To continue an interrupted restore, \
             name its backup with --id. With --only-missing, all keys that exist stay as they are. \
             With --merge, the keys of the backup replace those of the same name, and the others stay",
            self.title
        ))
    }
}

fn are_among(found: &[Sibling], saved: &[Sibling]) -> crate::Result<bool> {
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
