//! Checks that no owner still has what was deleted or has expired long ago.

use super::Case;
use crate::history::OwnerCopy;
use clockwise_core::records::tree;

pub fn check(case: &Case<'_>, found: &mut Vec<String>) {
    let Some(last) = case.last else { return };
    let Some(upto) = last.collected else { return };
    for (member, record) in last.unread.iter().flatten() {
        let Some(OwnerCopy::Record(record)) = record else { continue };
        if !record.is_empty() && tree::collectable_from(record).is_some_and(|from| from <= upto) {
            found.push(format!("s{member} still has {record:?}"));
        }
    }
}
