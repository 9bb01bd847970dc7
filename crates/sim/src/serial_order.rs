//! Searches for a serial order of transactions in which a model gives their results.
//!
//! It is the depth-first search of Wing and Gong, with a memo. A state that was reached with fewer of the uncertain transactions is at least as good.

use std::collections::BTreeMap;

/// A set of transactions, one bit for each.
pub type Set = u128;

/// After this many states the search ends with an error.
const MOST_STATES: usize = 2_000_000;

/// What the search must know of a transaction.
pub struct Placing {
    /// The transactions that take effect before it.
    pub after: Set,
    /// Otherwise it takes effect at any later time, or never.
    pub is_certain: bool,
    pub writes: bool,
    /// It fits any state, so it is tried after those that do not.
    pub is_blind: bool,
}

/// The positions of the items with a property.
pub fn set_of<T>(items: &[T], has: impl Fn(&T) -> bool) -> Set {
    assert!(items.len() <= Set::BITS as usize, "keys are retired in time");
    items.iter().enumerate().filter(|(_, item)| has(item)).fold(0, |set, (at, _)| set | 1 << at)
}

/// `apply` gets a position, the transactions that are done, and the state. It returns `None` if the transaction does not fit there.
/// The error says how far the best order gets.
pub fn search<S: Ord + Clone + Default>(
    placings: &[Placing],
    apply: &dyn Fn(usize, Set, S) -> Option<S>,
    describe: impl Fn(usize) -> String,
) -> Result<(), String> {
    let certain = set_of(placings, |it| it.is_certain);
    let mut search =
        OrderSearch { placings, apply, certain, visited: BTreeMap::new(), states: 0, furthest: 0 };
    if search.extend(0, S::default()) {
        return Ok(());
    }
    let next: Vec<String> =
        search.next(search.furthest).filter(|at| placings[*at].is_certain).map(describe).collect();
    let verdict = if search.states == MOST_STATES { "the search gave up" } else { "no order fits" };
    Err(format!("{verdict}: the best one ends before {}", next.join("; ")))
}

struct OrderSearch<'a, S> {
    placings: &'a [Placing],
    apply: &'a dyn Fn(usize, Set, S) -> Option<S>,
    certain: Set,
    /// For the certain transactions that are done and the state: the sets of uncertain ones with which it was reached.
    visited: BTreeMap<(Set, S), Vec<Set>>,
    states: usize,
    /// The most certain transactions that any order explains.
    furthest: Set,
}

impl<S: Ord + Clone> OrderSearch<'_, S> {
    fn next(&self, done: Set) -> impl Iterator<Item = usize> {
        (0..self.placings.len())
            .filter(move |at| done >> at & 1 == 0 && self.placings[*at].after & !done == 0)
    }

    /// Whether the remaining transactions have an order after those that are done.
    fn extend(&mut self, done: Set, state: S) -> bool {
        let (certain, others) = (done & self.certain, done & !self.certain);
        if certain == self.certain {
            return true;
        }
        let before = self.visited.entry((certain, state.clone())).or_default();
        if before.iter().any(|earlier| earlier & !others == 0) || self.states == MOST_STATES {
            return false;
        }
        before.push(others);
        self.states += 1;
        if certain.count_ones() > self.furthest.count_ones() {
            self.furthest = certain;
        }
        let mut next: Vec<(usize, S)> =
            self.next(done).filter_map(|at| Some((at, (self.apply)(at, done, state.clone())?))).collect();
        // A read that fits takes nothing from any other transaction, so no other choice is better.
        if let Some((at, _)) = next.iter().find(|(at, _)| !self.placings[*at].writes) {
            return self.extend(done | 1 << at, state);
        }
        next.sort_by_key(|(at, _)| (!self.placings[*at].is_certain, self.placings[*at].is_blind));
        next.into_iter().any(|(at, state)| self.extend(done | 1 << at, state))
    }
}
