//! The commands on several keys of a slot, inside one change: moves, and the commands that otherwise go in steps.

use super::{Abort, key_uses::database_of, siblings::ValueUse, state::Executor, value::change_value};
use crate::{
    Change, ChangeResult, Draft, Exceeded, Fault, Rename, Step, StepOutcome, Steps,
    collection::{Collection, ValueType, needs_pages, segments},
    compound::{Extent, SAME_KEY, restore::check_long_string},
    items::moves::Move,
    limits::{COPIED_BYTES_PER_WORK, PORTION_WORK, SCRIPT_STEP_WORK, UNPAGED_BYTES},
    reply::{error, integer},
    string_value::StringReader,
};
use alloc::vec::Vec;
use bytes::Bytes;
use clockwise_core::{
    Knob,
    changes::{change::Entry, pages::generation_of},
    knob,
    records::key,
};
use clockwise_wire::{
    error::WireError,
    resp::{Args, Reply},
};

/// How many members a step looks up together. Every kind of change may name so many.
const MEMBERS_AT_ONCE: Knob = knob!(MEMBERS_AT_ONCE, 1_024, 1..=4);

impl Executor<'_> {
    /// Runs all steps of a command.
    pub(super) fn steps(&mut self, mut steps: Steps) -> Result<Reply, Abort> {
        if let Steps::Rename(rename) = &steps {
            return self.rename(rename);
        }
        let is_script = self.run.is_none();
        let most_pauses = self.slot.limits().pauses;
        let mut outcome = StepOutcome::Begun;
        let usage = if let Steps::SetNew(_) = steps {
            ValueUse::Test
        } else {
            ValueUse::of_source(steps.stores_sources())
        };
        if let Steps::Derive(derivation) = &mut steps
            && let Some((source, selection)) = derivation.selection_in_pages()
        {
            match self.on_for(source, usage, |draft| selection.of(draft))? {
                Ok(selected) => derivation.take_selected(selected),
                Err(failure) => return Ok(Reply::from(&failure)),
            }
        }
        loop {
            self.limit_work()?;
            outcome = match steps.next(outcome) {
                // A pattern of `SORT` names this key. The client's server can run the steps.
                Step::Read(key) if !is_script && !self.slot.contains(&key) => {
                    return Err(Abort::Fault(Fault::TooLarge));
                }
                Step::Read(key) => match self.on_for(&key, usage, |draft| read(draft, steps.extent())) {
                    Ok(Ok(value)) => StepOutcome::Value(value),
                    Ok(Err(failure)) => return Ok(Reply::from(&failure)),
                    // This run is lost. It goes on, so that the keys which the patterns name are loaded together.
                    Err(Abort::Fault(Fault::Unavailable)) if matches!(steps, Steps::Sort(_)) => {
                        StepOutcome::Value(None)
                    }
                    Err(abort) => return Err(abort),
                },
                _ if self.slot.fault().is_some() => return Err(self.fault()),
                Step::Change(key, change) => StepOutcome::Changed(self.write(&key, change)?),
                Step::Pause if !is_script && self.pauses == most_pauses => {
                    return Err(Abort::Exceeds(Exceeded::Comparisons(
                        (most_pauses + 1) * PORTION_WORK.get(),
                    )));
                }
                Step::Pause => {
                    self.pauses += 1;
                    StepOutcome::Begun
                }
                Step::Reply(reply) => return Ok(reply),
            };
        }
    }

    fn write(&mut self, key: &Bytes, change: Change) -> Result<ChangeResult, Abort> {
        if let Err(refusal) = check_long_string(&change, key) {
            return Ok(Reply::from(&refusal).into());
        }
        if !matches!(change, Change::Put { .. }) {
            return self.change(key, change);
        }
        // In one draft, so that the batch does not count the value beside its pages.
        let stored =
            self.on_for(key, ValueUse::of_change(&change), |draft| match change_value(change, draft) {
                reply @ (Reply::Integer(1) | Reply::Simple(_)) => split(draft).map(|()| reply),
                refusal => Ok(refusal),
            })?;
        stored.map(ChangeResult::from).map_err(|_| Abort::Exceeds(Exceeded::WrittenBytes(UNPAGED_BYTES)))
    }

    /// `RENAME`, `RENAMENX` and `MOVE`. The pages of a large collection stay where they are.
    fn rename(&mut self, rename: &Rename) -> Result<Reply, Abort> {
        let Rename { from, to, database, only_new, .. } = rename;
        if database.is_some() && from == to {
            return Ok(error(SAME_KEY));
        }
        let Some(entry) = self.on(from, |draft| draft.entry().cloned())? else {
            return Ok(rename.without_source());
        };
        if from == to || *only_new && self.on_for(to, ValueUse::Test, |draft| draft.exists())? {
            return Ok(rename.reply(false));
        }
        self.on(from, |draft| draft.delete())?;
        self.on_for(to, ValueUse::Replace, |draft| draft.adopt(entry))?
            .map_err(|_| Abort::Fault(Fault::OtherSlot))?;
        Ok(rename.reply(true))
    }

    /// Moves an element or a member to another key, with the checks of Redis in their order.
    pub(super) fn move_item(&mut self, source: &Bytes, item: Move) -> Result<Reply, Abort> {
        let destination = &key::stored(database_of(source), item.destination);
        if !key::is_namespaced(source) {
            // Siblings must refuse the move before the item is taken.
            self.on(destination, |_| ())?;
        }
        let (start, mut middle) = (self.messages.bytes(), 0);
        let mut call = |key: &Bytes, name: &str, rest: Option<&Bytes>| {
            middle = self.messages.bytes();
            let words = [name.as_bytes(), key::name(key), rest.map_or(&[], |rest| rest)];
            self.args(key, &Args::from_slices(&words[..2 + usize::from(rest.is_some())]))
        };
        match call(source, item.length, None)? {
            Reply::Integer(0) => {
                return Ok(if item.member.is_some() { integer(0usize) } else { Reply::Null });
            }
            failed @ Reply::Error(_) => return Ok(failed),
            _ => {}
        }
        if let failed @ Reply::Error(_) = call(destination, item.length, None)? {
            self.has_wrong_destination = true;
            return Ok(failed);
        }
        let taken = call(source, item.take, item.member.as_ref())?;
        let moved = match (&taken, &item.member) {
            (Reply::Bulk(moved), _) | (Reply::Integer(1), Some(moved)) => moved,
            _ => return Ok(taken),
        };
        match call(destination, item.add, Some(moved))? {
            // The item must not get lost. A destination of the right type fails only at a limit.
            Reply::Error(_) => Err(Abort::Fault(Fault::TooLarge)),
            _ => {
                // Redis notifies of the push before the pop.
                if item.member.is_none() {
                    self.messages.rotate(start, middle);
                }
                Ok(taken)
            }
        }
    }
}

