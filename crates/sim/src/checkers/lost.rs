//! Checks that no acknowledged write is lost. After healing, a causal write must still be there, unless the context of
//! another write included it. A plain write must still be there, unless a plain write covered it or beat it with a
//! later time.

use super::{Case, missing};
use std::collections::BTreeSet;

pub fn check(case: &Case<'_>, found: &mut Vec<String>) {
    let Some(survivors) = case.survivors() else { return };
    let required: BTreeSet<u64> = case
        .writes
        .iter()
        .filter(|(_, (write, _))| write.acknowledged())
        .map(|(number, _)| *number)
        .collect();
    for number in missing(case, &required, survivors, u64::MAX) {
        found.push(format!("acknowledged write {number} is neither there nor replaced"));
    }
}
