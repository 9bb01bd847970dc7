//! The timer of a shard on Linux: a timerfd, which costs one wake-up and one system call per tick. Tokio's timers wake the
//! thread up to three times per tick.

use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create, timerfd_settime,
};
use std::{io, os::fd::OwnedFd, rc::Rc};
use tokio::io::{Interest, unix::AsyncFd};

const NS_A_SECOND: u64 = 1_000_000_000;

/// Expires once for each time that it is set.
#[derive(Debug)]
pub(super) struct Timer(Rc<OwnedFd>);

/// The expiries of a [`Timer`].
pub(super) struct Expiries(AsyncFd<Rc<OwnedFd>>);

impl Timer {
    pub(super) fn new() -> io::Result<Timer> {
        let flags = TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC;
        Ok(Timer(Rc::new(timerfd_create(TimerfdClockId::Monotonic, flags)?)))
    }

    /// Replaces the time of the next expiry, in nanoseconds of the system's monotonic clock.
    pub(super) fn set(&self, due_ns: u64) {
        let seconds = i64::try_from(due_ns / NS_A_SECOND).unwrap_or(i64::MAX);
        let at = Timespec { tv_sec: seconds, tv_nsec: (due_ns % NS_A_SECOND) as _ };
        let once = Itimerspec { it_interval: Timespec::default(), it_value: at };
        timerfd_settime(&*self.0, TimerfdTimerFlags::ABSTIME, &once)
            .expect("the timer exists, and the time is valid");
    }

    /// Must be called on the shard's runtime.
    #[expect(
        deprecated,
        reason = "the other function is unsafe; this one is only wrong for types that lie about their file"
    )]
    pub(super) fn expiries(&self) -> io::Result<Expiries> {
        AsyncFd::with_interest(Rc::clone(&self.0), Interest::READABLE).map(Expiries)
    }
}

impl Expiries {
    /// Waits for the next expiry. Fails when the runtime ends.
    pub(super) async fn next(&self) -> io::Result<()> {
        self.0.readable().await.map(|mut expiry| expiry.clear_ready())
    }
}
