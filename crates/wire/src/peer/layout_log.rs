//! Layout records, and the ballot for the next one.

use super::{
    field::{Field, Variants, fields, variants},
    parts::{List, Prefixed},
};
use crate::limits::{LAYOUT_RECORD_BYTES, RECORDS};
use alloc::vec::Vec;
use clockwise_core::{
    base::ids::{Epoch, MemberNumber},
    base::varint::{Malformed, Reader},
    protocol::message::{AcceptedRecord, BallotMessage, BallotStep, LayoutMessage, ProposalNumber},
};

type LayoutRecord = Prefixed<LAYOUT_RECORD_BYTES>;

variants! {
    LayoutMessage {
        0 => Ballot(message: BallotMessage),
        1 => Fetch { after: Epoch },
        2 => Records(records: List<LayoutRecord, RECORDS>),
    }
}

fields! { BallotMessage { epoch: Epoch, number: ProposalNumber, step: BallotStep } }
fields! { ProposalNumber { round: u64, proposer: MemberNumber } }
fields! { AcceptedRecord { number: ProposalNumber, record: LayoutRecord } }

variants! {
    BallotStep {
        0 => Prepare,
        1 => Promise(accepted: Option<AcceptedRecord>),
        2 => Accept(record: LayoutRecord),
        3 => Accepted,
        4 => Denied(promised: ProposalNumber),
    }
}
