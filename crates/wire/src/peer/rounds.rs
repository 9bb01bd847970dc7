//! The steps of GC rounds.

use super::{
    field::{Field, Variants, variants},
    parts::List,
};
use alloc::vec::Vec;
use clockwise_core::{
    base::ids::MemberNumber,
    base::varint::{Malformed, Reader},
    limits::REPLICAS,
    protocol::message::{RoundStep, Watermarks},
    time::hlc::Hlc,
};

variants! {
    RoundStep {
        0 => Ask { round: u64 },
        1 => Floor { round: u64, incarnation: u32, floor: Option<Hlc> },
        2 => Pull { round: u64, upto: Hlc, watermark: Hlc, incarnations: List<(MemberNumber, u32), REPLICAS> },
        3 => Pulled { round: u64, incarnation: u32, watermarks: Watermarks, root: Option<u128> },
        4 => Push { round: u64, watermarks: Watermarks, root: Option<u128> },
        5 => Confirm { round: u64, incarnation: u32 },
        6 => Void { round: u64 },
        7 => Fact { watermarks: Watermarks },
    }
}
