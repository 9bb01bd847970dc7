//! Watches the servers while the cluster runs: reports when one ends, and starts it again with `--restart`.

use super::{
    cluster::DevCluster,
    process::{ServerProcess, find},
};
use clockwise::{folder, stderr};
use std::{
    collections::BTreeMap,
    sync::mpsc::{Receiver, RecvTimeoutError},
    time::{Duration, Instant},
};

/// Pause between two checks of the processes, in milliseconds.
const WATCH_MS: u64 = 100;
/// First pause before a server is started again, and pause between two searches for a server that was started
/// elsewhere, in milliseconds.
const FIRST_MS: u64 = 500;
/// Longest pause before a server is started again, in milliseconds.
const LAST_MS: u64 = 30_000;
/// After a server has run for this long, its next pause is [`FIRST_MS`] again, in milliseconds.
const HEALTHY_MS: u64 = 20_000;

/// When a server that has ended is checked or started again.
#[derive(Clone, Copy)]
struct Backoff {
    next: Instant,
    pause: Duration,
}

impl DevCluster<'_> {
    /// Reports when a server ends, and starts it again if `restart` is set. Returns true after a requested stop, and
    /// false when all servers have ended by themselves.
    pub(super) fn watch(mut self, restart: bool, stop: &Receiver<()>) -> bool {
        let first = Duration::from_millis(FIRST_MS);
        let mut backoffs: BTreeMap<u16, Backoff> = BTreeMap::new();
        loop {
            match stop.recv_timeout(Duration::from_millis(WATCH_MS)) {
                Err(RecvTimeoutError::Timeout) => {}
                Ok(()) | Err(RecvTimeoutError::Disconnected) => self.stopping = true,
            }
            // Automatic scaling may have removed servers.
            backoffs.retain(|number, _| self.servers.iter().any(|server| server.member.number == *number));
            for at in 0..self.servers.len() {
                if !self.stopping {
                    let new = || Backoff { next: Instant::now(), pause: first };
                    let backoff = backoffs.entry(self.servers[at].member.number).or_insert_with(new);
                    self.supervise(at, backoff, restart, stop);
                }
            }
            if !self.stopping {
                self.serve_orders();
            }
            if self.stopping {
                stderr::say("stopping all servers");
                self.stop();
                return true;
            }
            if !restart && self.servers.iter_mut().all(ServerProcess::has_ended) {
                stderr::say("all servers have ended");
                return false;
            }
        }
    }

    fn supervise(&mut self, at: usize, backoff: &mut Backoff, restart: bool, stop: &Receiver<()>) {
        let server = &mut self.servers[at];
        if let Some(ended) = server.newly_ended() {
            let first = Duration::from_millis(FIRST_MS);
            let was_healthy = server.age() > Duration::from_millis(HEALTHY_MS);
            backoff.pause = if was_healthy { first } else { backoff.pause };
            backoff.next = Instant::now() + if restart { backoff.pause } else { first };
            self.report_end(at, ended, restart.then_some("It is started again"), stop);
            return;
        }
        if !server.has_ended() || Instant::now() < backoff.next {
            return;
        }
        let member = server.member.clone();
        if folder::has_left(&member.folder) {
            backoff.next = Instant::now() + Duration::from_millis(LAST_MS);
            return;
        }
        if let Some(pid) = find(&member, self.plan.password()) {
            *server = ServerProcess::found(&member, pid);
            stderr::say(&format!(
                "server {} runs again (pid {}); Ctrl-C stops it too",
                member.number,
                server.pid()
            ));
        } else if restart {
            backoff.pause = (backoff.pause * 2).min(Duration::from_millis(LAST_MS));
            if let Err(why) = self.start_again(at, stop) {
                stderr::say(&format!("server {} cannot be started: {why}", member.number));
            }
        }
        backoff.next = Instant::now() + if restart { backoff.pause } else { Duration::from_millis(FIRST_MS) };
    }

    fn start_again(&mut self, at: usize, stop: &Receiver<()>) -> Result<(), String> {
        let member = self.servers[at].member.clone();
        if !member.folder.exists() {
            return self.refill(at, stop);
        }
        self.servers[at] = ServerProcess::start(&self.plan.program, &member, self.verbose)
            .map_err(|error| error.to_string())?;
        stderr::say(&format!("server {} runs again (pid {})", member.number, self.servers[at].pid()));
        Ok(())
    }
}
