//! Watches the servers while the cluster runs: reports when one ends, and starts it again with `--restart`.

use super::{
    cluster::DevCluster,
    process::{ServerProcess, find},
};
use crate::out::CommandResult;
use clockwise::{folder, system::stderr};
use std::{
    collections::BTreeMap,
    sync::mpsc::RecvTimeoutError,
    time::{Duration, Instant},
};

/// Pause between two checks of the processes.
const WATCH: Duration = Duration::from_millis(100);
/// First pause before a server is started again, and pause between two searches for a server that was started
/// elsewhere.
const FIRST_PAUSE: Duration = Duration::from_millis(500);
/// Longest pause before a server is started again.
const LONGEST_PAUSE: Duration = Duration::from_secs(30);
/// After a server has run for this long, its next pause is [`FIRST_PAUSE`] again.
const HEALTHY_AFTER: Duration = Duration::from_secs(20);

/// When a server that has ended is checked or started again.
#[derive(Clone, Copy)]
struct Backoff {
    next: Instant,
    pause: Duration,
}

impl DevCluster<'_> {
    /// Reports when a server ends, and starts it again if `restart` is set. Returns true after a requested stop, and
    /// false when all servers have ended by themselves.
    pub(super) fn watch(mut self, restart: bool) -> bool {
        let mut backoffs: BTreeMap<u16, Backoff> = BTreeMap::new();
        loop {
            match self.signals.recv_timeout(WATCH) {
                Err(RecvTimeoutError::Timeout) => {}
                Ok(()) | Err(RecvTimeoutError::Disconnected) => self.stopping = true,
            }
            // Automatic scaling may have removed servers.
            backoffs.retain(|number, _| self.servers.iter().any(|server| server.member.number == *number));
            for at in 0..self.servers.len() {
                if !self.stopping {
                    let new = || Backoff { next: Instant::now(), pause: FIRST_PAUSE };
                    let backoff = backoffs.entry(self.servers[at].member.number).or_insert_with(new);
                    self.supervise(at, backoff, restart);
                }
            }
            if !self.stopping {
                self.serve_orders();
            }
            if self.stopping {
                stderr::write_line("stopping all servers");
                return true;
            }
            if !restart && self.servers.iter_mut().all(ServerProcess::has_ended) {
                stderr::write_line("all servers have ended");
                return false;
            }
        }
    }

    fn supervise(&mut self, at: usize, backoff: &mut Backoff, restart: bool) {
        let server = &mut self.servers[at];
        if let Some(ended) = server.newly_ended() {
            let was_healthy = server.age() > HEALTHY_AFTER;
            backoff.pause = if was_healthy { FIRST_PAUSE } else { backoff.pause };
            backoff.next = Instant::now() + if restart { backoff.pause } else { FIRST_PAUSE };
            self.report_end(at, ended, restart.then_some("It is started again"));
            return;
        }
        if !server.has_ended() || Instant::now() < backoff.next {
            return;
        }
        let member = server.member.clone();
        if folder::has_left(&member.folder) {
            backoff.next = Instant::now() + LONGEST_PAUSE;
            return;
        }
        if let Some(pid) = find(&member, &self.plan.credentials()) {
            *server = ServerProcess::found(&member, pid);
            stderr::write_line(&format!(
                "server {} runs again (pid {}); Ctrl-C stops it too",
                member.number,
                server.pid()
            ));
        } else if restart {
            backoff.pause = (backoff.pause * 2).min(LONGEST_PAUSE);
            if let Err(why) = self.start_again(at) {
                stderr::write_line(&format!("server {} cannot be started: {why}", member.number));
            }
        }
        backoff.next = Instant::now() + if restart { backoff.pause } else { FIRST_PAUSE };
    }

    fn start_again(&mut self, at: usize) -> CommandResult<()> {
        let member = self.servers[at].member.clone();
        if !member.folder.exists() {
            return self.refill(at);
        }
        self.servers[at] = ServerProcess::start(&self.plan.program, &member, self.verbose)?;
        stderr::write_line(&format!("server {} runs again (pid {})", member.number, self.servers[at].pid()));
        Ok(())
    }
}
