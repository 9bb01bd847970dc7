//! Decides what is promised for each command of a history, and has `porcupine-rs` check that. Two promises of
//! sloppy levels are no matter of linearizability and are checked here: what a stale read may return, and which write
//! may remain in the end.

use super::{
    history::{Answer, Command, History, Operation, Outcome, Value, Workload},
    model::{Demand, RedisKey, Step, Steps},
};
use porcupine_rs::{CheckResult, check_operations_info_timeout};
use std::{fmt::Write, ops::Range, time::Duration};

/// Time for one key. A key that needs more counts as a violation.
const LIMIT: Duration = Duration::from_secs(60);
/// How far the clocks of servers may differ. Of two plain writes that are further apart, the later one wins.
const CLOCK_TOLERANCE: Duration = Duration::from_millis(500);

/// A broken promise.
#[derive(Clone, Debug)]
pub struct Violation {
    /// `linearizable`, `undecided`, `invented` or `lost`.
    pub check: &'static str,
    /// The reason and the history.
    pub text: String,
}

/// The conditions of a run on which promises depend.
#[derive(Clone, Debug, Default)]
pub struct Judge {
    /// Reads and writes are strict. Then everything is linearizable.
    pub is_strict: bool,
    /// The times in which no stand-in took a write.
    pub without_stand_ins: Vec<Range<Duration>>,
    /// Until then no server failed or stalled.
    pub calm_until: Duration,
}

impl Judge {
    /// The first promise that a history breaks.
    pub fn check(&self, history: &History) -> Option<Violation> {
        let mut operations = history.operations.clone();
        operations.retain(|operation| operation.outcome != Outcome::Refused);
        operations.sort_by_key(|operation| (operation.sent, operation.sequence));
        let demands = self.demands(history.workload, &operations);
        let (check, why) = invented(&operations)
            .or_else(|| lost(&operations, history.last))
            .or_else(|| not_linearizable(&operations, &demands, history.last))?;
        let mut text = format!("[{check}] {}: {why}\n", history.key);
        for (operation, demand) in operations.iter().zip(demands) {
            let note = match demand {
                None => "  (not in the order)",
                Some(Demand::AtMostOnce) if operation.is_done() => "  (may be late)",
                Some(Demand::Effect) => "  (any count)",
                Some(_) => "",
            };
            writeln!(text, "{operation}{note}").unwrap();
        }
        writeln!(text, "in the end: {:?}", history.last).unwrap();
        Some(Violation { check, text })
    }

    /// Whether only owners can have acknowledged a write.
    pub fn had_no_stand_ins(&self, operation: &Operation) -> bool {
        let covers = |time: &Range<Duration>| time.start <= operation.sent && operation.ended <= time.end;
        self.is_strict || self.without_stand_ins.iter().any(covers)
    }

    /// The demand on each operation, or `None` if it has no place in the order.
    fn demands(&self, workload: Workload, operations: &[Operation]) -> Vec<Option<Demand>> {
        let has_set = operations.iter().any(|operation| matches!(operation.command, Command::Set(_)));
        let has_changes = operations.iter().any(|operation| operation.command.is_change());
        let demand = |operation: &Operation| {
            let Outcome::Done(answer) = operation.outcome else {
                return (operation.command != Command::Get).then_some(Demand::AtMostOnce);
            };
            let by_owners = self.had_no_stand_ins(operation);
            let is_calm = by_owners && operation.ended <= self.calm_until;
            match operation.command {
                // `EXEC` may refuse although nothing has changed.
                Command::Commit { .. } if answer == Answer::Did(false) => None,
                _ if self.is_strict => Some(Demand::Answer(answer)),
                // A sloppy read may be stale, but a lone client of a healthy cluster reads what it has written.
                Command::Get => (is_calm && workload == Workload::Pipeline).then_some(Demand::Answer(answer)),
                // `DEL` is a plain write only if it meets a value that `SET` wrote.
                Command::Set(_) | Command::Del if has_set && !by_owners => Some(Demand::AtMostOnce),
                // A slow owner is passed over for changes but not for `DEL`, so both may count the same value.
                Command::Del if has_set && (has_changes || !is_calm) => Some(Demand::Effect),
                _ => Some(Demand::Answer(answer)),
            }
        };
        operations.iter().map(demand).collect()
    }
}

