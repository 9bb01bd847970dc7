//! Watches the servers while the cluster runs: reports when one ends, and starts it again with `--restart`.

use super::{child::Server, cluster::Cluster, found::find};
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
const WELL_MS: u64 = 20_000;

/// When a server that has ended is checked or started again.
#[derive(Clone, Copy)]
struct Turn {
    next: Instant,
    pause: Duration,
}

impl Cluster<'_> {
    /// Reports when a server ends, and starts it again if `restart` is set. Returns true after a requested stop, and
    /// false when all servers have ended by themselves.
    pub(super) fn watch(mut self, restart: bool, stop: &Receiver<()>) -> bool {
        let first = Duration::from_millis(FIRST_MS);
        let mut turns: BTreeMap<u16, Turn> = BTreeMap::new();
        loop {
            match stop.recv_timeout(Duration::from_millis(WATCH_MS)) {
                Err(RecvTimeoutError::Timeout) => {}
                Ok(()) | Err(RecvTimeoutError::Disconnected) => self.stopping = true,
            }
            // Automatic scaling may have removed servers.
            turns.retain(|number, _| self.servers.iter().any(|server| server.member.number == *number));
            for at in 0..self.servers.len() {
                if !self.stopping {
                    let new = || Turn { next: Instant::now(), pause: first };
                    let turn = turns.entry(self.servers[at].member.number).or_insert_with(new);
                    self.look_after(at, turn, restart, stop);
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
            if !restart && self.servers.iter_mut().all(Server::has_ended) {
                stderr::say("all servers have ended");
                return false;
            }
        }
    }

    fn look_after(&mut self, at: usize, turn: &mut Turn, restart: bool, stop: &Receiver<()>) {
        let server = &mut self.servers[at];
        if let Some(ended) = server.newly_ended() {
            let first = Duration::from_millis(FIRST_MS);
            let well = server.age() > Duration::from_millis(WELL_MS);
            turn.pause = if well { first } else { turn.pause };
            turn.next = Instant::now() + if restart { turn.pause } else { first };
            self.take_leave(at, ended, restart.then_some("It is started again"), stop);
            return;
        }
        if !server.has_ended() || Instant::now() < turn.next {
            return;
        }
        let member = server.member.clone();
        if folder::has_left(&member.folder) {
            turn.next = Instant::now() + Duration::from_millis(LAST_MS);
            return;
        }
        if let Some(pid) = find(&member, self.plan.password()) {
            *server = Server::found(&member, pid);
            stderr::say(&format!(
                "server {} runs again (pid {}); Ctrl-C stops it too",
                member.number,
                server.pid()
            ));
        } else if restart {
            turn.pause = (turn.pause * 2).min(Duration::from_millis(LAST_MS));
            if let Err(why) = self.start_again(at, stop) {
                stderr::say(&format!("server {} cannot be started: {why}", member.number));
            }
        }
        turn.next = Instant::now() + if restart { turn.pause } else { Duration::from_millis(FIRST_MS) };
    }

    fn start_again(&mut self, at: usize, stop: &Receiver<()>) -> Result<(), String> {
        let member = self.servers[at].member.clone();
        if !member.folder.exists() {
            return self.refill(at, stop);
        }
        self.servers[at] =
            Server::start(&self.plan.program, &member, self.verbose).map_err(|error| error.to_string())?;
        stderr::say(&format!("server {} runs again (pid {})", member.number, self.servers[at].pid()));
        Ok(())
    }
}
