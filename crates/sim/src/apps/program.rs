//! What an application does next: it begins to use a key in one of the usual ways, or goes on after a reply.

use super::{
    history::{Call, Command, Reply, Use, Value},
    keys::{KeyPools, Pool},
};
use crate::random::{chance, weighted};
use fastrand::Rng;

/// How many kinds of work an application chooses from.
pub const WORKS: usize = 7;

/// A command to send.
#[derive(Clone, Debug)]
pub struct PlannedCall {
    /// Its key.
    pub key: usize,
    /// The command.
    pub command: Command,
    /// Bytes in its value after the number of the call.
    pub padding: usize,
    /// Whether and how the command gets a retry token with `CW.ONCE`.
    pub once: Option<Naming>,
    /// Whether it goes over a connection of its own, to any server.
    pub apart: bool,
    /// Whether it is a read behind `WATCH`, or the transaction after such a read.
    pub watches: bool,
    /// Whether a `SET`, `GET` or `DEL` is sent as a command with a second key of the slot.
    pub has_neighbour: bool,
}

/// How a client chooses retry tokens.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Naming {
    /// Each request has a new name.
    Fresh,
    /// All requests have the client's one name, with a rising number.
    Counted,
}

/// A command without any option.
pub fn step(key: usize, command: Command) -> PlannedCall {
    PlannedCall { key, command, padding: 0, once: None, apart: false, watches: false, has_neighbour: false }
}

/// The state of one application.
#[derive(Debug, Default)]
pub struct Program {
    /// The call that took or may have taken the lock which is to be released.
    holds: Option<u64>,
    /// The key of its pipelines, and whether they have only `SET` and `DEL`.
    own: Option<(usize, bool)>,
    /// Whether its conditional write uses `WATCH`, and not a script.
    watches: bool,
    /// Whether it lets mixed keys expire.
    expires: bool,
}

impl Program {
    /// An application that has not done anything yet.
    pub fn new(expires: bool) -> Program {
        Program { expires, ..Program::default() }
    }

    /// The commands to send together. `last`: the last call of the commands before, which have all ended.
    pub fn next(
        &mut self,
        last: Option<(u64, &Call)>,
        weights: &[u32; WORKS],
        keys: &mut KeyPools,
        rng: &mut Rng,
    ) -> Vec<PlannedCall> {
        if let Some(steps) = last.and_then(|(number, call)| self.go_on(number, call, keys, rng)) {
            return steps;
        }
        match weighted(rng, weights) {
            0 => vec![step(keys.any(Pool::Locks, rng), Command::SetNx)],
            1 => count(keys.any(Pool::HotCounters, rng), rng),
            2 => (0..rng.usize(4..=24))
                .map(|_| step(keys.any(Pool::ManyCounters, rng), Command::Incr))
                .collect(),
            3 => vec![step(keys.fresh(Use::Token, rng), Command::Set)],
            4 => {
                self.watches = rng.bool();
                vec![PlannedCall {
                    watches: self.watches,
                    ..step(keys.any(Pool::Watched, rng), Command::Get)
                }]
            }
            5 => self.pipeline(keys, rng),
            _ if self.expires && rng.bool() => expiring(keys.any(Pool::Mixed, rng), rng),
            _ => mixed(keys.any(Pool::Mixed, rng), rng),
        }
    }

    /// The commands that follow from a reply, if any do.
    fn go_on(
        &mut self,
        number: u64,
        call: &Call,
        keys: &KeyPools,
        rng: &mut Rng,
    ) -> Option<Vec<PlannedCall>> {
        let one = |command| Some(vec![step(call.key, command)]);
        match (keys.all[call.key].used_as, &call.command, &call.reply) {
            (Use::Lock, ..) => one(self.release(number, call, rng)?),
            (Use::Token, Command::Set, Reply::Done) => {
                let takes = [Command::Del, Command::Del, Command::GetDel];
                let racers = rng.usize(2..=4);
                let race = |_| PlannedCall { apart: true, ..step(call.key, takes[rng.usize(0..3)].clone()) };
                Some((0..racers).map(race).collect())
            }
            (Use::Watch, Command::Get, Reply::Value(read)) => {
                let command = match rng.u32(0..12) {
                    0 => return one(Command::Del),
                    1 => Command::DelIf(read.clone()),
                    _ => Command::SetIf(read.clone()),
                };
                Some(vec![PlannedCall { watches: self.watches, ..step(call.key, command) }])
            }
            (Use::Pipeline, Command::Get | Command::Look, _) => None,
            (Use::Pipeline, ..) => one(if rng.bool() { Command::Get } else { Command::Look }),
            _ => None,
        }
    }

