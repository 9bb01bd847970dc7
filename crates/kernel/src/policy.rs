//! The scheduling policy of the calling thread. Switches between `SCHED_OTHER` and `SCHED_BATCH` need no privilege, and keep the nice
//! value.
#![expect(unsafe_code, reason = "the standard library has neither call")]

use std::io;

/// The policies under which threads share the processors equally.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Policy {
    /// `SCHED_OTHER`: a thread that wakes up may preempt another.
    Normal,
    /// `SCHED_BATCH`: a thread that wakes up takes an idle processor, or waits until another thread sleeps or has used its
    /// time slice.
    Batch,
}

impl Policy {
    /// The policy of this thread. `None`: the thread has another policy, or the system call fails.
    pub fn of_thread() -> Option<Policy> {
        // SAFETY: the call touches no memory. It is a raw system call, because musl's wrapper is a stub.
        let policy = unsafe { libc::syscall(libc::SYS_sched_getscheduler, 0) };
        [Policy::Normal, Policy::Batch].into_iter().find(|it| libc::c_long::from(it.number()) == policy)
    }

    /// Gives this thread the policy.
    pub fn apply(self) -> io::Result<()> {
        let priority: libc::c_int = 0;
        // SAFETY: the kernel's `sched_param` is this one integer, which it reads during the call.
        let result =
            unsafe { libc::syscall(libc::SYS_sched_setscheduler, 0, self.number(), &raw const priority) };
        if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
    }

    fn number(self) -> libc::c_int {
        match self {
            Policy::Normal => libc::SCHED_OTHER,
            Policy::Batch => libc::SCHED_BATCH,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Policy;

    #[test]
    fn a_policy_holds_for_one_thread() {
        let before = Policy::of_thread();
        let other = std::thread::spawn(|| {
            for policy in [Policy::Batch, Policy::Normal, Policy::Batch] {
                // A kernel that refuses a policy leaves the one that the thread has.
                let kept = Policy::of_thread();
                let expected = if policy.apply().is_ok() { Some(policy) } else { kept };
                assert_eq!(Policy::of_thread(), expected);
            }
        });
        other.join().expect("it has each policy in turn");
        assert_eq!(Policy::of_thread(), before);
    }
}
