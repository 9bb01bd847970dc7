//! The state of one run of a change, and its access to the keys of the slot.

use super::{Abort, RunScript, notifications::Notifier, siblings::ValueUse};
use crate::{Draft, Exceeded, SlotDraft};
use alloc::boxed::Box;
use bytes::Bytes;
use clockwise_core::{
    changes::change::{Effect, Entry},
    changes::events::Messages,
    records::key,
};

/// One run of a change, or of one command of a script.
pub(super) struct Executor<'a> {
    pub(super) slot: &'a SlotDraft<'a>,
    /// The value of the request's key. It also counts the work on all other keys.
    pub(super) own: Draft<'a>,
    /// `None`: a script is running.
    pub(super) run: Option<RunScript>,
    /// How often commands with steps have asked for a pause.
    pub(super) pauses: usize,
    /// The last command was a move whose destination has the wrong type.
    pub(super) has_wrong_destination: bool,
    /// The expiry that the key of the last blocking pop had.
    pub(super) popped_expiry: Option<u64>,
    /// What the proposer is to publish.
    pub(super) messages: Messages,
    /// Of the outermost command that is running, if it makes notifications.
    pub(super) notifier: Option<Box<Notifier>>,
}

impl<'a> Executor<'a> {
    #[inline]
    pub(super) fn new(slot: &'a SlotDraft<'a>, own: Draft<'a>, run: Option<RunScript>) -> Executor<'a> {
        Executor {
            slot,
            own: own.in_slot(slot, slot.anchor()),
            run,
            pauses: 0,
            has_wrong_destination: false,
            popped_expiry: None,
            messages: Messages::default(),
            notifier: None,
        }
    }

    /// Lets `act` read and change the value of a stored key, unless the key has siblings.
    #[inline]
    pub(super) fn on<T>(&mut self, key: &Bytes, act: impl FnOnce(&mut Draft) -> T) -> Result<T, Abort> {
        self.on_key(key, ValueUse::Edit, true, act)
    }

    /// Like [`Executor::on`], for a use that siblings may allow.
    #[inline]
    pub(super) fn on_for<T>(
        &mut self,
        key: &Bytes,
        usage: ValueUse,
        act: impl FnOnce(&mut Draft) -> T,
    ) -> Result<T, Abort> {
        self.on_key(key, usage, true, act)
    }

    /// Lets `act` read the newest value of a stored key.
    #[inline]
    pub(super) fn read<T>(&mut self, key: &Bytes, act: impl FnOnce(&Draft) -> T) -> Result<T, Abort> {
        self.on_for(key, ValueUse::Read, |draft| act(draft))
    }

    /// Like [`Executor::on`], for a command that only tests, deletes or replaces the value. It may see an empty string instead.
    pub(super) fn on_name<T>(
        &mut self,
        key: &Bytes,
        usage: ValueUse,
        act: impl FnOnce(&mut Draft) -> T,
    ) -> Result<T, Abort> {
        self.on_key(key, usage, false, act)
    }

    #[inline]
    pub(super) fn on_key<T>(
        &mut self,
        key: &Bytes,
        usage: ValueUse,
        needs_value: bool,
        act: impl FnOnce(&mut Draft) -> T,
    ) -> Result<T, Abort> {
        let mut other = if key == self.slot.anchor() { None } else { Some(self.open(key, needs_value)?) };
        if other.as_ref().unwrap_or(&self.own).has_siblings() {
            usage.admit(key, self.slot, self.run.is_none())?;
        }
        let was_changed = self.notifier.as_mut().is_some_and(|it| match &mut other {
            Some(draft) => it.before(key, draft),
            None => it.before(key, &mut self.own),
        });
        let result = match &mut other {
            Some(draft) => act(draft),
            None => act(&mut self.own),
        };
        if let Some(notifier) = &mut self.notifier {
            match &mut other {
                Some(draft) => notifier.after(was_changed, draft),
                None => notifier.after(was_changed, &mut self.own),
            }
        }
        if let Some(draft) = other {
            self.own.charge(draft.work());
            // A failure is the fault below.
            let _noted = match draft.effect() {
                Effect::None => Ok(()),
                Effect::Set(entry) => self.slot.put(key, Some(entry)),
                Effect::Delete => self.slot.put(key, None),
            };
        }
        self.slot.fault().map_or(Ok(result), |_| Err(self.fault()))
    }

    fn open<'k>(&self, key: &'k Bytes, needs_value: bool) -> Result<Draft<'k>, Abort>
    where
        'a: 'k,
    {
        let entry = match needs_value || !key::is_namespaced(key) {
            true => self.slot.get(key),
            false => self.slot.exists(key).map(|exists| exists.then(|| Entry::string(Bytes::new(), None))),
        };
        let entry = entry.map_err(|_| self.fault())?;
        Ok(Draft::new(entry, self.own.wall_ms()).with_seed(self.own.random()).in_slot(self.slot, key))
    }

    /// The reason for an error of the [`SlotDraft`].
    #[cold]
    pub(super) fn fault(&self) -> Abort {
        let fault = self.slot.fault().expect("a slot draft notes why it fails");
        self.slot.exceeded().map_or(Abort::Fault(fault), Abort::Exceeds)
    }

    pub(super) fn write_trees(&mut self) -> Result<(), Abort> {
        self.own.write_trees().map_err(|_| self.fault())
    }

    /// Fails if the commands so far have done too much work.
    pub(super) fn limit_work(&self) -> Result<(), Abort> {
        if self.own.work() > self.slot.limits().work {
            Err(Abort::Exceeds(Exceeded::Work(self.slot.limits().work)))
        } else {
            Ok(())
        }
    }
}
