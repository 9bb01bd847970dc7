//! The value of a key while commands change it one after another, before any of that is stored.

use super::{Change, Look, RunScript, Said, edit::Edit};
use crate::limits::DRAFT_BYTES;
use bytes::{Bytes, BytesMut};
use clockwise_core::change::{Effect, Entry};

/// See the module.
#[derive(Clone, Debug)]
pub struct Draft {
    value: Option<Entry>,
    existed: bool,
    changed: bool,
    /// Bytes that the commands have written or copied. Limits the time that one change takes.
    work: usize,
    wall_ms: u64,
}

impl Draft {
    /// Begins with the stored value. `wall_ms`: the time at which all commands take effect, in wall-clock milliseconds.
    pub fn new(old: Option<&Entry>, wall_ms: u64) -> Draft {
        Draft { value: old.cloned(), existed: old.is_some(), changed: false, work: 0, wall_ms }
    }

    /// The value as the next command sees it.
    pub fn value(&self) -> Option<&Entry> {
        self.value.as_ref()
    }

    /// The time at which all commands take effect, in wall-clock milliseconds.
    pub fn wall_ms(&self) -> u64 {
        self.wall_ms
    }

    /// Applies one more command. `None`: together the commands write too much, so nothing of them may be stored.
    pub fn apply(&mut self, change: Change, run: RunScript) -> Option<Said> {
        let said = match (Edit::of(&change), &change) {
            (Some(edit), _) => self.edit(edit),
            // A part that shares the value would make the next edit copy all of it.
            (None, Change::Look(look @ Look::Slice(_))) => match look.answer(self.value(), self.wall_ms) {
                Said::Bytes(part) => Said::Bytes(Bytes::copy_from_slice(&part)),
                said => said,
            },
            (None, _) => self.replace(change, run),
        };
        (self.work <= DRAFT_BYTES).then_some(said)
    }

    /// Changes the value in place. It is copied only while the store or an answer shares it.
    fn edit(&mut self, edit: Edit<'_>) -> Said {
        let existed = self.value.is_some();
        let (bytes, expires_ms) =
            self.value.take().map_or((Bytes::new(), None), |it| (it.bytes, it.expires_ms));
        let mut bytes = bytes.try_into_mut().unwrap_or_else(|shared| {
            self.work += shared.len();
            BytesMut::from(&shared[..])
        });
        let before = bytes.len();
        let (said, changed) = edit.apply(&mut bytes);
        self.work += match edit {
            Edit::Overwrite(_, part) => part.len().max(bytes.len() - before),
            _ => bytes.len() - before,
        };
        self.changed |= changed;
        self.value = (existed || changed).then(|| Entry { bytes: bytes.freeze(), expires_ms });
        said
    }

    fn replace(&mut self, change: Change, run: RunScript) -> Said {
        // A new expiry moves no bytes, and scripts have limits of their own.
        let is_new = matches!(change, Change::Set { .. });
        let (said, effect) = change.apply(self.value.as_ref(), self.wall_ms, run);
        self.changed |= effect != Effect::None;
        match effect {
            Effect::None => {}
            Effect::Delete => self.value = None,
            Effect::Set(new) => {
                self.work += if is_new { new.bytes.len() } else { 0 };
                let wall_ms = self.wall_ms;
                self.value = Some(new).filter(|new| new.expires_ms.is_none_or(|at_ms| at_ms > wall_ms));
            }
        }
        said
    }

    /// What all commands together do to the stored value.
    pub fn effect(self) -> Effect {
        match self.value {
            _ if !self.changed => Effect::None,
            Some(value) => Effect::Set(value),
            None if self.existed => Effect::Delete,
            None => Effect::None,
        }
    }
}
