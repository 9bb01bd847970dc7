//! Random pops that try several keys or wait.

use super::{
    arguments::{Draft, Words},
    collections::Family::{self, List, SortedSet},
    generate::Made,
};
use clockwise_commands::{Call, Command, PopTimeout, Steps};
use clockwise_wire::resp::Args;

const ENDS: [&str; 2] = ["LEFT", "right"];
const EXTREMES: [&str; 2] = ["MIN", "max"];

pub const LISTS: &[Made] = &[
    ("blpop", 2, |it| it.pop_keys(List).timeout()),
    ("brpop", 2, |it| it.pop_keys(List).timeout()),
    ("lmpop", 3, |it| it.counted_pop(List, &ENDS)),
    ("blmpop", 2, |it| it.timeout().counted_pop(List, &ENDS)),
    ("blmove", 2, |it| it.key_of(List).destination(List).one_of(&ENDS).one_of(&ENDS).timeout()),
    ("brpoplpush", 2, |it| it.key_of(List).destination(List).timeout()),
];

pub const SORTED_SETS: &[Made] = &[
    ("bzpopmin", 2, |it| it.pop_keys(SortedSet).timeout()),
    ("bzpopmax", 2, |it| it.pop_keys(SortedSet).timeout()),
    ("zmpop", 3, |it| it.counted_pop(SortedSet, &EXTREMES)),
    ("bzmpop", 2, |it| it.timeout().counted_pop(SortedSet, &EXTREMES)),
];

impl Draft {
    /// Short, because a pop does wait when the search for a shorter sequence leaves out its push.
    fn timeout(&mut self) -> &mut Draft {
        self.one_of(&["0.01", "0.01", "0.002", "1e-2", "+.01", "0.0125", "-1", "soon"])
    }

    fn pop_keys(&mut self, family: Family) -> &mut Draft {
        for _ in 0..self.random.u32(1..4) {
            self.key_of(family);
        }
        self
    }

    fn counted_pop(&mut self, family: Family, sides: &[&str]) -> &mut Draft {
        let keys = self.random.u32(1..4);
        self.add(keys.to_string());
        for _ in 0..keys {
            self.key_of(family);
        }
        self.one_of(sides).maybe(2, |it| it.add("count").count())
    }
}

/// Whether the command with this name may wait.
pub fn may_wait(words: &Words) -> bool {
    clockwise_commands::find(&words[0]).is_some_and(|spec| spec.has_flag(clockwise_commands::Flag::Blocking))
}

/// The commands that keep a blocking pop outside a transaction from waiting: a push to its last key, and the pop.
pub fn without_waiting(words: Words) -> Vec<Words> {
    match Call::parse(&Args::from_slices(&words.iter().map(Vec::as_slice).collect::<Vec<_>>())) {
        Ok(Call { command: Command::Steps(Steps::Pop(pop)), spec }) if pop.timeout != PopTimeout::NoWait => {
            let key = &pop.keys()[pop.keys().len() - 1];
            let push: &[&[u8]] = if spec.name.starts_with("bz") {
                &[b"zadd", key, b"2", b"a"]
            } else {
                &[b"rpush", key, b"a"]
            };
            vec![push.iter().map(|word| word.to_vec()).collect(), words]
        }
        _ => vec![words],
    }
}
