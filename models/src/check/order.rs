//! Strict serializability.

use crate::bug::Bug;
use crate::operation::{Operation, Values};
use crate::scope::Scope;
use crate::set::Set;
use crate::state::{Run, Stage};

/// Whether an order of all answered operations, and some of the others, gives their answers and ends with `last`.
/// It must keep real time. Beside plain writes that is demanded only of operations that share a key.
pub fn exists(scope: &Scope, runs: &[Run], last: &Values) -> bool {
    can_extend(scope, runs, Set::default(), Values::default(), last)
}

fn can_extend(scope: &Scope, runs: &[Run], placed: Set, values: Values, last: &Values) -> bool {
    let left = || (0..runs.len()).filter(|&run| !placed.contains(run) && runs[run].stage != Stage::New);
    if values == *last && left().all(|run| runs[run].stage != Stage::Answered) {
        return true;
    }
    let across_keys =
        scope.breaks(Bug::RealTimeAcrossKeys) || !scope.operations.iter().any(|entry| entry.0.is_plain());
    left().filter(|&run| scope.operation(run) != Operation::Settle).any(|run| {
        let (operation, mut values) = (scope.operation(run), values);
        let binds = |earlier| across_keys || scope.operation(earlier).keys().overlaps(operation.keys());
        let (answer, _) = operation.apply(scope.client(run), &mut values);
        runs[run].after.iter().all(|earlier| placed.contains(earlier) || !binds(earlier))
            && placed.iter().all(|other| scope.client(other) != scope.client(run))
            && (runs[run].stage != Stage::Answered || answer == runs[run].answer)
            && can_extend(scope, runs, placed.with(run), values, last)
    })
}
