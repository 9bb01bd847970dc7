//! Compares what a keyspace holds with the backup that is restored into it. It may hold only keys and values of the backup. So an
//! interrupted restore passes, and needs no state.

use super::error::{BackupError, Result};
use crate::{Digest, Entry, reader::Stream};

/// The entries of one keyspace that are not compared yet.
pub(super) struct PresentEntries {
    next: Option<Entry>,
    rest: Stream<(Entry, Digest)>,
    /// The keyspace, for messages.
    title: String,
}

impl PresentEntries {
    pub(super) fn new(mut rest: Stream<(Entry, Digest)>, title: String) -> Result<PresentEntries> {
        Ok(PresentEntries { next: rest.next().transpose()?.map(|(entry, _)| entry), rest, title })
    }

    /// Takes the backup's next entry for this keyspace.
    pub(super) fn compare(&mut self, Entry { key, siblings }: Entry) -> Result<()> {
        let Some(found) = &self.next else { return Ok(()) };
        let key = key.within(found.key.namespace());
        if found.key > key {
            return Ok(());
        }
        for sibling in &found.siblings {
            let alike = siblings.iter().filter(|it| found.key == key && it.expires_ms == sibling.expires_ms);
            if !alike
                .map(|it| it.value.equals(&sibling.value))
                .collect::<crate::Result<Vec<_>>>()?
                .contains(&true)
            {
                return Err(self.occupied());
            }
        }
        self.next = self.rest.next().transpose()?.map(|(entry, _)| entry);
        Ok(())
    }

    /// The backup has no further entry for this keyspace.
    pub(super) fn finish(self) -> Result<()> {
        if self.next.is_some() { Err(self.occupied()) } else { Ok(()) }
    }

    fn occupied(&self) -> BackupError {
        BackupError::Failed(format!(
            "{} has keys or values that are not from this backup. To continue an interrupted restore, \
             name its backup with --id. With --merge, the keys of the backup replace those of the same name, and the others stay",
            self.title
        ))
    }
}