type Finding = Option<(&'static str, String)>;

/// A `GET` returns only what commands have stored that were sent before its reply, and not behind it in its pipeline.
fn invented(operations: &[Operation]) -> Finding {
    let is_invented = |read: &&Operation| {
        let (Command::Get, Outcome::Done(Answer::Value(Some(value)))) = (read.command, read.outcome) else {
            return false;
        };
        let before = operations.iter().filter(|write| {
            write.sent <= read.ended
                && !read.precedes(write)
                && write.outcome != Outcome::Done(Answer::Did(false))
        });
        let count = |step| before.clone().filter(|write| write.command == Command::Add(step)).count() as i64;
        let (up, down) = (count(1), count(-1));
        let zero = (up + down > 0).then_some(0);
        let mut bases = before.clone().filter_map(|write| write.command.written()).chain(zero);
        !bases.any(|base| (base - down..=base + up).contains(&value))
    };
    operations
        .iter()
        .find(is_invented)
        .map(|read| ("invented", format!("nobody had written this:\n{read}\n")))
}

/// Even a write that stand-ins acknowledged arrives in the end. It wins over the earlier writes of its connection, and
/// over plain writes with an earlier timestamp.
fn lost(operations: &[Operation], last: Value) -> Finding {
    let has_changes = operations.iter().any(|operation| operation.command.is_change());
    let is_replaced = |write: &Operation| {
        operations.iter().any(|later| {
            let is_later =
                write.precedes(later) || !has_changes && write.ended + CLOCK_TOLERANCE < later.sent;
            write.is_done() && is_later && replaces(later, has_changes)
        })
    };
    let may_remain = match last {
        Some(_) => !operations
            .iter()
            .any(|write| Some(write.command) == last.map(Command::Set) && is_replaced(write)),
        None => {
            has_changes
                || !operations.iter().any(|write| matches!(write.command, Command::Set(_)) && write.is_done())
                || operations.iter().any(|write| write.command == Command::Del && !is_replaced(write))
        }
    };
    (!may_remain).then(|| ("lost", format!("{last:?} remains, but a later write was acknowledged")))
}

/// Whether an operation is an acknowledged write that wins over earlier plain writes even if these arrive after it. A
/// change does not, and among changes `DEL` may be one.
fn replaces(operation: &Operation, has_changes: bool) -> bool {
    operation.is_done()
        && (matches!(operation.command, Command::Set(_)) || operation.command == Command::Del && !has_changes)
}

fn not_linearizable(operations: &[Operation], demands: &[Option<Demand>], last: Value) -> Finding {
    let judged: Vec<(&Operation, Demand)> = operations
        .iter()
        .zip(demands)
        .filter_map(|(operation, demand)| Some((operation, (*demand)?)))
        .collect();
    assert!(judged.len() <= Steps::BITS as usize, "teams take a new key long before");
    let has_changes = operations.iter().any(|operation| operation.command.is_change());
    let select = |is_wanted: &dyn Fn(&Operation, Demand) -> bool| -> Steps {
        let wanted = judged.iter().enumerate().filter(|(_, (other, demand))| is_wanted(other, *demand));
        wanted.map(|(at, _)| 1 << at).sum()
    };
    let entry = |call_time, return_time, op| porcupine_rs::Operation::<RedisKey> {
        client_id: None,
        call_time,
        return_time,
        op,
        metadata: None,
    };
    let mut entries = Vec::new();
    for (at, &(operation, demand)) in judged.iter().enumerate() {
        let mut step = Step { command: operation.command, demand, own: 0, after: 0, not_after: 0 };
        if operation.is_done() {
            step.own = 1 << at;
            step.after = select(&|other, demand| other.precedes(operation) && demand != Demand::AtMostOnce);
            step.not_after = select(&|other, _| operation.precedes(other) && replaces(other, has_changes));
        }
        let ended = if demand == Demand::AtMostOnce { i64::MAX } else { operation.ended.as_nanos() as i64 };
        entries.push(entry(operation.sent.as_nanos() as i64, ended, step));
    }
    let end = Step { command: Command::Get, demand: Demand::Last(last), own: 0, after: 0, not_after: 0 };
    entries.push(entry(i64::MAX - 1, i64::MAX - 1, end));
    match check_operations_info_timeout(&entries, LIMIT) {
        (CheckResult::Ok, _) => None,
        (CheckResult::Unknown, _) => Some(("undecided", format!("the checker needs more than {LIMIT:?}"))),
        (CheckResult::Illegal, info) => {
            let longest = info.partial_linearizations.iter().flatten().max_by_key(|order| order.len());
            let is_left = |at: &usize| !longest.is_some_and(|order| order.contains(at));
            let stuck = (0..judged.len()).filter(is_left).min_by_key(|at| entries[*at].return_time);
            let stuck = stuck.filter(|at| judged[*at].1 != Demand::AtMostOnce);
            let stuck = stuck.map_or("the value in the end".to_owned(), |at| judged[at].0.to_string());
            Some(("linearizable", format!("the longest legal order cannot go on with\n{stuck}\n")))
        }
    }
}
