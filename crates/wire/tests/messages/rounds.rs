//! Random steps of GC rounds.

use super::{hlc, member, number, slot};
use clockwise_core::{
    protocol::message::{RoundStep, Watermarks},
    records::slot::Slot,
};
use fastrand::Rng;

pub fn rounds(rng: &mut Rng) -> Vec<(Slot, RoundStep)> {
    (0..rng.usize(..6)).map(|_| (slot(rng), step(rng))).collect()
}

fn step(rng: &mut Rng) -> RoundStep {
    let (round, incarnation) = (number(rng), rng.u32(..));
    let watermarks = Watermarks { fence: hlc(rng), watermark: hlc(rng) };
    let root = rng.bool().then(|| rng.u128(..));
    match rng.u8(..8) {
        0 => RoundStep::Ask { round },
        1 => RoundStep::Floor { round, incarnation, floor: rng.bool().then(|| hlc(rng)) },
        2 => {
            let incarnations = (0..rng.usize(..4)).map(|_| (member(rng), rng.u32(..))).collect();
            RoundStep::Pull { round, upto: watermarks.fence, watermark: watermarks.watermark, incarnations }
        }
        3 => RoundStep::Pulled { round, incarnation, watermarks, root },
        4 => RoundStep::Push { round, watermarks, root },
        5 => RoundStep::Confirm { round, incarnation },
        6 => RoundStep::Void { round },
        _ => RoundStep::Fact { watermarks },
    }
}
