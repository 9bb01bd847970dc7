//! The order of plain writes, of which only the highest stays.

use crate::{base::ids::Dot, time::hlc::Hlc};

/// The highest (time, dot) of all plain writes that a record has ever included.
pub type Mark = Option<(Hlc, Dot)>;

/// The order of a plain write among plain writes.
pub(super) fn rank(dot: Dot, time: Hlc, known: Mark) -> (Hlc, Dot) {
    match dot.actor.decides() {
        true => (known.map_or(Hlc::ZERO, |(time, _)| time), dot),
        false => (time, dot),
    }
}
