//! Locks that ignore poisoning. A panic on any thread stops the server, and the other threads must still reach their end.

use std::sync::{self, MutexGuard, PoisonError, RwLock};

/// A mutex whose `lock` cannot fail.
#[derive(Debug, Default)]
pub(crate) struct Mutex<T>(sync::Mutex<T>);

impl<T> Mutex<T> {
    pub(crate) const fn new(value: T) -> Mutex<T> {
        Mutex(sync::Mutex::new(value))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, T> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        self.0.try_lock().ok()
    }
}

/// A value that one thread replaces now and then, and that all threads read.
#[derive(Debug, Default)]
pub(crate) struct Published<T>(RwLock<T>);

impl<T: Clone> Published<T> {
    pub(crate) fn new(value: T) -> Published<T> {
        Published(RwLock::new(value))
    }

    pub(crate) fn get(&self) -> T {
        self.0.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn set(&self, value: T) {
        self.update(|old| *old = value);
    }

    pub(crate) fn update(&self, change: impl FnOnce(&mut T)) {
        change(&mut self.0.write().unwrap_or_else(PoisonError::into_inner));
    }
}
