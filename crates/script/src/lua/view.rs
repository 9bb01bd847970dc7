//! Lends a [`View`] to the functions of the interpreter, which may borrow nothing.
//!
//! Only a scoped Lua function can hold the reference. Its arguments and results would have to be Lua values, so the key and
//! the value pass through cells instead.

use bytes::Bytes;
use clockwise_core::changes::change::{Channel, Entry, Unavailable, View};
use mlua::{Function, Lua, Result};
use std::cell::{Cell, RefCell};

/// What a view answers. A lookup fills at most one field.
#[derive(Default)]
pub(super) struct Answer {
    value: Option<Entry>,
    exist: Vec<bool>,
    subscribers: u32,
}

pub(super) type Found = std::result::Result<Answer, Unavailable>;

/// One call of a view.
pub(super) enum Lookup {
    Get(Bytes),
    Peek(Bytes),
    Exist(Vec<Bytes>),
    Preload(Vec<Bytes>),
    LongRun,
    Subscribers(Channel),
}

impl Lookup {
    pub(super) fn answer(&self, view: &dyn View) -> Found {
        let value = match self {
            Lookup::Get(key) => view.get(key)?,
            Lookup::Peek(key) => view.peek(key)?,
            Lookup::Exist(keys) => return Ok(Answer { exist: view.exist(keys)?, ..Answer::default() }),
            Lookup::Subscribers(channel) => {
                return Ok(Answer { subscribers: view.subscribers(channel)?, ..Answer::default() });
            }
            Lookup::Preload(keys) => view.preload(&Vec::from_iter(keys)).map(|()| None)?,
            Lookup::LongRun => view.begin_long_run().map(|()| None)?,
        };
        Ok(Answer { value, ..Answer::default() })
    }
}

/// A view that passes each call to a function.
pub(super) struct ProxyView<F>(pub(super) F);

impl<F: Fn(Lookup) -> Found> View for ProxyView<F> {
    fn get(&self, key: &Bytes) -> std::result::Result<Option<Entry>, Unavailable> {
        Ok(self.0(Lookup::Get(key.clone()))?.value)
    }

    fn peek(&self, key: &Bytes) -> std::result::Result<Option<Entry>, Unavailable> {
        Ok(self.0(Lookup::Peek(key.clone()))?.value)
    }

    fn exists(&self, key: &Bytes) -> std::result::Result<bool, Unavailable> {
        Ok(self.exist(std::slice::from_ref(key))? == [true])
    }

    fn exist(&self, keys: &[Bytes]) -> std::result::Result<Vec<bool>, Unavailable> {
        Ok(self.0(Lookup::Exist(keys.to_vec()))?.exist)
    }

    fn preload(&self, keys: &[&Bytes]) -> std::result::Result<(), Unavailable> {
        self.0(Lookup::Preload(keys.iter().copied().cloned().collect())).map(drop)
    }

    fn subscribers(&self, channel: &Channel) -> std::result::Result<u32, Unavailable> {
        Ok(self.0(Lookup::Subscribers(channel.clone()))?.subscribers)
    }

    fn begin_long_run(&self) -> std::result::Result<(), Unavailable> {
        self.0(Lookup::LongRun).map(drop)
    }
}

/// The view of the running script.
#[derive(Default)]
pub(super) struct LentView {
    function: RefCell<Option<Function>>,
    lookup: Cell<Option<Lookup>>,
    found: Cell<Option<Found>>,
}

impl LentView {
    /// Answers from `view` while `act` runs.
    pub(super) fn lend<T>(&self, lua: &Lua, view: &dyn View, act: impl FnOnce() -> Result<T>) -> Result<T> {
        lua.scope(|scope| {
            self.function.replace(Some(scope.create_function(|_, ()| {
                self.found.set(self.lookup.take().map(|lookup| lookup.answer(view)));
                Ok(())
            })?));
            let result = act();
            self.function.take();
            result
        })
    }

    pub(super) fn ask(&self, lookup: Lookup) -> Found {
        self.lookup.set(Some(lookup));
        // The call fails only at the limits of the interpreter's stack or memory. Nothing of the script is then applied.
        let _has_run = self.function.borrow().as_ref().map(|function| function.call::<()>(()));
        self.found.take().unwrap_or(Err(Unavailable))
    }
}
