//! Checks what clients were promised against what they saw. Each file checks one property.
//!
//! Checkers do not look into servers. They get only the history of the clients and the reads after healing.
//! `docs/contributing/promises.md` explains the promises.

mod checked;
mod collected;
mod converged;
mod dots;
mod expiry;
mod invented;
mod log;
mod lone;
mod lost;
mod register;
mod returned;
mod strict_causal;
mod unread;

use crate::history::{Class, End, Final, History, Operation, Seen, What, Writing};
use clockwise_core::time::hlc::Hlc;
use std::collections::{BTreeMap, BTreeSet};

/// A promise that was broken.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Violation {
    /// The checker that found it.
    pub checker: &'static str,
    /// The key.
    pub key: String,
    /// What happened.
    pub what: String,
}

/// Checks one property and adds the violations that it finds.
type Checker = fn(&Case<'_>, &mut Vec<String>);

/// The name of each property, and its checker.
const CHECKERS: [(&str, Checker); 13] = [
    ("lost", lost::check),
    ("returned", returned::check),
    ("invented", invented::check),
    ("lone", lone::check),
    ("log", log::check),
    ("checked", checked::check),
    ("register", register::check),
    ("strict-causal", strict_causal::check),
    ("converged", converged::check),
    ("unread", unread::check),
    ("collected", collected::check),
    ("dots", dots::check),
    ("expiry", expiry::check),
];

/// The checkers for keys with lists. The other checkers assume that one operation wrote the whole value.
const OF_LOGS: [&str; 4] = ["log", "converged", "unread", "collected"];

/// The checkers for keys with checked writes. The other checkers assume that a causal write always takes effect.
const OF_CHECKED: [&str; 4] = ["checked", "converged", "unread", "collected"];

/// The names of all checkers.
pub fn names() -> impl Iterator<Item = &'static str> {
    CHECKERS.iter().map(|(name, _)| *name)
}

/// One key's part of the history.
struct Case<'a> {
    key: &'a crate::history::Key,
    /// Writes that may have been applied, by number.
    writes: BTreeMap<u64, (&'a Operation, &'a Writing)>,
    /// Read-modify-writes that may have been applied, by number.
    appends: BTreeMap<u64, &'a Operation>,
    /// Writes that were certainly not applied.
    void: BTreeSet<u64>,
    /// Reads that were answered.
    reads: Vec<(u64, &'a Operation, &'a [Seen])>,
    /// How many owners the key has.
    owners: usize,
    /// Whether there are servers that may stand in for the owners.
    stand_ins: bool,
    /// The largest skew between any two clocks during the run, in microseconds.
    skew_us: u64,
    /// When the reads after healing ended.
    ended_us: u64,
    /// The reads after healing; `None` for keys that were never used.
    last: Option<&'a Final>,
    /// For each write, all writes that it is known to have replaced.
    replaced: BTreeMap<u64, BTreeSet<u64>>,
}

/// Runs every checker over every key.
pub fn check(history: &History) -> Vec<Violation> {
    let mut by_key: BTreeMap<usize, Vec<(u64, &Operation)>> = BTreeMap::new();
    for (number, operation) in (0u64..).zip(&history.operations) {
        by_key.entry(operation.key).or_default().push((number, operation));
    }
    let finals: BTreeMap<usize, &Final> = history.finals.iter().map(|last| (last.key, last)).collect();
    let mut violations = Vec::new();
    for (key, info) in history.keys.iter().enumerate() {
        let operations = by_key.remove(&key).unwrap_or_default();
        let case = Case::new(info, &operations, finals.get(&key).copied(), history);
        for (checker, run) in CHECKERS {
            let applies = match info.class {
                Class::Log => OF_LOGS.contains(&checker),
                Class::Checked => OF_CHECKED.contains(&checker),
                _ => true,
            };
            if !applies {
                continue;
            }
            let mut found = Vec::new();
            run(&case, &mut found);
            let key = String::from_utf8_lossy(&info.name).into_owned();
            let violation = |what| Violation { checker, key: key.clone(), what };
            violations.extend(found.into_iter().map(violation));
        }
    }
    violations
}

