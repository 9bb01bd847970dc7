//! What a coordinator is asked to run.

use crate::set::Set;

/// The most commands of a job.
pub const COMMANDS: usize = 6;
/// The most transactions of a group.
pub const MEMBERS: usize = 3;

/// The list of a key's writers, as decimal digits. An absent key is 0.
pub type Value = u32;
/// The value that each command of a job has found.
pub type Replies = [Value; COMMANDS];

pub fn appended(value: Value, digit: u8) -> Value {
    value * 10 + Value::from(digit)
}

/// A command on the key with this number. It replies with the value that it finds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Command {
    /// Changes nothing.
    Read(usize),
    /// Appends the digit of its transaction.
    Append(usize),
    /// Stores the first reply of its job, with the digit appended. It belongs in a later step than that reply.
    Store(usize),
}

/// A command, and its place in a job.
#[derive(Clone, Copy, Debug)]
pub struct Entry {
    pub command: Command,
    /// The transaction of the group that it belongs to.
    pub member: usize,
    /// The prepares of a round are sent when those of the round before have answered.
    pub round: u8,
}

impl Entry {
    pub fn key(self) -> usize {
        let (Command::Read(key) | Command::Append(key) | Command::Store(key)) = self.command;
        key
    }

    pub fn writes(self) -> bool {
        !matches!(self.command, Command::Read(_))
    }

    /// What it writes over `found`. The members of job 0 have the digits 1, 3 and 5, and those of job 1 have 2, 4 and 6.
    pub fn new_value(self, job: usize, found: Value, replies: &Replies) -> Option<Value> {
        let digit = (1 + job + 2 * self.member) as u8;
        match self.command {
            Command::Read(_) => None,
            Command::Append(_) => Some(appended(found, digit)),
            Command::Store(_) => Some(appended(replies[0], digit)),
        }
    }
}

/// The attempts that a coordinator makes. A retry always has a record, and also locks what it reads.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Attempts {
    /// It does not retry.
    First,
    /// The search begins with the retry. That is much cheaper than both attempts.
    Retry,
    /// It retries once, at any time, and with any of its slots as the primary.
    Both,
}

/// A transaction, or a group of them that runs as one.
#[derive(Clone, Debug)]
pub struct Job {
    pub(super) entries: Vec<Entry>,
    /// A key in the primary slot of the attempt that it begins with.
    pub primary: usize,
    /// Whether it retries.
    pub attempts: Attempts,
}

impl Job {
    /// One transaction, whose commands do not depend on each other across slots.
    pub fn single(primary: usize, commands: &[Command]) -> Job {
        Job::group(primary, &[commands])
    }

    /// Transactions that run concatenated.
    pub fn group(primary: usize, members: &[&[Command]]) -> Job {
        assert!(members.len() <= MEMBERS, "too many members in {members:?}");
        let entries = members.iter().enumerate().flat_map(|(member, commands)| {
            commands.iter().map(move |&command| Entry { command, member, round: 0 })
        });
        Job::new(primary, entries.collect())
    }

    /// One transaction, with a prepare for each command, one after the other.
    pub fn steps(primary: usize, commands: &[Command]) -> Job {
        let entries = (0..).zip(commands).map(|(round, &command)| Entry { command, member: 0, round });
        Job::new(primary, entries.collect())
    }

    fn new(primary: usize, entries: Vec<Entry>) -> Job {
        assert!((1..=COMMANDS).contains(&entries.len()), "too few or too many commands in {entries:?}");
        Job { entries, primary, attempts: Attempts::First }
    }

    pub(super) fn keys(&self) -> Set {
        self.entries.iter().map(|it| it.key()).collect()
    }

    pub(super) fn members(&self) -> Set {
        self.entries.iter().map(|it| it.member).collect()
    }

    pub(super) fn rounds(&self) -> u8 {
        self.entries.last().map_or(0, |it| it.round + 1)
    }

    /// The replies to one member. The others are 0.
    pub(super) fn replies_to(&self, member: usize, replies: &Replies) -> Replies {
        let is_own = |place: usize| self.entries.get(place).is_some_and(|it| it.member == member);
        std::array::from_fn(|place| if is_own(place) { replies[place] } else { 0 })
    }
}
