//! A queue between threads. It has no limit of its own: the engine limits its jobs, and the shard waits while the log
//! is behind.

use std::{
    collections::VecDeque,
    sync::{Mutex, MutexGuard, PoisonError},
    thread::{self, Thread},
    time::{Duration, Instant},
};

struct State<T> {
    items: VecDeque<T>,
    /// Threads that sleep until an item comes. The one that came last is woken first, because its memory is still in
    /// the processor's caches.
    idle: Vec<Thread>,
    closed: bool,
}

/// A queue between threads.
pub struct Queue<T> {
    waiting: Mutex<State<T>>,
}

impl<T> Queue<T> {
    /// An empty, open queue.
    pub const fn new() -> Queue<T> {
        Queue { waiting: Mutex::new(State { items: VecDeque::new(), idle: Vec::new(), closed: false }) }
    }

    fn lock(&self) -> MutexGuard<'_, State<T>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Appends an item and wakes one waiting thread.
    pub fn push(&self, item: T) {
        self.push_all(std::iter::once(item), 1);
    }

    /// Appends items. Wakes as many waiting threads as are necessary if each one takes this many items.
    pub fn push_all(&self, items: impl Iterator<Item = T>, each: usize) {
        let mut waiting = self.lock();
        let before = waiting.items.len();
        waiting.items.extend(items);
        let needed = (waiting.items.len() - before).div_ceil(each).min(waiting.idle.len());
        let from = waiting.idle.len() - needed;
        let woken: Vec<Thread> = waiting.idle.drain(from..).collect();
        drop(waiting);
        woken.iter().for_each(Thread::unpark);
    }

    /// Sleeps until an item comes or the time is over.
    fn wait<'a>(
        &'a self,
        mut waiting: MutexGuard<'a, State<T>>,
        most: Option<Duration>,
    ) -> MutexGuard<'a, State<T>> {
        let me = thread::current();
        waiting.idle.push(me.clone());
        drop(waiting);
        match most {
            None => thread::park(),
            Some(most) => thread::park_timeout(most),
        }
        let mut waiting = self.lock();
        // A thread that wakes because its time is over is still in the list.
        waiting.idle.retain(|thread| thread.id() != me.id());
        waiting
    }

    /// Waits for the first item and moves it to `into`, with the items after it that `joins_batch` accepts.
    /// `joins_batch` gets the first item, the next one and the number of items so far. False if the queue is closed and
    /// empty.
    pub fn pop_some(&self, into: &mut Vec<T>, joins_batch: impl Fn(&T, &T, usize) -> bool) -> bool {
        let mut waiting = self.lock();
        loop {
            if let Some(first) = waiting.items.front() {
                let behind = waiting.items.iter().skip(1).enumerate();
                let count = 1 + behind.take_while(|(at, item)| joins_batch(first, item, at + 1)).count();
                into.extend(waiting.items.drain(..count));
                return true;
            }
            if waiting.closed {
                return false;
            }
            waiting = self.wait(waiting, None);
        }
    }

    /// Waits for an item until the deadline, then moves all items to `into`. False if the queue is closed and empty.
    pub fn take_all(&self, into: &mut VecDeque<T>, deadline: Option<Instant>) -> bool {
        let mut waiting = self.lock();
        while waiting.items.is_empty() && !waiting.closed {
            let left = deadline.map(|at| at.saturating_duration_since(Instant::now()));
            if left == Some(Duration::ZERO) {
                return true;
            }
            waiting = self.wait(waiting, left);
        }
        into.append(&mut waiting.items);
        !into.is_empty() || !waiting.closed
    }

    /// Closes the queue: no more items will come.
    pub fn close(&self) {
        let mut waiting = self.lock();
        waiting.closed = true;
        waiting.idle.drain(..).for_each(|thread| thread.unpark());
    }
}
