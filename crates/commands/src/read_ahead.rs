//! Asks for the existence of many keys at once. Each question of a long script switches threads, or runs the script again.

use alloc::{sync::Arc, vec::Vec};
use bytes::Bytes;
use clockwise_core::{
    Knob,
    changes::change::{Unavailable, View},
    knob,
};

/// The most keys in one question.
const WINDOW_KEYS: Knob = knob!(WINDOW_KEYS, 1_024, 1..=4);

/// Keys that a change is likely to delete one after another: those that it has listed, or those of one command.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReadAhead {
    keys: Arc<Vec<Bytes>>,
    /// The position of the key that is expected next.
    next: usize,
    /// Whether the first keys exist.
    known: Vec<bool>,
}

impl ReadAhead {
    pub(crate) fn new(keys: Vec<Bytes>) -> ReadAhead {
        ReadAhead { keys: Arc::new(keys), next: 0, known: Vec::new() }
    }

    /// The window grows with the keys that came as expected, so the batch gets few keys in vain.
    pub(crate) fn exists(&mut self, key: &Bytes, view: &dyn View) -> Result<bool, Unavailable> {
        // The change knows some keys already, such as that of its request.
        let Some(skipped) = self.keys[self.next..].iter().take(8).position(|it| it == key) else {
            return view.exists(key);
        };
        self.next += skipped + 1;
        if self.known.len() < self.next {
            let end = self.keys.len().min(self.next + self.next.min(WINDOW_KEYS.get()));
            self.known.extend(view.exist(&self.keys[self.known.len()..end])?);
        }
        Ok(self.known[self.next - 1])
    }
}
