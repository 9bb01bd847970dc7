//! The time limit for the head of a request. Hyper has one limit for the pause before a request and for its head. This
//! timer lets a connection be idle for longer, and starts hyper's limit with the first byte of the head.

use super::readers::ClientProgress;
use hyper::rt::{Sleep, Timer};
use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::{Duration, Instant},
};
use tokio::time;

/// The timer of one connection.
pub(super) struct HeadTimer<F> {
    pub(super) reader: Arc<ClientProgress>,
    /// How long the connection may be idle now. `None`: the pause counts as part of the head.
    pub(super) idle: F,
}

impl<F: Fn() -> Option<Duration>> Timer for HeadTimer<F> {
    fn sleep(&self, head: Duration) -> Pin<Box<dyn Sleep>> {
        let idle = (self.idle)();
        Box::pin(HeadLimit {
            sleep: Box::pin(time::sleep(idle.unwrap_or(head))),
            idle_at: idle.map(|_| self.reader.received()),
            reader: Arc::clone(&self.reader),
            head,
        })
    }

    fn sleep_until(&self, deadline: Instant) -> Pin<Box<dyn Sleep>> {
        self.sleep(deadline.saturating_duration_since(Instant::now()))
    }
}

/// Hyper polls this after each read that leaves the head incomplete.
struct HeadLimit {
    sleep: Pin<Box<time::Sleep>>,
    /// Set while the connection is idle: the bytes that it had received when it became idle.
    idle_at: Option<u64>,
    reader: Arc<ClientProgress>,
    head: Duration,
}

impl Future for HeadLimit {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let HeadLimit { sleep, idle_at, reader, head } = self.get_mut();
        if idle_at.take_if(|bytes| *bytes != reader.received()).is_some() {
            sleep.as_mut().reset(time::Instant::now() + *head);
        }
        sleep.as_mut().poll(cx)
    }
}

impl Sleep for HeadLimit {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_time_may_be_long_but_slow_headers_time_out() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        runtime.block_on(async {
            let (head, long) = (Duration::from_millis(1), Duration::from_secs(600));
            let reader = Arc::new(ClientProgress::default());
            reader.sent(100);
            let limit = |idle| HeadTimer { reader: Arc::clone(&reader), idle: move || idle }.sleep(head);
            assert!(time::timeout(long / 20, limit(None)).await.is_ok());
            let mut idle = limit(Some(long));
            assert!(time::timeout(30 * head, &mut idle).await.is_err(), "nothing has arrived");
            reader.sent(1);
            assert!(time::timeout(long / 20, idle).await.is_ok(), "the head has begun");
        });
    }
}
