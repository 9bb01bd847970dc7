//! The last step of a shard at a clean stop: it writes its memtables to tables, so that the next start need not read
//! everything from the log. It has a few seconds for that. The rest stays in the log.

use super::{ShardState, arena::Arena};
use crate::{
    limits::{SETTLE_BYTES, SETTLE_MS},
    peer::Links,
    shared::ShardMessage,
};
use std::{
    thread,
    time::{Duration, Instant},
};

/// How often the mailbox is checked for results of jobs.
const LOOK: Duration = Duration::from_millis(2);

impl ShardState {
    /// See the module. All connections are closed, and nothing else runs on this thread.
    pub(super) fn settle(&mut self) {
        (self.connections, self.links) = (Arena::new(), Links::new(self.id, self.shared.shards));
        let shared = self.shared.clone();
        let mailbox = &shared.mailboxes[usize::from(self.id)];
        let held = |state: &ShardState| {
            let stats = state.store.engine.stats();
            stats.active_bytes + stats.backlog
        };
        let until = Instant::now() + Duration::from_millis(SETTLE_MS);
        let (mut messages, mut done) = (Vec::new(), Vec::new());
        let stats = self.store.engine.stats();
        // A flush that has begun is always finished: `force-complete` begins one to get rid of a damaged part of the
        // log.
        if stats.active_bytes * u64::from(shared.shards) >= SETTLE_BYTES || stats.backlog > 0 {
            self.store.engine.freeze_all();
            while held(self) > 0 && Instant::now() < until && shared.lifecycle.failure().is_none() {
                self.store.touch();
                self.serve_engine();
                mailbox.take_now(&mut messages);
                if messages.is_empty() {
                    thread::sleep(LOOK);
                }
                for message in messages.drain(..) {
                    if let ShardMessage::JobDone(job) = message {
                        self.store.engine.on_job_done(*job, &mut done);
                        done.clear();
                    }
                }
            }
            self.store.touch();
            self.serve_engine();
        }
        mailbox.close();
    }
}
