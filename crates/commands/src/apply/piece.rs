//! Applies a piece if the keys that it uses are as the earlier pieces have left them, and reports how it leaves them.

use crate::{
    ChangeResult, Exceeded,
    change::piece::{KeyNote, OVERTAKEN, TRUNCATED, envelope_bytes, wrap},
    limits::ChangeLimits,
};
use alloc::{collections::BTreeMap, vec::Vec};
use bytes::Bytes;
use clockwise_core::{
    changes::change::{Changed, Channel, Conditions, Effect, Entry, KeyHistory, Target, Unavailable, View},
    changes::pages::name_hash,
    records::key::StoredKey,
};
use core::cell::RefCell;

/// Notes the keys of clients that a change uses. Pages need no note: each write of one changes its root.
struct RecordingView<'a> {
    view: &'a dyn View,
    found: RefCell<BTreeMap<Bytes, Option<Entry>>>,
    /// Passed on only if the piece is applied.
    overwritten: RefCell<Vec<(Bytes, Option<Entry>)>>,
}

impl View for RecordingView<'_> {
    fn get(&self, key: &Bytes) -> Result<Option<Entry>, Unavailable> {
        let entry = self.view.get(key)?;
        if StoredKey::parse(key) != StoredKey::Internal {
            self.found.borrow_mut().insert(key.clone(), entry.clone());
        }
        Ok(entry)
    }

    fn peek(&self, key: &Bytes) -> Result<Option<Entry>, Unavailable> {
        self.view.peek(key)
    }

    fn history(&self, key: &Bytes) -> Result<KeyHistory, Unavailable> {
        self.view.history(key)
    }

    fn subscribers(&self, channel: &Channel) -> Result<u32, Unavailable> {
        self.view.subscribers(channel)
    }

    fn begin_long_run(&self) -> Result<(), Unavailable> {
        self.view.begin_long_run()
    }

    fn overwrite(&self, key: &Bytes, value: Option<Entry>) {
        self.overwritten.borrow_mut().push((key.clone(), value));
    }
}

/// `apply_change` applies the contents of the envelope.
pub(super) fn apply(
    (notes, change): (Vec<KeyNote>, Bytes),
    target: Target<'_>,
    conditions: Conditions,
    apply_change: &dyn Fn(&Bytes, Target<'_>) -> Changed,
) -> Changed {
    let found = RefCell::new([(target.key.clone(), target.old.cloned())].into());
    let view = RecordingView { view: target.others, found, overwritten: RefCell::default() };
    let changed = apply_change(&change, Target { others: &view, ..target });
    if ChangeResult::is_too_large(&changed.reply) || changed.reply == ChangeResult::Conflict.encode() {
        return changed;
    }
    let refuse = |result: ChangeResult| Changed::new(Effect::None, result.encode());
    let expected: BTreeMap<u64, KeyNote> = notes.into_iter().map(|note| (note.hash, note)).collect();
    let others = changed.others.iter().map(|(key, effect)| (key, effect));
    let effects: BTreeMap<&Bytes, &Effect> = others.chain([(target.key, &changed.effect)]).collect();
    let mut report = Vec::new();
    for (key, old) in view.found.into_inner() {
        let (new, is_written) = match effects.get(&key) {
            Some(Effect::Set(new)) => (Some(new), true),
            Some(Effect::Delete) => (None, true),
            _ => (old.as_ref(), false),
        };
        let hash = name_hash(&key);
        // The transaction may have read this value, and another client may have changed it since.
        if is_written && old.is_some() && expected.contains_key(&TRUNCATED) && !expected.contains_key(&hash) {
            return refuse(ChangeResult::too_large(change, Exceeded::Keys(expected.len()).text()));
        }
        let is_overtaken = expected.get(&hash).is_some_and(|note| {
            let is_due = (1..=conditions.wall_ms).contains(&note.expires_ms);
            // An expiry alone does harm only if the piece brings back a part of the value, without the expiry.
            let revives =
                is_due && new.is_some_and(|new| new.expires_ms.is_none() && (new.typed || note.is_read));
            let has_expired = is_due && old.is_none();
            revives || note.is_read && !has_expired && note.digest != old.as_ref().map_or(0, Entry::digest)
        });
        if is_overtaken {
            return refuse(ChangeResult::error(OVERTAKEN));
        }
        let (digest, expires_ms) = new.map_or((0, 0), |new| (new.digest(), new.expires_ms.unwrap_or(0)));
        report.push(KeyNote { hash, digest, expires_ms, is_read: false, is_written });
    }
    let most_bytes = ChangeLimits::get().change_bytes;
    if changed.reply.len() + envelope_bytes(report.len()) > most_bytes {
        return refuse(ChangeResult::too_large(change, Exceeded::ReplyBytes(most_bytes).text()));
    }
    view.overwritten.into_inner().into_iter().for_each(|(key, value)| target.others.overwrite(&key, value));
    Changed { reply: wrap(&report, &changed.reply), unstored_bytes: 0, ..changed }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_truncated_envelope_lets_a_piece_replace_only_values_that_have_a_note() {
        let (key, old) = (Bytes::from("k"), Entry::string("v".into(), None));
        let deletes = |hashes: &[u64]| {
            let notes = hashes.iter().map(|&hash| KeyNote { hash, ..KeyNote::default() }).collect();
            let target = Target { key: &key, ..Target::alone(Some(&old)) };
            let delete = |_: &Bytes, _: Target<'_>| {
                Changed::new(Effect::Delete, ChangeResult::from(crate::reply::ok()).encode())
            };
            apply((notes, Bytes::new()), target, Conditions::at(1), &delete).effect == Effect::Delete
        };
        assert!(deletes(&[]) && deletes(&[TRUNCATED, name_hash(&key)]) && !deletes(&[TRUNCATED]));
    }
}
