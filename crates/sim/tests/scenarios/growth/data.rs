//! Fills a namespace to one size, and turns [cases](super::cases) into commands on its keys.

use super::meter::{Counts, MeteredNamespace, args, words};
use bytes::Bytes;
use clockwise_commands::resolve;
use clockwise_wire::resp::Reply;
use std::collections::BTreeMap;

/// What grows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Dimension {
    Value,
    Collection,
    /// The keys or items that the command names.
    Named,
    OtherKeys,
    DeletedKeys,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Sending {
    Alone,
    Pipelined,
    InScript,
}

/// The items before this one are left to pops.
const FIRST_NAMED_ITEM: usize = 30;

pub struct FilledNamespace {
    namespace: MeteredNamespace,
    dimension: Dimension,
    factor: usize,
    /// The keys that are ready, each with its first item that no command has named.
    ready: BTreeMap<char, usize>,
    /// The keys whose first value is kept under another name.
    saved: Vec<char>,
}

impl FilledNamespace {
    pub fn new(dimension: Dimension, factor: usize) -> FilledNamespace {
        let is_cold = matches!(dimension, Dimension::Collection | Dimension::Named);
        // Further replicas would only multiply the counts, and the time of the test.
        let mut namespace = MeteredNamespace::new(1, is_cold);
        let keys = |rest: &str| String::from_iter((0..300 * factor).map(|at| format!(" other{at} {rest}")));
        if matches!(dimension, Dimension::OtherKeys | Dimension::DeletedKeys) {
            namespace.send(&[words(&format!("MSET {}", keys("value")))]);
        }
        if dimension == Dimension::DeletedKeys {
            namespace.send(&[words(&format!("DEL {}", keys("")))]);
        }
        FilledNamespace { namespace, dimension, factor, ready: BTreeMap::new(), saved: Vec::new() }
    }

    /// The items of a collection, and the bytes of each. The smaller tree has a nearly full top node, so that the larger one differs by a level.
    fn items(&self) -> (usize, usize) {
        match self.dimension {
            Dimension::Collection => (500 * self.factor, 500),
            Dimension::Named => (500, 500),
            _ => (60, 8),
        }
    }

    fn named(&self) -> usize {
        if self.dimension == Dimension::Named { 10 * self.factor } else { 2 }
    }

    fn fill_in(&self, text: &str, number: usize) -> String {
        let member = format!("{number:05}{}", "m".repeat(self.items().1));
        text.replace('#', &number.to_string()).replace('%', &member)
    }

    fn create(&mut self, key: char) {
        let all = |item: &str| String::from_iter((1..=self.items().0).map(|at| self.fill_in(item, at)));
        let length = if self.dimension == Dimension::Value { 20_000 * self.factor } else { 100 };
        let mut random = fastrand::Rng::with_seed(1);
        let lines = match key {
            's' => format!("SET s0 {}", String::from_iter((0..length).map(|_| random.alphabetic()))),
            'h' => format!("HSET h0 {}", all("% # ")),
            'l' => format!("RPUSH l0 {}", all("% ")),
            'e' => format!("SADD e0 {}", all("% ")),
            'z' => format!("ZADD z0 {}", all("# % ")),
            'a' => format!("ZADD a0 {}", all("0 % ")),
            'g' => format!("GEOADD g0 {}", all("#e-2 0 % ")),
            'x' => all("XADD x0 # f %;") + "XGROUP CREATE x0 g 0; XREADGROUP GROUP g c STREAMS x0 >",
            _ => panic!("no case may use the key {key}"),
        };
        self.namespace.send(&Vec::from_iter(lines.split(';').map(words)));
        self.saved.push(key);
    }

    /// Makes the keys of a case ready, and returns its commands.
    fn prepare(&mut self, case: &str) -> Vec<Vec<Bytes>> {
        let (mut first, count) = (FIRST_NAMED_ITEM, if case.contains('{') { self.named() } else { 1 });
        for word in case.split(' ').filter(|word| word.starts_with(['$', '!'])) {
            let key = word.chars().nth(1).unwrap();
            if !self.saved.contains(&key) {
                self.create(key);
            }
            first =
                self.ready.remove(&key).filter(|next| next + count < self.items().0).unwrap_or_else(|| {
                    self.namespace.send(&[words(&format!("COPY {key}0 {key} REPLACE"))]);
                    FIRST_NAMED_ITEM
                });
            self.ready.extend(word.starts_with('$').then_some((key, first + count)));
        }
        let case = case.replace(['$', '!'], "").replace("<n>", &self.named().to_string());
        let case = case.replace("<n+1>", &(self.named() + 1).to_string());
        let case = case.replace("<half>", &format!("{}", self.items().0 / 2));
        let case = case.replace("<middle>", &self.fill_in("%", self.items().0 / 2));
        let case = case.replace("<unique>", &self.namespace.world.queue.now_us().to_string());
        let mut text = String::new();
        for (at, part) in case.split(['{', '}']).enumerate() {
            let numbers = (first..).take(if at % 2 == 1 { count } else { 1 });
            text.extend(numbers.map(|number| self.fill_in(part, number) + " "));
        }
        text.split(';').map(words).collect()
    }

    fn measure_once(&mut self, case: &str, sending: Sending) -> (Counts, bool) {
        let mut commands = self.prepare(case);
        let mut command = commands.pop().unwrap();
        if command.iter().any(|word| word == "new") {
            commands.insert(0, words("DEL new"));
        }
        if let Reply::Bulk(reply) = self.namespace.send(&commands) {
            command.iter_mut().filter(|word| *word == "<reply>").for_each(|word| *word = reply.clone());
        }
        self.namespace.measure(&match sending {
            Sending::Alone => vec![command],
            Sending::Pipelined => vec![words("INCR beside"), command, words("GET beside")],
            Sending::InScript => {
                let keys = resolve(&args(&command)).unwrap().keys(&args(&command), 0);
                let script = words(&format!("EVAL return(redis.call(unpack(ARGV))) {}", keys.len()));
                vec![[script, keys, command].concat()]
            }
        })
    }

    /// Measures again if work in the background may have been counted.
    pub fn measure(&mut self, case: &str, sending: Sending) -> Counts {
        let mut once = || match case.contains("FLUSH") {
            true => FilledNamespace::new(self.dimension, self.factor).measure_once(case, sending),
            false => self.measure_once(case, sending),
        };
        let (first, is_exact) = once();
        let second = if is_exact { first } else { once().0 };
        std::array::from_fn(|at| first[at].min(second[at]))
    }
}