impl<'a> Case<'a> {
    fn new(
        key: &'a crate::history::Key,
        operations: &[(u64, &'a Operation)],
        last: Option<&'a Final>,
        history: &History,
    ) -> Case<'a> {
        let mut case = Case {
            key,
            writes: BTreeMap::new(),
            appends: BTreeMap::new(),
            void: BTreeSet::new(),
            reads: Vec::new(),
            owners: history.owners,
            stand_ins: history.stand_ins,
            skew_us: history.skew_us,
            ended_us: history.ended_us,
            last,
            replaced: BTreeMap::new(),
        };
        for &(number, operation) in operations {
            if let Some(versions) = operation.versions() {
                case.reads.push((number, operation, versions));
            }
            if matches!(operation.what, What::Append) {
                match operation.void() {
                    true => drop(case.void.insert(number)),
                    false => drop(case.appends.insert(number, operation)),
                }
            }
            let Some(writing) = operation.writing() else { continue };
            if operation.void() {
                case.void.insert(number);
                continue;
            }
            // A context comes from earlier operations, so what those operations replaced is known already.
            let mut replaced: BTreeSet<u64> = writing.direct.iter().copied().collect();
            for direct in &writing.direct {
                if let Some(more) = case.replaced.get(direct) {
                    replaced.extend(more);
                }
            }
            case.replaced.insert(number, replaced);
            case.writes.insert(number, (operation, writing));
        }
        case
    }

    /// The versions that were read after healing.
    fn survivors(&self) -> Option<&'a [Seen]> {
        self.last.and_then(|last| last.read.as_deref())
    }

    /// Whether a write may have left nothing behind by this instant: a delete, or a value that has expired.
    fn may_be_gone(&self, (write, writing): (&Operation, &Writing), by_us: u64) -> bool {
        let by_us = by_us.min(self.ended_us.saturating_add(self.skew_us));
        let expired = || writing.ttl_ms.is_none_or(|ttl_ms| write.invoked_us + ttl_ms * 1_000 <= by_us);
        writing.delete || writing.expires && expired()
    }

    /// Whether an operation that succeeds does so at a majority of the owners. Stand-ins do not count.
    fn at_majority(&self, operation: &Operation) -> bool {
        // Two majorities need not have an owner in common if stand-ins were part of them.
        let owners_only = operation.level.strict || !self.stand_ins;
        owners_only && operation.level.need.of(self.owners) > self.owners / 2
    }

    /// Everything that was ever read of the key.
    fn sightings(&self) -> impl Iterator<Item = &'a Seen> {
        let last = self.last.into_iter().flat_map(|last| last.read.iter().chain(&last.others).flatten());
        self.reads.iter().flat_map(|(_, _, versions)| versions.iter()).chain(last)
    }
}

/// The time of an acknowledged write, if it is known.
fn time_of(operation: &Operation) -> Option<Hlc> {
    match operation.end {
        End::Written(time) => time,
        _ => None,
    }
}

/// Returns the `required` writes that are missing without an excuse. A write is excused if its value is `present`, or if
/// a write that began before `until_us` replaced it: a write whose context included it, or a plain write that covered
/// or beat it.
fn missing(case: &Case<'_>, required: &BTreeSet<u64>, present: &[Seen], until_us: u64) -> BTreeSet<u64> {
    let began = |number: &u64| case.writes.get(number).filter(|(write, _)| write.invoked_us < until_us);
    let mut excused: BTreeSet<u64> = present.iter().filter_map(|seen| seen.value).collect();
    let gone =
        case.writes.iter().filter(|(n, write)| case.may_be_gone(**write, until_us) && began(n).is_some());
    excused.extend(gone.map(|(n, _)| *n));
    let mut work: Vec<u64> = excused.iter().copied().collect();
    while let Some(by) = work.pop() {
        let Some((winner, writing)) = began(&by) else { continue };
        if !writing.plain {
            work.extend(writing.direct.iter().filter(|direct| excused.insert(**direct)));
            continue;
        }
        for (number, (loser, over)) in &case.writes {
            if may_lose(case, (loser, over), winner) && excused.insert(*number) {
                work.push(*number);
            }
        }
    }
    required.difference(&excused).copied().collect()
}

/// Whether a plain write may have covered or beaten another write.
fn may_lose(case: &Case<'_>, (loser, over): (&Operation, &Writing), winner: &Operation) -> bool {
    // A plain write covers or beats only writes with an earlier time, or with the same time and a lower dot.
    let earlier = match (time_of(loser), time_of(winner)) {
        (Some(loser), Some(winner)) => loser <= winner,
        _ => true,
    };
    let after = winner.answered_us() < loser.invoked_us;
    if !over.plain {
        // A later time is not enough to remove a causal write: the winner must have seen it.
        return earlier && !after;
    }
    // A plain write that began after another completed at a majority never loses to it.
    let majorities = [loser, winner].iter().all(|write| case.at_majority(write));
    if after && loser.acknowledged() && majorities {
        return false;
    }
    // If the two overlap, either may have won: the second round of one may have raised the time of the other's value.
    let overlap = winner.invoked_us < loser.answered_us() && !after;
    earlier || overlap
}
