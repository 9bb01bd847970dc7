//! The messages in frames, by their kind.
//!
//! Fields of fixed length and fields with a length prefix come first. One long field (write, record, layout) may fill
//! the rest of the frame, so its length need not be known before it is written.

use super::{
    field::{Field, Variants, fields, variants},
    gossip::Gossip,
    parts::{Boxed, EncodedRecord, Key, LastRecord, List, Rest, Shared, Stamped},
};
use crate::limits::{COUNT_RANGES, POLICY_MESSAGE_BYTES, PUBSUB_BATCH_BYTES, REPAIR_RECORDS, ROUND_STEPS};
use alloc::vec::Vec;
use bytes::Bytes;
use clockwise_core::{
    base::ids::MemberNumber,
    base::varint::{Malformed, Reader},
    limits::{DELIVERED_WRITES, REPLICAS},
    protocol::message::{
        BatchAnswer, BatchRequest, Body, Delivered, Exchange, Fitness, FitnessReport, KeyList, LayoutMessage,
        OpId, ReadVerdict, RepairVerdict, RoundStep, SelfReport, Stamp, Terms, Waits, Watermarks,
        WriteVerdict,
    },
    protocol::request::{Ack, ListScope, NameFilter, Outcome, Request},
    records::tree::{Fingerprint, ReadProof},
    records::version::{Token, Write},
    records::{counts::DatabaseCounts, key::Database, point::Point, slot::Slot, storage::Probe},
    time::hlc::Hlc,
};
use smallvec::SmallVec;

// The number is the frame kind in the envelope.  Kind 35 is a batch of messages, and 76 a fragment.
variants! {
    Body {
        1 => Write { op: OpId, terms: Terms, write: Shared<Write> },
        2 => WriteAck { op: OpId, verdict: WriteVerdict },
        4 => ReadAck { op: OpId, verdict: ReadVerdict },
        5 => Repair { op: Option<OpId>, key: Key, records: List<Stamped<EncodedRecord>, REPAIR_RECORDS> },
        6 => RepairAck { op: OpId, verdict: RepairVerdict },
        7 => Forward { op: OpId, request: Boxed<Request> },
        8 => ForwardAck { op: OpId, outcome: Boxed<Outcome> },
        79 => DirectRead { op: OpId, key: Key, is_whole: bool, durable: bool },
        70 => DirectReadAck { op: OpId, watermark: Hlc, is_whole: bool, record: LastRecord },
        71 => Written { op: OpId, acks: [Ack; 2], existed: bool, head: LastRecord },
        9 => Probe { op: OpId, key: Key },
        10 => ProbeAck { op: OpId, probe: Probe, record: Option<LastRecord> },
        11 => StaleEpoch { op: Option<OpId> },
        12 => NeedLayout { op: Option<OpId> },
        14 => Count { op: OpId, ranges: List<(Slot, Slot), COUNT_RANGES> where are_ascending(&ranges) },
        15 => CountAck { op: OpId, keys: DatabaseCounts },
        16 => Ping { sent_ms: u64 },
        17 => Pong { sent_ms: u64, wall_ms: u64, leap_ms: u64, report: Boxed<SelfReport> },
        18 => Hint {
            op: Option<OpId>,
            targets: List<MemberNumber, REPLICAS, SmallVec<MemberNumber, 2>>,
            write: Shared<Write>,
        },
        19 => Deliver { op: OpId, writes: List<Write, { DELIVERED_WRITES.real }> },
        20 => DeliverAck { op: OpId, credit_bytes: u32, verdicts: List<Delivered, { DELIVERED_WRITES.real }> },
        21 => Gossip(message: Gossip),
        22 => Exchange(step: Exchange),
        23 => Behind,
        24 => Rounds(steps: List<(Slot, RoundStep), ROUND_STEPS>),
        25 => LayoutLog(message: LayoutMessage),
        26 => SharedWrite {
            op: OpId,
            pass_to: List<MemberNumber, REPLICAS, SmallVec<MemberNumber, 2>>,
            write: Shared<Write>,
        },
        27 => PassedWrite { op: OpId, coordinator: MemberNumber, write: Shared<Write> },
        28 => List {
            op: OpId,
            from: Point,
            wanted: u32,
            ranges: List<(Slot, Slot), COUNT_RANGES> where are_ascending(&ranges),
            scope: ListScope,
        },
        29 => ListAck { op: OpId, list: Option<KeyList> },
        34 => Overwrite { op: OpId, terms: Terms, change: u128, key: Key, over: EncodedRecord, record: LastRecord },
        36 => Report(report: Boxed<SelfReport>),
        37 => Stopping,
        38 => Drained,
        39 => Unreached(members: List<MemberNumber, { clockwise_core::limits::MEMBERS }>),
        40 => Policy(message: Rest<POLICY_MESSAGE_BYTES>),
        41 => Attached { round: u64, watermarks: Watermarks, digest: u128, write: LastRecord },
        48 => PubSub(message: Rest<PUBSUB_BATCH_BYTES>),
        52 => Wake { key: Key },
        53 => Batch { round: u64, request: Boxed<BatchRequest> },
        54 => BatchAck { round: u64, answer: Boxed<BatchAnswer> },
        62 => ListNames { op: OpId, database: Database, names: Boxed<NameFilter> },
        83 => Snapshot { is_answer: bool, round: u64, content: Rest<{ crate::limits::SNAPSHOT_MESSAGE_BYTES }> },
        90 => Changes { is_answer: bool, round: u64, content: Rest<{ crate::limits::SNAPSHOT_MESSAGE_BYTES }> },
        95 => Uses(message: Rest<{ clockwise_core::limits::USES_MESSAGE_BYTES }>),
        100 => Tombstones { op: OpId, writes: List<Write, { clockwise_core::limits::LISTED_DELETES.real }> },
    }
    by hand {
        3 => Read { op, key, digest, durable }: put_read, get_read,
    }
}

