//! The policy that this server enforces, and the way to edit it.

use super::{Mailboxes, ShardMessage};
use crate::sync::Published;
use clockwise_policy::{ClusterPolicy, EditResult, EditStamp, PolicyEdit};
use std::sync::{
    Arc,
    atomic::{
        AtomicU64,
        Ordering::{Acquire, Release},
    },
};

/// This server's copy of the policy.
#[derive(Debug)]
pub(crate) struct PolicyCopy {
    policy: Published<Arc<ClusterPolicy>>,
    generation: AtomicU64,
    /// The copy may be used until this time, in monotonic milliseconds.
    current_until_ms: AtomicU64,
    mailboxes: Mailboxes,
}

impl PolicyCopy {
    pub(super) fn new(mailboxes: Mailboxes) -> PolicyCopy {
        PolicyCopy {
            policy: Published::default(),
            generation: AtomicU64::new(0),
            current_until_ms: AtomicU64::new(u64::MAX),
            mailboxes,
        }
    }

    /// The newest policy that this server has. Takes a lock, so requests compare [`Self::generation`] first.
    pub(crate) fn current(&self) -> Arc<ClusterPolicy> {
        self.policy.get()
    }

    /// Rises after each change of [`Self::current`]. Read it before the policy.
    #[inline]
    pub(crate) fn generation(&self) -> u64 {
        self.generation.load(Acquire)
    }

    /// False while the copy may be outdated. Logins and requests must wait then. Ask before [`Self::generation`].
    #[inline]
    pub(crate) fn is_current(&self, now_ms: u64) -> bool {
        now_ms < self.current_until_ms.load(Acquire)
    }

    /// Starts an edit. `reply` is called once, on any thread, perhaps before this returns. It must not block.
    pub(crate) fn submit(
        &self,
        edit: PolicyEdit,
        author: String,
        reply: impl FnOnce(EditResult) + Send + 'static,
    ) {
        let mut result = None;
        self.policy.update(|policy| {
            let stamp = EditStamp { author: &author, time_ms: 0, epoch: 0, id: 0 };
            result = Some(edit.apply(Arc::make_mut(policy), stamp));
        });
        self.generation.fetch_add(1, Release);
        self.mailboxes.broadcast(|| ShardMessage::PolicyChanged);
        reply(result.expect("the update has run"));
    }
}
