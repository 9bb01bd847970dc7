//! The limit on TLS handshakes at a time.
//!
//! A free place goes to the connection that began to wait last. With the oldest first, a good client would wait behind every
//! stalled connection.

use std::{
    cell::{Cell, RefCell},
    collections::VecDeque,
    rc::Rc,
};
use tokio::sync::oneshot;

/// The places, and the connections that wait for one. The limit on clients bounds the number of these connections.
pub(super) struct HandshakePlaces {
    free: Cell<usize>,
    waiting: RefCell<VecDeque<oneshot::Sender<HandshakePlace>>>,
}

/// The right to run a handshake, until it is dropped.
pub(super) struct HandshakePlace(Rc<HandshakePlaces>);

impl HandshakePlaces {
    pub(super) fn new(places: usize) -> Rc<HandshakePlaces> {
        Rc::new(HandshakePlaces { free: Cell::new(places), waiting: RefCell::default() })
    }

    /// Waits for a place. May be cancelled.
    pub(super) async fn take(self: &Rc<Self>) -> HandshakePlace {
        if let Some(free) = self.free.get().checked_sub(1) {
            self.free.set(free);
            return HandshakePlace(Rc::clone(self));
        }
        let (sender, place) = oneshot::channel();
        self.forget_cancelled();
        self.waiting.borrow_mut().push_back(sender);
        place.await.expect("a sender is dropped only after its receiver")
    }

    /// Whether a connection waits for a place.
    pub(super) fn are_wanted(&self) -> bool {
        self.forget_cancelled();
        !self.waiting.borrow().is_empty()
    }

    /// Removes cancelled waits from both ends. The others reach the front within the time limit of a handshake.
    fn forget_cancelled(&self) {
        let mut waiting = self.waiting.borrow_mut();
        while waiting.front().is_some_and(oneshot::Sender::is_closed) {
            waiting.pop_front();
        }
        while waiting.back().is_some_and(oneshot::Sender::is_closed) {
            waiting.pop_back();
        }
    }
}

impl Drop for HandshakePlace {
    fn drop(&mut self) {
        self.0.forget_cancelled();
        let next = self.0.waiting.borrow_mut().pop_back();
        match next {
            Some(next) => drop(next.send(HandshakePlace(Rc::clone(&self.0)))),
            None => self.0.free.set(self.0.free.get() + 1),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{
        pin::Pin,
        task::{Context, Poll, Waker},
    };

    fn poll<T>(future: &mut Pin<Box<impl Future<Output = T>>>) -> Option<T> {
        match future.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(value) => Some(value),
            Poll::Pending => None,
        }
    }

    #[test]
    fn the_newest_connection_gets_a_free_place_and_cancelled_ones_lose_none() {
        let places = HandshakePlaces::new(1);
        let only = poll(&mut Box::pin(places.take())).expect("it is free");
        assert!(!places.are_wanted());
        let [mut old, mut new, mut cancelled] = [(); 3].map(|()| Box::pin(places.take()));
        assert!(poll(&mut old).is_none() && poll(&mut new).is_none() && poll(&mut cancelled).is_none());
        drop((cancelled, only));
        assert!(poll(&mut old).is_none() && places.are_wanted());
        // Cancelled after the place was handed over.
        drop(new);
        drop(poll(&mut old).expect("the place has moved on"));
        assert_eq!((places.free.get(), places.are_wanted()), (1, false));
    }
}
