//! The protocol levels of all servers, perhaps during a rolling upgrade, and their checker.
//!
//! A new program derives its level with the product's [`Upgrade`]. An old program is played by today's code, which announces the old level
//! and uses nothing above it. Four things must hold: an old program gets only messages that it can decode, no folder is raised while a
//! member has the old program, all servers reach the current level, and none falls back from the level of a release.

mod released;

use crate::{
    checkers::Violation,
    profile::RunPlan,
    random::stream,
    server::{ProcessState, SimServer},
};
use clockwise_core::{
    bug::Bug,
    membership::upgrade::{FormatVersion, HeardLevels, Upgrade},
    protocol::message::{Body, ProtocolLevel},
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
    /// `None` until the new program has started.
    upgrade: Option<Upgrade>,
    /// The format that is being written. It is durable at the next tick, unless the process ends.
    raising: Option<FormatVersion>,
    /// Gossip has told enough, so the server looks at it less often.
    is_sure: bool,
    follows_at_us: u64,
    /// A process has seen all members at the current level.
    is_done: bool,
}

/// The programs of all servers of a run.
pub struct Releases {
    /// The level of the program with which the servers begin.
    from: ProtocolLevel,
    servers: Vec<Installation>,
    /// When a server last got the new program.
    installed_us: u64,
    rng: Rng,
    bug: Bug,
    /// The first violation.
    broken: Option<String>,
}

impl Releases {
    /// No process has started yet.
    pub fn new(plan: &RunPlan) -> Releases {
        let is_new = plan.upgrade_from.is_none();
        let installation = |_| Installation {
            is_installed: is_new,
            upgrade: is_new.then(|| Upgrade::new(FormatVersion::NEWEST, plan.bug)),
            raising: None,
            is_sure: false,
            follows_at_us: 0,
            is_done: is_new,
        };
        Releases {
            from: plan.upgrade_from.unwrap_or(ProtocolLevel::CURRENT),
            servers: plan.shards.iter().map(installation).collect(),
            installed_us: 0,
            rng: stream(plan.seed, "upgrade", 0),
            bug: plan.bug,
            broken: None,
        }
    }

    /// The format that `init` of the first program gives the folders.
    pub fn first_format(plan: &RunPlan) -> FormatVersion {
        match plan.upgrade_from {
            None | Some(ProtocolLevel::V11) => FormatVersion::NEWEST,
            Some(ProtocolLevel::V10) => FormatVersion::V5,
            Some(_) => FormatVersion::V1,
        }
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
        own.upgrade = own.is_installed.then(|| Upgrade::new(server.disk.format, self.bug));
        self.follow(index, server, HeardLevels::default());
    }

    /// Time has passed for a running process.
    pub fn on_tick(&mut self, index: usize, server: &mut SimServer, at_us: u64) {
        let Some(process) = server.process.as_mut().filter(|_| server.state == ProcessState::Running) else {
            return;
        };
        let old = self.servers.iter().position(|server| server.upgrade.is_none());
        let own = &mut self.servers[index];
        if let (Some(upgrade), Some(format)) = (&mut own.upgrade, own.raising.take()) {
            server.disk.format = format;
            upgrade.note_raised(format);
            process.gossip.set_protocol(upgrade.own_level());
            if let Some(old) = old {
                self.broken.get_or_insert(format!(
                    "{} raises its folder before s{} is upgraded",
                    server.number,
                    old + 1
                ));
            }
        }
        if at_us > self.installed_us + FINISH_US && !own.is_done && old.is_none() {
            self.broken.get_or_insert(format!("{} stays at {:?}", server.number, server.protocol));
        }
        if !own.is_sure || own.follows_at_us <= at_us {
            own.follows_at_us = at_us + self.rng.u64(..FOLLOW_US);
            let heard = HeardLevels::of(&process.gossip);
            self.follow(index, server, heard);
        }
    }

    fn follow(&mut self, index: usize, server: &mut SimServer, heard: HeardLevels) {
        let own = &mut self.servers[index];
        own.is_sure = heard.is_conclusive();
        let Some(upgrade) = &mut own.upgrade else { return server.speak(self.from, heard.lowest) };
        own.raising = upgrade.follow(heard);
        server.speak(upgrade.own_level(), upgrade.effective(heard));
        let (level, floor) = (server.protocol.at_least, &mut server.disk.worked_at);
        own.is_done |= level == ProtocolLevel::CURRENT;
        if level < *floor {
            self.broken.get_or_insert(format!("{} falls back from {floor:?} to {level:?}", server.number));
        } else if level == ProtocolLevel::V10 || level >= ProtocolLevel::V11 {
            // No folder proves a higher level.
            *floor = level.min(ProtocolLevel::V11);
        }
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
    pub fn judge(&self) -> Option<Violation> {
        Some(Violation { checker: "upgrade", key: String::new(), what: self.broken.clone()? })
    }
}
