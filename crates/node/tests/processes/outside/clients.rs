//! The clients: a team for each workload. The members of a team use the same key and act on the same beat, so that
//! their commands race although they send few.

use super::{
    connection::{Connection, Key},
    history::{Answer, Command, History, Outcome, Workload},
    world::World,
};
use clockwise_sim::random::chance;
use fastrand::Rng;
use std::{sync::Mutex, thread::sleep, time::Duration};

/// A team takes a new key after this many commands, or this many with an unknown outcome. The time that the checker
/// needs grows exponentially with the second number.
const COMMANDS_PER_KEY: usize = 40;
const UNKNOWN_PER_KEY: usize = 3;

/// Each workload with its number of clients and the time between two beats in milliseconds.
pub const TEAMS: [(Workload, usize, u64); 7] = [
    (Workload::Lock, 3, 110),
    (Workload::Counter, 3, 190),
    (Workload::Token, 3, 90),
    (Workload::Watch, 3, 210),
    (Workload::Mixed, 3, 130),
    (Workload::Pipeline, 1, 120),
    (Workload::SharedPipeline, 2, 290),
];

/// The keys of a team. The last one is in use.
#[derive(Debug)]
pub struct Team {
    workload: Workload,
    beat_ms: u64,
    histories: Mutex<Vec<History>>,
}

impl Team {
    pub fn new(workload: Workload, beat_ms: u64) -> Team {
        Team { workload, beat_ms, histories: Mutex::default() }
    }

    pub fn into_histories(self) -> Vec<History> {
        self.histories.into_inner().unwrap()
    }

    /// The key in use, and its number.
    fn key(&self) -> (Key, usize) {
        let mut histories = self.histories.lock().unwrap();
        let is_full = |history: &History| {
            let writes = history.operations.iter().filter(|operation| operation.command != Command::Get);
            history.operations.len() >= COMMANDS_PER_KEY
                || writes.filter(|write| write.outcome == Outcome::Unknown).count() >= UNKNOWN_PER_KEY
        };
        if histories.last().is_none_or(is_full) {
            let key = format!("{:?}-{}", self.workload, histories.len());
            histories.push(History { key, workload: self.workload, operations: Vec::new(), last: None });
        }
        (Key::of(&histories[histories.len() - 1]), histories.len() - 1)
    }
}

/// Plays one member of a team until the run is over.
pub fn play(world: &World, team: &Team, member: usize, mut rng: Rng) {
    let mut kept: Option<Connection<'_>> = None;
    while !world.is_over() {
        let beat = world.now().as_millis() as u64 / team.beat_ms + 1;
        let late_us = if rng.bool() { 0 } else { rng.u64(0..10_000) };
        sleep(Duration::from_micros(beat * team.beat_ms * 1_000 + late_us).saturating_sub(world.now()));
        if kept.as_ref().is_none_or(|connection| !connection.is_open()) || chance(&mut rng, 150) {
            let server = rng.choice(world.present()).expect("a cluster has servers");
            kept = Connection::open(world, server, rng.bool()).ok();
        }
        let Some(connection) = &mut kept else { continue };
        let (key, key_number) = team.key();
        let mut turn = Turn { world, team, connection, key, key_number, rng: &mut rng };
        match team.workload {
            Workload::Lock => turn.lock(),
            Workload::Counter => turn.counter(),
            Workload::Token => turn.token(beat, member),
            Workload::Watch => turn.watch(member),
            Workload::Mixed => turn.mixed(),
            Workload::Pipeline | Workload::SharedPipeline => turn.pipeline(),
        }
    }
}

/// What one client does on one beat.
struct Turn<'a, 'w> {
    world: &'w World,
    team: &'a Team,
    connection: &'a mut Connection<'w>,
    key: Key,
    key_number: usize,
    rng: &'a mut Rng,
}

impl Turn<'_, '_> {
    /// Sends and records a pipeline. Returns the outcome of its last command.
    fn send(&mut self, commands: &[Command]) -> Outcome {
        let operations = self.connection.pipeline(&self.key, commands);
        let outcome = operations.last().map_or(Outcome::Refused, |operation| operation.outcome);
        self.team.histories.lock().unwrap()[self.key_number].operations.extend(operations);
        outcome
    }

    fn think(&mut self) {
        sleep(Duration::from_micros(self.rng.u64(0..10_000)));
    }

    /// Only a client that knows that it holds the lock may use `DEL`. After a doubt the script is the safe way.
    fn lock(&mut self) {
        let holder = self.world.next_value();
        let mut may_delete = match self.send(&[Command::SetNx(holder)]) {
            Outcome::Done(Answer::Did(true)) => self.rng.bool(),
            Outcome::Unknown => false,
            _ => return,
        };
        self.think();
        for _ in 0..3 {
            match self.send(&[if may_delete { Command::Del } else { Command::Release(holder) }]) {
                Outcome::Done(_) => return,
                Outcome::Unknown => may_delete = false,
                Outcome::Refused => self.think(),
            }
        }
    }

    fn counter(&mut self) {
        let (add, get) = (Command::Add(1), Command::Get);
        let pipelines: [&[Command]; 5] = [&[add], &[add], &[get], &[add, add], &[add, get, add]];
        let commands = pipelines[self.rng.usize(0..pipelines.len())];
        self.send(commands);
    }

    /// Keys take turns: `SET` and `DEL`; `SET NX` and both ways to take a token; `SET` and `GETDEL`; `SET` and both ways.
    fn token(&mut self, beat: u64, member: usize) {
        let value = self.world.next_value();
        let command = match (beat % 2, self.key_number % 4) {
            (0, _) if member != (beat % 3) as usize => return,
            (0, 1) => Command::SetNx(value),
            (0, _) => Command::Set(value),
            (_, 2) => Command::GetDel,
            (_, 1 | 3) if chance(self.rng, 300) => Command::GetDel,
            _ => Command::Del,
        };
        self.send(&[command]);
    }

    /// The first member changes the value and changes it back: a transaction may read the value in between.
    fn watch(&mut self, member: usize) {
        if member == 0 {
            // Every second key is left to the transactions, because few can commit beside these changes.
            if self.key_number.is_multiple_of(2) {
                return;
            }
            self.send(&[Command::Add(1)]);
            self.think();
            self.send(&[Command::Add(-1)]);
        } else if self.connection.watch(&self.key) {
            self.think();
            let Outcome::Done(Answer::Value(read)) = self.send(&[Command::Get]) else { return };
            self.think();
            self.send(&[Command::Commit { read, write: self.world.next_value() }]);
        }
    }

    fn mixed(&mut self) {
        let value = self.world.next_value();
        let command = match self.rng.u8(0..10) {
            0..3 => Command::Set(value),
            3..6 => Command::Add(1),
            6 => Command::GetSet(value),
            7 => Command::SetNx(value),
            8 => Command::Del,
            _ => Command::Get,
        };
        self.send(&[command]);
    }

    /// Every second key gets only plain commands.
    fn pipeline(&mut self) {
        let kinds = if self.key_number.is_multiple_of(2) { 7 } else { 10 };
        let length = self.rng.usize(2..=4);
        let command = |_| match (self.rng.u8(0..kinds), self.world.next_value()) {
            (0..4, value) => Command::Set(value),
            (4, _) => Command::Del,
            (5 | 6, _) => Command::Get,
            (7 | 8, value) => Command::GetSet(value),
            (_, value) => Command::SetNx(value),
        };
        let commands: Vec<Command> = (0..length).map(command).collect();
        self.send(&commands);
    }
}
