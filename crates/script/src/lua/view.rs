//! Lends a [`View`] to the functions of the interpreter, which may borrow nothing.
//!
//! Only a scoped Lua function can hold the reference. Its arguments and results would have to be Lua values, so the key and
//! the value pass through cells instead.

use bytes::Bytes;
use clockwise_core::change::{Entry, Unavailable, View};
use mlua::{Function, Lua, Result};
use std::cell::{Cell, RefCell};

/// What a view answers.
pub(super) type Found = std::result::Result<Option<Entry>, Unavailable>;

/// One call of a view.
pub(super) enum Lookup {
    Get(Bytes),
    Peek(Bytes),
    LongRun,
}

impl Lookup {
    pub(super) fn answer(&self, view: &dyn View) -> Found {
        match self {
            Lookup::Get(key) => view.get(key),
            Lookup::Peek(key) => view.peek(key),
            Lookup::LongRun => view.begin_long_run().map(|()| None),
        }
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

    fn ask(&self, lookup: Lookup) -> Found {
        self.lookup.set(Some(lookup));
        // The call fails only at the limits of the interpreter's stack or memory. Nothing of the script is then applied.
        let _has_run = self.function.borrow().as_ref().map(|function| function.call::<()>(()));
        self.found.take().unwrap_or(Err(Unavailable))
    }
}

impl View for LentView {
    fn get(&self, key: &Bytes) -> Found {
        self.ask(Lookup::Get(key.clone()))
    }

    fn begin_long_run(&self) -> std::result::Result<(), Unavailable> {
        self.ask(Lookup::LongRun).map(drop)
    }

    fn peek(&self, key: &Bytes) -> Found {
        self.ask(Lookup::Peek(key.clone()))
    }
}
