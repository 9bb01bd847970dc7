//! A rolling upgrade from a released protocol level, and its checker.
//!
//! An old program is played by today's code, which announces the old level and uses nothing above it. A new program runs the
//! product's [`Upgrade`]. Three things must hold: an old program gets only messages that it can decode, no folder is raised while a
//! member has the old program, and all servers reach the current level.

mod released;

use crate::{
    checkers::Violation,
    server::{ProcessState, SimServer},
};
use clockwise_core::{
    bug::Bug,
    gossip::{ClusterProtocol, ProtocolLevel},
    message::Body,
    upgrade::{FormatVersion, HeardLevels, Upgrade},
};
use fastrand::Rng;

/// A real server looks at the levels of the members once a second, so servers change their level at different times.
const FOLLOW_US: u64 = 1_000_000;
/// How long the last server may take to reach the current level, once all have the new program.
const FINISH_US: u64 = 60_000_000;

/// What one server has of the upgrade.
struct Installation {
    /// Whether the next process runs the new program.
    is_installed: bool,
    /// `None` until the new program has started. The format in it is durable.
    upgrade: Option<Upgrade>,
    /// The format that is being written. It is durable at the next tick, unless the process ends.
    raising: Option<FormatVersion>,
    /// What the shards know of the members.
    protocol: ClusterProtocol,
    follows_at_us: u64,
    /// A process has seen all members at the current level.
    is_done: bool,
}

/// The upgrade of all servers of a run.
pub struct RollingUpgrade {
    from: ProtocolLevel,
    servers: Vec<Installation>,
    /// When a server last got the new program.
    installed_us: u64,
    rng: Rng,
    bug: Bug,
    /// The first violation.
    broken: Option<String>,
}

impl RollingUpgrade {
    /// All servers have the program of the level `from`.
    pub fn new(from: ProtocolLevel, servers: usize, rng: Rng, bug: Bug) -> RollingUpgrade {
        let old = |_| Installation {
            is_installed: false,
            upgrade: None,
            raising: None,
            protocol: ClusterProtocol::default(),
            follows_at_us: 0,
            is_done: false,
        };
        let servers = (0..servers).map(old).collect();
        RollingUpgrade { from, servers, installed_us: 0, rng, bug, broken: None }
    }

    /// The operator takes a step: installs the new program on one server at a time. Returns the server to restart.
    pub fn next_restart(&mut self, at_us: u64) -> Option<usize> {
        let next = self.servers.iter().position(|server| server.upgrade.is_none())?;
        (self.servers[next].is_installed, self.installed_us) = (true, at_us);
        Some(next)
    }

    /// A process has started, and knows nothing of the other members.
    pub fn on_start(&mut self, index: usize, server: &mut SimServer) {
        let own = &mut self.servers[index];
        let format = own.upgrade.as_ref().map_or(FormatVersion::V1, Upgrade::format);
        own.upgrade = own.is_installed.then(|| Upgrade::new(format, self.bug));
        (own.raising, own.protocol) = (None, ClusterProtocol::default());
        self.announce(index, server);
    }

    /// Time has passed for a running process.
    pub fn on_tick(&mut self, index: usize, server: &mut SimServer, at_us: u64) {
        let Some(process) = server.process.as_ref().filter(|_| server.state == ProcessState::Running) else {
            return;
        };
        let old = self.servers.iter().position(|server| server.upgrade.is_none());
        let own = &mut self.servers[index];
        if let (Some(upgrade), Some(format)) = (&mut own.upgrade, own.raising.take()) {
            upgrade.note_raised(format);
            if let Some(old) = old {
                self.broken.get_or_insert(format!(
                    "s{} raises its folder before s{} is upgraded",
                    index + 1,
                    old + 1
                ));
            }
        }
        // After a start, a server does not wait a second to learn whether an older release is among the members.
        let is_unsure =
            own.protocol.at_least < ProtocolLevel::V5 && own.protocol.at_most >= ProtocolLevel::V5;
        if is_unsure || own.follows_at_us <= at_us {
            let heard = HeardLevels::of(&process.gossip);
            own.raising = own.upgrade.as_mut().and_then(|upgrade| upgrade.follow(heard));
            own.protocol = own.upgrade.as_ref().map_or(heard.lowest, |upgrade| upgrade.effective(heard));
            own.follows_at_us = at_us + self.rng.u64(..FOLLOW_US);
        }
        if at_us > self.installed_us + FINISH_US && !own.is_done && old.is_none() {
            self.broken.get_or_insert(format!("s{} stays at {:?}", index + 1, own.protocol));
        }
        own.is_done |= own.protocol.at_least == ProtocolLevel::CURRENT;
        self.announce(index, server);
    }

    fn announce(&mut self, index: usize, server: &mut SimServer) {
        let own = &mut self.servers[index];
        if own.upgrade.is_none() {
            own.protocol.at_most = own.protocol.at_most.min(self.from);
        }
        server.speak(own.upgrade.as_ref().map_or(self.from, Upgrade::own_level), own.protocol);
    }

    /// Checks a message that has arrived.
    pub fn on_message(&mut self, from: usize, to: usize, body: &Body) {
        if self.servers[to].upgrade.is_none() && released::level_of(body) > self.from {
            let (from, to, level) = (from + 1, to + 1, self.from);
            self.broken
                .get_or_insert(format!("s{to} at {level:?} cannot decode this from s{from}: {body:?}"));
        }
    }

    /// Whether the run need not wait for the upgrade any more.
    pub fn has_ended(&self) -> bool {
        self.broken.is_some() || self.servers.iter().all(|server| server.is_done)
    }

    /// The first promise that the upgrade has broken.
    pub fn judge(self) -> Option<Violation> {
        Some(Violation { checker: "upgrade", key: String::new(), what: self.broken? })
    }
}