    /// The command that releases a lock. Only a client that knows that it holds the lock may use `DEL`.
    fn release(&mut self, number: u64, call: &Call, rng: &mut Rng) -> Option<Command> {
        let is_sure = match (&call.command, &call.reply) {
            (Command::SetNx, Reply::Flag(true) | Reply::Unknown | Reply::Missing) => {
                self.holds = Some(number);
                call.reply.is_done()
            }
            (Command::SetNx, _) => return None,
            // A client that gives up leaves the lock taken, until the key is retired.
            (_, reply) if reply.is_done() || chance(rng, 50) => return None,
            (command, reply) => *command == Command::Del && *reply == Reply::Rejected,
        };
        let mine = Value::List(vec![self.holds?]);
        Some(if is_sure && chance(rng, 650) { Command::Del } else { Command::DelIf(mine) })
    }

    /// Writes and read-modify-writes of the client's own key.
    fn pipeline(&mut self, keys: &mut KeyPools, rng: &mut Rng) -> Vec<PlannedCall> {
        use Command::{Append, Del, Expire, GetDel, GetSet, Set, SetNx};
        let own = self.own.filter(|(key, _)| !keys.is_worn(*key));
        let (key, is_plain) = own.unwrap_or_else(|| (keys.fresh(Use::Pipeline, rng), chance(rng, 400)));
        self.own = Some((key, is_plain));
        let commands = [Set, Del, Append, GetSet, SetNx, GetDel, Expire];
        let weights: &[u32] = if is_plain { &[8, 2] } else { &[14, 3, 4, 1, 2, 1, 1] };
        let length = rng.usize(2..=6);
        let next = |_| {
            let at = weighted(rng, weights);
            let once = (at >= 2 && chance(rng, 150)).then_some(Naming::Fresh);
            // Appended bytes accumulate, so appends are small.
            let padding = if commands[at] == Append { rng.usize(0..100) } else { any_size(rng) };
            PlannedCall { padding, once, ..step(key, commands[at].clone()) }
        };
        (0..length).map(next).collect()
    }
}

/// Mostly small. Some sizes are near the threshold at which a frame counts as large, and some far above it.
fn any_size(rng: &mut Rng) -> usize {
    match rng.u32(0..200) {
        0 => rng.usize(20_000..100_000),
        1..=20 => rng.usize(16_100..17_400),
        21..=40 => rng.usize(100..2_000),
        _ => rng.usize(0..30),
    }
}

fn count(key: usize, rng: &mut Rng) -> Vec<PlannedCall> {
    let incr = step(key, Command::Incr);
    match rng.u32(0..6) {
        0 => vec![PlannedCall { once: Some(Naming::Fresh), ..incr }],
        1 => vec![PlannedCall { once: Some(Naming::Counted), ..incr }],
        2 => vec![PlannedCall { apart: rng.bool(), ..incr }; rng.usize(2..=6)],
        _ => vec![incr],
    }
}

fn mixed(key: usize, rng: &mut Rng) -> Vec<PlannedCall> {
    use Command::{Append, Del, Expire, Get, GetDel, GetSet, Look, Set, SetNx};
    let commands = [Set, Del, Append, GetSet, SetNx, GetDel, Expire, Look, Get];
    vec![step(key, commands[weighted(rng, &[8, 4, 6, 1, 3, 1, 2, 3, 2])].clone())]
}

/// A read, a write or a pipeline of writes. An append shows which value it has found.
pub fn race(keys: &mut KeyPools, rng: &mut Rng) -> Vec<PlannedCall> {
    use Command::{Append, Del, Get, Set};
    let key = keys.any(Pool::Mixed, rng);
    let command = [Get, Set, Append, Del][weighted(rng, &[28, 10, 2, 1])].clone();
    let count = if command == Set && chance(rng, 200) { rng.usize(2..=3) } else { 1 };
    let padding = if command == Set && chance(rng, 50) { any_size(rng) } else { 0 };
    vec![PlannedCall { padding, apart: count == 1 && rng.bool(), ..step(key, command) }; count]
}

/// Sets an expiry that is shorter or longer than the pauses between calls, or reads.
fn expiring(key: usize, rng: &mut Rng) -> Vec<PlannedCall> {
    let ttl_ms = [1, 10, 40, 200][rng.usize(..4)];
    let commands = [Command::SetPx(ttl_ms), Command::Pexpire(ttl_ms), Command::Get];
    vec![step(key, commands[weighted(rng, &[3, 2, 10])].clone())]
}
