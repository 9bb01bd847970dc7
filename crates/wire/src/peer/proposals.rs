//! The messages about proposals for several keys: kinds 53 and 54.

use super::{
    field::{Field, Variants, fields, variants},
    parts::{EncodedRecord, Key, List, Shared},
};
use alloc::vec::Vec;
use clockwise_core::{
    base::ids::{Actor, Dot, MemberNumber},
    base::varint::{Malformed, Reader},
    limits::{ALL_OPERATIONS, BATCH_KEYS},
    protocol::message::{
        Batch, BatchAnswer, BatchFate, BatchId, BatchRequest, CompressedBatch, HeldProposal, KeysQuestion,
        KeysReport, OpId, Purpose, SlotCheck, SlotVerdict, Stamp, Watermarks,
    },
    time::hlc::Hlc,
};

fields! { Actor { member: MemberNumber, incarnation: u32 } }
fields! { Dot { actor: Actor, counter: u64 } }
fields! { BatchId { dot: Dot, proposer: MemberNumber } }
fields! { CompressedBatch { outline: Shared<Batch>, deltas: List<u32, BATCH_KEYS> where deltas.is_sorted_by(|a, b| a < b) } }
fields! { SlotCheck { watermarks: Watermarks, root: u128, undecided: Option<BatchId>, wants_lease: bool } }
fields! { HeldProposal { dot: Dot, origin: BatchId, time: Hlc } }
fields! { KeysQuestion { purpose: Purpose, watermarks: Watermarks, keys: List<(Key, u128), BATCH_KEYS> } }

fields! {
    KeysReport {
        stamp: Stamp,
        held: Option<HeldProposal>,
        decided: Option<Dot>,
        covered: u32,
        fate: BatchFate,
        records: List<(Key, EncodedRecord), BATCH_KEYS>,
    }
}

variants! {
    Purpose {
        0 => Read,
        1 => Prepare { ballot: u64 },
        2 => Settle { ballot: u64 },
        3 => Fetch { origin: BatchId },
        4 => PrepareNext { ballot: u64, predecessor: BatchId },
        5 => ReadBefore { undecided: BatchId },
    }
}

variants! {
    BatchFate {
        0 => Forgotten,
        1 => Committed,
        2 => NotCommitted,
    }
}

variants! {
    SlotVerdict {
        0 => Same,
        1 => Differs,
        2 => Unclear,
        3 => Granted,
    }
}

variants! {
    BatchRequest {
        0 => Ask(question: Shared<KeysQuestion>),
        1 => Accept(batch: Shared<Batch>),
        2 => Commit { origin: BatchId, dot: Dot, batch: Option<Shared<Batch>> },
        3 => Release { origin: BatchId, dot: Dot },
        5 => Reserve { is_active: bool, extended: List<OpId, ALL_OPERATIONS> },
        6 => Offer { question: Option<Shared<KeysQuestion>>, batch: CompressedBatch, reports_check: bool },
        7 => Decided { origin: BatchId, is_last: bool },
        8 => Check(check: SlotCheck),
    }
}

variants! {
    BatchAnswer {
        0 => Report(report: KeysReport),
        1 => Stored,
        2 => NotHeld,
        3 => Preempted { number: u64 },
        4 => Refused,
        5 => Checked,
        6 => ReportInChain { predecessor: BatchId, report: KeysReport },
        7 => Compared { stamp: Stamp, verdict: SlotVerdict },
    }
}
