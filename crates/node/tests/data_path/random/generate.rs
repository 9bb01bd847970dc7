//! Makes random commands: few keys, so that commands meet, values at the edges, and sometimes wrong arguments.
//!
//! A seed always gives the same commands, on any day: no argument depends on the clock.

use super::{
    arguments::{Draft, Fill, PATTERNS, SCRIPTS, Words},
    collections::{self, Family, with_context},
    pops, sorted_sets,
};
use clockwise_commands::{Call, Command, ConnectionCommand, Steps};
use clockwise_wire::resp::Args;

/// Few databases, so that commands meet, and one that does not exist.
const DATABASES: [&str; 7] = ["0", "0", "0", "1", "1", "15", "16"];

/// A command that is made: the name as in `COMMAND`, how often it is chosen, and its arguments.
pub type Made = (&'static str, u32, Fill);

/// All commands that are made, with the family in whose sequences they come most often.
pub const TABLES: &[(Family, &[Made])] = &[
    (Family::String, MADE),
    (Family::Hash, collections::HASHES),
    (Family::List, collections::LISTS),
    (Family::List, collections::SORTS),
    (Family::List, pops::LISTS),
    (Family::SortedSet, pops::SORTED_SETS),
    (Family::Set, collections::SETS),
    (Family::Set, collections::SORTS),
    (Family::Set, sorted_sets::SEVERAL_SETS),
    (Family::SortedSet, sorted_sets::SORTED_SETS),
    (Family::SortedSet, collections::SORTS),
];

/// The commands on strings and on keys of any type.
const MADE: &[Made] = &[
    ("get", 8, |it| it.key()),
    ("set", 14, |it| it.key().value().set_options()),
    ("setnx", 3, |it| it.key().value()),
    ("getset", 3, |it| it.key().value()),
    ("setex", 2, |it| it.key().time("EX").value()),
    ("psetex", 2, |it| it.key().time("PX").value()),
    ("getdel", 2, |it| it.key()),
    ("getex", 4, |it| it.key().maybe(2, |it| it.getex_option().maybe(8, Draft::getex_option))),
    ("getrange", 4, |it| it.key().place().place()),
    ("substr", 1, |it| it.key().place().place()),
    ("strlen", 3, |it| it.key()),
    ("append", 5, |it| it.key().value()),
    ("setrange", 4, |it| it.key().offset().value()),
    ("incr", 5, |it| it.key()),
    ("decr", 3, |it| it.key()),
    ("incrby", 5, |it| it.key().number()),
    ("decrby", 4, |it| it.key().number()),
    ("incrbyfloat", 5, |it| it.key().decimal()),
    ("mget", 3, |it| it.keys()),
    ("mset", 3, |it| it.pairs()),
    ("msetnx", 3, |it| it.pairs()),
    ("lcs", 4, |it| it.key().key().lcs_options()),
    ("setbit", 5, |it| it.key().offset().one_of(&["0", "1", "1", "2"])),
    ("getbit", 3, |it| it.key().offset()),
    ("bitcount", 4, |it| it.key().maybe(2, |it| it.place().place().maybe(2, Draft::unit))),
    ("bitpos", 5, |it| it.key().one_of(&["0", "1", "1", "2"]).maybe(2, Draft::bit_span)),
    ("bitop", 5, |it| {
        it.one_of(&["AND", "or", "XOR", "NOT", "NOT", "nor"]).key().key().maybe(2, Draft::keys)
    }),
    ("bitfield", 6, |it| it.key().fields()),
    ("bitfield_ro", 2, |it| it.key().fields()),
    ("del", 4, |it| it.keys()),
    ("unlink", 2, |it| it.keys()),
    ("exists", 3, |it| it.keys()),
    ("touch", 1, |it| it.keys()),
    ("type", 2, |it| it.key()),
    ("rename", 3, |it| it.key().key()),
    ("renamenx", 3, |it| it.key().key()),
    ("copy", 4, |it| it.key().key().maybe(2, |it| it.one_of(&["REPLACE", "replace", "DB"]))),
    ("copy", 3, |it| it.key().key().add("DB").one_of(&DATABASES).maybe(2, |it| it.add("REPLACE"))),
    ("move", 4, |it| it.key().one_of(&DATABASES)),
    ("select", 5, |it| it.one_of(&DATABASES)),
    ("expire", 4, |it| it.key().time("EX").conditions()),
    ("pexpire", 3, |it| it.key().time("PX").conditions()),
    ("expireat", 3, |it| it.key().time("EXAT").conditions()),
    ("pexpireat", 3, |it| it.key().time("PXAT").conditions()),
    ("persist", 3, |it| it.key()),
    ("ttl", 3, |it| it.key()),
    ("pttl", 3, |it| it.key()),
    ("expiretime", 2, |it| it.key()),
    ("pexpiretime", 2, |it| it.key()),
    ("dump", 2, |it| it.key()),
    ("restore", 4, |it| it.key().one_of(&["0", "0", "100050000", "-1", "x"]).dumped().restore_options()),
    ("object|encoding", 1, |it| it.key()),
    ("object|refcount", 1, |it| it.key()),
    ("object|idletime", 1, |it| it.key()),
    ("object|freq", 1, |it| it.key()),
    ("keys", 2, |it| it.one_of(&PATTERNS)),
    ("scan", 3, |it| it.one_of(&["0"]).scan_options()),
    ("randomkey", 1, |it| it),
    ("dbsize", 1, |it| it),
    ("flushall", 1, |it| it.maybe(2, |it| it.one_of(&["SYNC", "async", "x"]))),
    ("flushdb", 1, |it| it.maybe(2, |it| it.one_of(&["SYNC", "async", "x"]))),
    ("multi", 12, |it| it),
    ("exec", 1, |it| it),
    ("discard", 1, |it| it),
    ("watch", 6, |it| it.keys()),
    ("unwatch", 1, |it| it),
    ("eval", 8, |it| it.one_of(&SCRIPTS).script_arguments()),
    ("eval_ro", 3, |it| it.one_of(&SCRIPTS).script_arguments()),
    ("evalsha", 4, |it| it.digest().script_arguments()),
    ("evalsha_ro", 2, |it| it.digest().script_arguments()),
    ("script|load", 2, |it| it.one_of(&SCRIPTS)),
    ("script|exists", 2, |it| it.digest().digest()),
    ("script|flush", 1, |it| it.maybe(2, |it| it.one_of(&["SYNC", "async", "x"]))),
];

/// What the next command depends on.
#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Free,
    /// Keys are watched.
    Watching,
    /// A transaction has begun.
    Queuing,
}

