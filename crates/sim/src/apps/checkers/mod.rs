//! Checks what applications were promised against what they saw. `docs/contributing/promises.md` explains the promises.
//!
//! `linearizable` judges every key. The checkers for one use (lock, counter, token, watch) report violations in the application's terms.

mod counter;
mod linearizable;
mod lock;
mod model;
mod token;
mod unknown;
mod watch;

use super::history::{Call, Health, History, Reply, Use};
use crate::checkers::Violation;

/// Checks one property and adds the violations that it finds.
type Checker = fn(&Case<'_>, &mut Vec<String>);

/// The name of each property, the use of the keys that have it, and its checker.
const CHECKERS: [(&str, Option<Use>, Checker); 7] = [
    ("lock", Some(Use::Lock), lock::check),
    ("counter", Some(Use::Counter), counter::check),
    ("token", Some(Use::Token), token::check),
    ("watch", Some(Use::Watch), watch::check),
    ("linearizable", None, linearizable::check),
    ("pipeline", None, linearizable::check_order),
    ("unknown", None, unknown::check),
];

/// One key's part of the history.
struct Case<'a> {
    used_as: Use,
    health: Health,
    skew_us: u64,
    /// The calls that were not rejected, with their numbers. So no checker can explain a reply by a rejected call.
    calls: Vec<(u64, &'a Call)>,
}

impl Case<'_> {
    /// Whether `DEL` counts exactly. At a sloppy level an owner deletes a plain value without asking the others.
    fn counts_exactly(&self, call: &Call) -> bool {
        call.strict
            || !self.used_as.has_sets()
            || self.used_as == Use::Token && self.health == Health::Healthy
    }
}

/// Runs every checker over every key.
pub fn check(history: &History) -> Vec<Violation> {
    let case = |key: &super::history::AppKey| Case {
        used_as: key.used_as,
        health: history.health,
        skew_us: history.skew_us,
        calls: Vec::new(),
    };
    let mut cases: Vec<Case<'_>> = history.keys.iter().map(case).collect();
    for (number, call) in (0u64..).zip(&history.calls).filter(|(_, call)| call.reply != Reply::Rejected) {
        cases[call.key].calls.push((number, call));
    }
    let mut violations = Vec::new();
    for (key, case) in history.keys.iter().zip(&cases) {
        for (checker, _, run) in CHECKERS.iter().filter(|(_, of, _)| of.is_none_or(|of| of == key.used_as)) {
            let mut found = Vec::new();
            run(case, &mut found);
            let violation =
                |what| Violation { checker, key: String::from_utf8_lossy(&key.name).into_owned(), what };
            violations.extend(found.into_iter().map(violation));
        }
    }
    violations
}