/// The value for a step.
fn read(draft: &mut Draft, extent: Extent<'_>) -> Result<Option<Entry>, WireError> {
    if let (Some(length), Extent::Whole | Extent::String) =
        (draft.entry().and_then(segments::length_of), extent)
    {
        let all = StringReader::of(draft)?.segments()?;
        draft.charge(all.stored_bytes() + length / COPIED_BYTES_PER_WORK);
        return Ok(Some(all.into_entry(draft.expires_ms())));
    }
    let value = match (draft.entry().filter(|entry| generation_of(entry).is_some()), extent) {
        (Some(root), Extent::Whole) => Some(draft.whole(ValueType::of(root))?.into_entry(root.expires_ms)),
        (Some(root), Extent::Members(members)) => {
            let (all, mut found) = (draft.entries(ValueType::of(root))?, Vec::new());
            for some in members.to_vec().chunks(MEMBERS_AT_ONCE.get()) {
                found.extend(all.get_all(some.iter().map(|item| item.key))?.into_iter().flatten());
            }
            Some(Collection::pack(ValueType::of(root), found)?.into_entry(root.expires_ms))
        }
        _ => draft.entry().cloned(),
    };
    draft.charge(SCRIPT_STEP_WORK * value.as_ref().map_or(0, |entry| entry.bytes.len()));
    Ok(value)
}

/// Gives a large result of a step its own pages.
fn split(draft: &mut Draft) -> Result<(), WireError> {
    draft
        .entry()
        .and_then(Collection::of)
        .filter(needs_pages)
        .map_or(Ok(()), |collection| draft.store(collection))
}