variants! {
    ReadVerdict {
        0 => Same { stamp: Stamp },
        1 => Record(stamped: Stamped<LastRecord>),
        2 => Refused,
        3 => Hints(record: LastRecord),
        4 => MaybeFlushed { stamp: Stamp, record: Option<EncodedRecord> },
    }
}

fields! {
    Waits { cpu_ms: Option<u64>, disk_ms: Option<u64>, network_ms: Option<u64> }
}

fields! {
    SelfReport { verdict: FitnessReport, waits: Waits, is_delayed: bool, is_full: bool, is_exhausted: bool }
}

fields! {
    FitnessReport { fitness: Fitness, backlog_slots: u32 }
}

variants! {
    Fitness {
        0 => Fit,
        1 => Slow,
        2 => Blocked,
        3 => Behind,
        4 => PacketLoss,
        5 => HungDisk,
    }
}

variants! {
    Delivered {
        0 => Refused,
        1 => Done,
    }
}

/// Whether the ranges ascend without overlap.
fn are_ascending(ranges: &[(Slot, Slot)]) -> bool {
    ranges.iter().all(|(first, last)| first <= last) && ranges.is_sorted_by(|left, right| left.1 < right.0)
}

/// Writes one byte of flags before the key: bit 0 is `durable`, bit 1 says that a digest follows the key, and bit 2 that a proof does.
fn put_read(out: &mut Vec<u8>, op: &OpId, key: &Bytes, digest: &Option<Fingerprint>, durable: &bool) {
    let (flag, bits) = match digest {
        None => (0, None),
        Some(Fingerprint::Digest(digest)) => (2, Some(digest)),
        Some(Fingerprint::Proof(ReadProof(proof))) => (4, Some(proof)),
    };
    OpId::put(op, out);
    out.push(u8::from(*durable) | flag);
    Key::put(key, out);
    bits.into_iter().for_each(|bits| u128::put(bits, out));
}

fn get_read(reader: &mut Reader) -> Result<Body, Malformed> {
    let (op, flags) = (OpId::get(reader)?, reader.u8()?);
    let key = Key::get(reader)?;
    let digest = match flags & !1 {
        0 => None,
        2 => Some(Fingerprint::Digest(u128::get(reader)?)),
        4 => Some(Fingerprint::Proof(ReadProof(u128::get(reader)?))),
        _ => return Err(Malformed),
    };
    Ok(Body::Read { op, key, digest, durable: flags & 1 != 0 })
}

variants! {
    Terms {
        0 => Store,
        1 => Offer,
        2 => EagerOffer,
    }
}

variants! {
    WriteVerdict {
        0 => Taken { durable: bool, is_beaten: bool },
        1 => Accepted,
        2 => Declined(above: Option<Boxed<Token>>),
        4 => TooOld,
        5 => Refused,
        6 => NoRoom,
    }
}

variants! {
    RepairVerdict {
        0 => Joined,
        2 => Again { fence: Hlc, watermark: Hlc },
        3 => Refused,
        4 => Newer,
    }
}