/// Makes a sequence of commands from a seed.
pub fn sequence(seed: u64, focus: Family, length: usize) -> Vec<Words> {
    let mut draft = Draft::new(seed, focus);
    let mut state = State::Free;
    let mut commands = Vec::with_capacity(length);
    while commands.len() < length {
        let words = next(&mut draft, state);
        let parsed = Call::parse(&Args::from_slices(&words.iter().map(Vec::as_slice).collect::<Vec<_>>()));
        state = match parsed.map(|call| call.command) {
            Ok(Command::Connection(ConnectionCommand::Multi)) => State::Queuing,
            Ok(
                Command::Connection(ConnectionCommand::Exec)
                | Command::Connection(ConnectionCommand::Discard),
            ) => State::Free,
            Ok(Command::Connection(ConnectionCommand::Unwatch)) if state == State::Watching => State::Free,
            Ok(Command::Steps(Steps::Watch { .. })) if state == State::Free => State::Watching,
            // Also with wrong arguments.
            Err(_) if words[0].eq_ignore_ascii_case(b"exec") => State::Free,
            _ => state,
        };
        let waits = state != State::Queuing && pops::may_wait(&words);
        commands.extend(if waits { pops::without_waiting(words) } else { with_context(words) });
    }
    commands
}

/// Makes the next command.
fn next(it: &mut Draft, state: State) -> Words {
    let begin = |word: &str| vec![word.as_bytes().to_vec()];
    let roll = it.random.u32(..100);
    match state {
        State::Queuing if roll < 12 => return begin("exec"),
        State::Queuing if roll < 14 => return begin("nosuch"),
        State::Watching if roll < 50 => return begin("multi"),
        State::Watching if roll < 60 && it.focus != Family::String => return made(it, it.focus),
        State::Watching if roll < 70 => return it.begin(begin("set")).key().value().take(),
        State::Watching if roll < 80 => return begin("unwatch"),
        State::Watching if roll < 85 => return it.begin(begin("watch")).keys().take(),
        State::Watching if roll < 92 => return it.begin(begin("select")).one_of(&DATABASES).take(),
        State::Watching => return it.begin(begin("mget")).keys().take(),
        State::Free if roll < 3 && it.focus != Family::String => return begin("multi"),
        State::Free | State::Queuing => {}
    }
    let family = match it.random.u32(..20) {
        0 => Family::ALL[it.random.usize(..Family::ALL.len())],
        1..5 => Family::String,
        _ => it.focus,
    };
    let mut words = made(it, family);
    while state == State::Queuing && is_apart_from_transactions(&words) {
        words = made(it, family);
    }
    // Redis 7.0 refuses blocking commands in scripts.
    if family != Family::String && it.once_in(8) && !pops::may_wait(&words) {
        collections::in_script(words, &mut it.random)
    } else {
        words
    }
}

/// In the sharded keyspace, a transaction with keys refuses these commands, or runs them after its commit.
fn is_apart_from_transactions(words: &Words) -> bool {
    let is = |at: usize, name: &str| words.get(at).is_some_and(|it| it.eq_ignore_ascii_case(name.as_bytes()));
    ["flushall", "flushdb", "keys", "scan", "randomkey", "dbsize"].iter().any(|name| is(0, name))
        || is(0, "object") && is(1, "idletime")
}

/// Makes a command of a family.
fn made(it: &mut Draft, family: Family) -> Words {
    let rows = || TABLES.iter().filter(|(other, _)| *other == family).flat_map(|(_, rows)| *rows);
    let mut at = it.random.u32(..rows().map(|(_, weight, _)| weight).sum::<u32>());
    let chosen = rows().find(|(_, weight, _)| {
        let is_here = at < *weight;
        at = at.saturating_sub(*weight);
        is_here
    });
    let (name, _, fill) = chosen.expect("the weights add up");
    let is_upper = it.once_in(10);
    let word = |word: &str| if is_upper { word.to_ascii_uppercase() } else { word.to_owned() }.into_bytes();
    it.begin(name.split('|').map(word).collect());
    fill(it);
    match *name {
        // Redis does not notice a time that is too large.
        "restore" => it.take(),
        _ => it.maybe(25, Draft::spoil).take(),
    }
}
