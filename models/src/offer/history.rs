//! Whether the answers so far are linearizable.
//!
//! No value is written twice, so an order of the writers also places each read. There are few such orders, and each event rules
//! out some. A writer without an answer needs no special case: it can come last, or directly before a `SET` that hides it.

use std::array;
use std::sync::LazyLock;

use super::record::Value;
use super::scope::WRITERS;
use crate::set::Set;

/// A bit for each order of the writers.
type Orders = u32;

/// The orders that agree with a statement about one or two writers.
#[derive(Default)]
struct Tables {
    first: [Orders; WRITERS],
    before: [[Orders; WRITERS]; WRITERS],
    directly_before: [[Orders; WRITERS]; WRITERS],
}

static TABLES: LazyLock<Tables> = LazyLock::new(|| {
    let mut tables = Tables::default();
    let digits = |number: usize| array::from_fn(|digit| number / WRITERS.pow(digit as u32) % WRITERS);
    let is_order = |places: &[usize; WRITERS]| Set::from_iter(*places).len() == WRITERS;
    for (bit, places) in (0..WRITERS.pow(WRITERS as u32)).map(digits).filter(is_order).enumerate() {
        for one in 0..WRITERS {
            tables.first[one] |= Orders::from(places[one] == 0) << bit;
            for other in 0..WRITERS {
                tables.before[one][other] |= Orders::from(places[one] < places[other]) << bit;
                tables.directly_before[one][other] |= Orders::from(places[one] + 1 == places[other]) << bit;
            }
        }
    }
    tables
});

/// All that later answers must respect.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct History {
    possible: Orders,
    /// The writers that some client knows to have taken effect.
    known: Set,
}

impl Default for History {
    fn default() -> History {
        History { possible: TABLES.first.iter().fold(0, |all, it| all | it), known: Set::default() }
    }
}

impl History {
    pub fn is_linearizable(&self) -> bool {
        self.possible != 0
    }

    /// What a read that begins now must not fall behind.
    pub fn known(&self) -> Set {
        self.known
    }

    /// A writer begins. `ahead`: those that were sent before it in its pipeline, whether they have an answer or not.
    pub fn begin(&mut self, writer: usize, ahead: Set) {
        self.put_behind(writer, self.known.union(ahead));
    }

    /// A client learns that a writer has taken effect.
    pub fn confirm(&mut self, writer: usize) {
        self.known.insert(writer);
    }

    /// A swap has taken effect, and was computed from `old`.
    pub fn confirm_swap(&mut self, writer: usize, old: Value) {
        self.possible &= old.writer().map_or(TABLES.first[writer], |old| TABLES.directly_before[old][writer]);
        self.confirm(writer);
    }

    /// A read returns a value. `known` is from its beginning.
    pub fn read(&mut self, value: Value, known: Set) {
        match value.writer() {
            Some(writer) => {
                self.put_behind(writer, known);
                self.confirm(writer);
            }
            None if known.is_empty() => {}
            None => self.possible = 0,
        }
    }

    fn put_behind(&mut self, writer: usize, others: Set) {
        for other in others.iter().filter(|&other| other != writer) {
            self.possible &= TABLES.before[other][writer];
        }
    }
}
