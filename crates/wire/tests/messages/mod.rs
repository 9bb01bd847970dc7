//! Random messages of every kind, for the tests of the peer protocol and for fuzzing.

mod exchange;
mod gossip;
mod rounds;

use bytes::Bytes;
use clockwise_core::{
    base::ids::{Actor, Dot, Epoch, MemberNumber, NodeId},
    membership::witness::Process,
    placement::layout::Addresses,
    protocol::message::Watermarks,
    protocol::message::{
        AcceptedRecord, BallotMessage, BallotStep, BatchAnswer, BatchId, BatchRequest, Body, Delivered,
        Fitness, FitnessReport, KeyCursor, KeyList, LayoutMessage, ListEnd, Listed, Message, OpId,
        ProposalNumber, ReadVerdict, RepairVerdict, SelfReport, Stamp, StampedRecord, Terms, Waits,
        WriteVerdict,
    },
    protocol::request::{
        Ack, Basis, Explanation, Holding, Level, ListKind, ListScope, Need, Op, Outcome, ReadAnswer, Receipt,
        Rejected, Request, RmwAnswer, WriteAnswer,
    },
    records::counts::{DatabaseCounts, KeyTally},
    records::key::{Database, Databases, Namespace},
    records::point::{POINT_HASH_BITS, Point},
    records::tree::{Fingerprint, ReadProof},
    records::version::{DotSet, Kind, Payload, Record, RetryToken, Token, Write},
    records::{slot::Slot, storage::Probe},
    time::hlc::Hlc,
};
use clockwise_wire::peer::{Handshake, Hello, MAC_BYTES};
use exchange::exchange;
use fastrand::Rng;

/// How many kinds of bodies there are.
pub const KINDS: u8 = 48;

/// A message of this kind, below [`KINDS`].
pub fn message(rng: &mut Rng, kind: u8) -> Message {
    Message {
        epoch: Epoch(number(rng)),
        deadline_ms: number(rng) as u32,
        time: Hlc(rng.u64(..)),
        slot: rng.bool().then(|| slot(rng)),
        body: body(rng, kind),
    }
}

/// A step of the handshake. Kinds 0 to 5 have their own step; any other kind is a refusal.
pub fn handshake(rng: &mut Rng, kind: u8) -> Handshake {
    match kind {
        0 => Handshake::Hello(hello(rng)),
        1 => Handshake::Proof(array::<MAC_BYTES>(rng)),
        2 => Handshake::Welcome(array::<MAC_BYTES>(rng)),
        3 => Handshake::Outlived(array::<MAC_BYTES>(rng)),
        4 => Handshake::Awaited(MemberNumber(rng.u32(..)), array::<MAC_BYTES>(rng)),
        5 => Handshake::Doubted(array::<MAC_BYTES>(rng)),
        6 => Handshake::ExtraProof(array::<MAC_BYTES>(rng)),
        7 => Handshake::UseTls,
        _ => Handshake::Refuse("other cluster".into()),
    }
}

/// A random hello.
pub fn hello(rng: &mut Rng) -> Hello {
    let shards = rng.u16(1..=16);
    Hello {
        cluster: array(rng),
        node: NodeId(array(rng)),
        member: rng.bool().then(|| member(rng)),
        shards,
        shard: rng.u16(0..shards),
        to_shard: rng.u16(0..16),
        process: Process { starts: rng.u32(..), run: rng.u64(..) },
        session: rng.u64(..),
        nonce: array(rng),
        addresses: Addresses {
            peer: "127.0.0.1:9001".into(),
            cluster: "127.0.0.1:7001".into(),
            plain: "[::1]:6001".into(),
            http: String::new(),
        },
    }
}

fn body(rng: &mut Rng, kind: u8) -> Body {
    let op = op(rng);
    match kind {
        0 => Body::Write { op, terms: terms(rng), write: write(rng).into() },
        1 => Body::WriteAck { op, verdict: write_verdict(rng) },
        2 => Body::Read {
            op,
            key: key(rng),
            digest: rng.bool().then(|| fingerprint(rng.u128(..))),
            durable: rng.bool(),
        },
        3 => Body::ReadAck { op, verdict: read_verdict(rng) },
        4 => {
            let records = (0..rng.usize(..4)).map(|_| stamped(rng)).collect();
            Body::Repair { op: rng.bool().then_some(op), key: key(rng), records }
        }
        5 => Body::RepairAck { op, verdict: repair_verdict(rng) },
        6 => Body::Forward { op, request: request(rng).into() },
        7 => Body::ForwardAck { op, outcome: outcome(rng).into() },
        8 => Body::Probe { op, key: key(rng) },
        9 => Body::ProbeAck { op, record: rng.bool().then(|| encoded_record(rng)), probe: probe(rng) },
        10 => Body::StaleEpoch { op: rng.bool().then_some(op) },
        11 => Body::NeedLayout { op: rng.bool().then_some(op) },
        12 => Body::LayoutLog(chain(rng)),
        13 => Body::Count { op, ranges: ranges(rng) },
        14 => Body::DirectRead { op, key: key(rng), is_whole: rng.bool(), durable: rng.bool() },
        15 => Body::Ping { sent_ms: number(rng) },
        16 => Body::Hint {
            op: rng.bool().then_some(op),
            targets: (0..rng.usize(..4)).map(|_| member(rng)).collect(),
            write: write(rng).into(),
        },
        17 => Body::Deliver { op, writes: (0..rng.usize(..4)).map(|_| write(rng)).collect() },
        18 => {
            let verdict = |done| if done { Delivered::Done } else { Delivered::Refused };
            let verdicts = (0..rng.usize(..6)).map(|_| verdict(rng.bool())).collect();
            Body::DeliverAck { op, verdicts, credit_bytes: number(rng) as u32 }
        }
        19 => Body::Exchange(exchange(rng)),
        20 => Body::Behind,
        22 => Body::Rounds(rounds::rounds(rng)),
        21 => Body::Pong {
            sent_ms: number(rng),
            wall_ms: number(rng),
            leap_ms: number(rng),
            report: self_report(rng),
        },
        24 => {
            let pass_to = (0..rng.usize(..4)).map(|_| member(rng)).collect();
            Body::SharedWrite { op, pass_to, write: write(rng).into() }
        }
        25 => Body::PassedWrite { op, coordinator: member(rng), write: write(rng).into() },
        26..=47 => later_body(rng, op, kind),
        _ => Body::Gossip(gossip::gossip(rng)),
    }
}

/// Kinds that came later.
fn later_body(rng: &mut Rng, op: OpId, kind: u8) -> Body {
    match kind {
        40 => {
            let watermarks = Watermarks { fence: hlc(rng), watermark: hlc(rng) };
            Body::Attached { round: op.0, watermarks, digest: rng.u128(..), write: bytes(rng, 200) }
        }
        43 => Body::Report(self_report(rng)),
        42 => Body::PubSub(bytes(rng, 200)),
        30 | 41 => Body::BatchAck { round: op.0, answer: BatchAnswer::Stored.into() },
        38 => Body::CountAck { op, keys: DatabaseCounts::new(&[number(rng), 0, number(rng)]) },
        26 | 39 | 45 => Body::List {
            op,
            from: point(rng),
            wanted: number(rng) as u32,
            ranges: ranges(rng),
            scope: if kind == 45 { list_scope(rng) } else { Database::new(rng.u8(..20)).into() },
        },
        27 | 44 => Body::ListAck { op, list: rng.bool().then(|| key_list(rng, kind == 44)) },
        28 | 29 | 35 => {
            let origin = BatchId { dot: write(rng).dot, proposer: member(rng) };
            Body::Batch { round: op.0, request: BatchRequest::Decided { origin, is_last: rng.bool() }.into() }
        }
        36 => {
            let unreached = Body::Unreached((0..rng.u32(..4)).map(MemberNumber).collect());
            [Body::Stopping, Body::Drained, unreached][rng.usize(..3)].clone()
        }
        31 => {
            let change = match rng.u8(..4) {
                3 => Op::Once {
                    token: RetryToken { name: rng.u128(..), number: number(rng) },
                    change: bytes(rng, 200),
                },
                0 => Op::Rmw { change: bytes(rng, 200) },
                1 => Op::Delete { basis: Basis::Checked(token(rng)) },
                _ => Op::Set { basis: Basis::Checked(token(rng)), value: bytes(rng, 200), expires_ms: None },
            };
            Body::Forward { op, request: Request { op: change, ..request(rng) }.into() }
        }
        32 => {
            let answer = RmwAnswer { reply: bytes(rng, 200), receipt: receipt(rng) };
            Body::ForwardAck { op, outcome: Outcome::Changed(answer).into() }
        }
        33 => Body::Snapshot { is_answer: rng.bool(), round: number(rng), content: bytes(rng, 200) },
        34 => Body::Overwrite {
            op,
            terms: terms(rng),
            key: key(rng),
            over: bytes(rng, 40),
            change: rng.u128(..),
            record: encoded_record(rng),
        },
        37 => Body::Policy(bytes(rng, 200)),
        46 => Body::Tombstones { op, writes: (0..rng.usize(..4)).map(|_| write(rng)).collect() },
        47 => {
            let keys = (0..rng.usize(..4)).map(|_| (key(rng), rng.u64(..))).collect();
            Body::Forward { op, request: Request { op: Op::DeleteListed { keys }, ..request(rng) }.into() }
        }
        _ => Body::Behind,
    }
}

fn self_report(rng: &mut Rng) -> Box<SelfReport> {
    let [cpu_ms, disk_ms, network_ms] = [(); 3].map(|()| rng.bool().then(|| number(rng)));
    let fitness = Fitness::ALL[rng.usize(..Fitness::ALL.len())];
    Box::new(SelfReport {
        verdict: FitnessReport { fitness, backlog_slots: number(rng) as u32 },
        waits: Waits { cpu_ms, disk_ms, network_ms },
        is_delayed: rng.bool(),
        is_full: rng.bool(),
        is_exhausted: rng.bool(),
    })
}

fn chain(rng: &mut Rng) -> LayoutMessage {
    let proposal = |rng: &mut Rng| ProposalNumber { round: number(rng), proposer: member(rng) };
    let step = match rng.u8(..7) {
        0 => BallotStep::Prepare,
        1 => BallotStep::Promise(None),
        2 => BallotStep::Promise(Some(AcceptedRecord { number: proposal(rng), record: bytes(rng, 300) })),
        3 => BallotStep::Accept(bytes(rng, 300)),
        4 => BallotStep::Accepted,
        5 => BallotStep::Denied(proposal(rng)),
        _ => return LayoutMessage::Records((0..rng.usize(..4)).map(|_| bytes(rng, 300)).collect()),
    };
    match rng.u8(..9) {
        0 => LayoutMessage::Fetch { after: Epoch(number(rng)) },
        _ => LayoutMessage::Ballot(BallotMessage { epoch: Epoch(number(rng)), number: proposal(rng), step }),
    }
}

fn number(rng: &mut Rng) -> u64 {
    rng.u64(..) >> rng.u32(0..64)
}

fn array<const N: usize>(rng: &mut Rng) -> [u8; N] {
    std::array::from_fn(|_| rng.u8(..))
}

fn bytes(rng: &mut Rng, longest: usize) -> Bytes {
    let length = rng.usize(..=longest);
    (0..length).map(|_| rng.u8(..)).collect()
}

fn key(rng: &mut Rng) -> Bytes {
    bytes(rng, 40)
}

fn op(rng: &mut Rng) -> OpId {
    OpId(number(rng))
}

fn slot(rng: &mut Rng) -> Slot {
    Slot::new(rng.u16(0..16384)).expect("in range")
}

fn member(rng: &mut Rng) -> MemberNumber {
    MemberNumber(rng.u32(1..200))
}

fn dot(rng: &mut Rng) -> Dot {
    let actor = Actor { member: member(rng), incarnation: rng.u32(1..4) };
    Dot { actor, counter: rng.u64(1..100) }
}

fn dots(rng: &mut Rng) -> DotSet {
    let mut dots = DotSet::default();
    for _ in 0..rng.usize(..5) {
        dots.add(dot(rng));
    }
    dots
}

fn hlc(rng: &mut Rng) -> Hlc {
    Hlc::from_wall_ms(1_700_000_000_000 + rng.u64(..1_000_000))
}

fn mark(rng: &mut Rng) -> Option<(Hlc, Dot)> {
    rng.bool().then(|| (hlc(rng), dot(rng)))
}

fn token(rng: &mut Rng) -> Token {
    Token { seen: dots(rng), mark: mark(rng), hi: hlc(rng) }
}

fn write(rng: &mut Rng) -> Write {
    let dot = dot(rng);
    let mut ctx = DotSet::default();
    if dot.counter > 1 {
        ctx.add_range(dot.actor, 1, dot.counter - 1);
    }
    let payload = match rng.u8(..3) {
        0 => Payload::Delete,
        1 => Payload::Value { bytes: bytes(rng, 200), expires_ms: None, typed: false },
        _ => Payload::Value { bytes: bytes(rng, 200), expires_ms: Some(number(rng) >> 1), typed: false },
    };
    Write {
        key: key(rng),
        dot,
        lo: dot.counter,
        ctx,
        cmark: mark(rng),
        time: hlc(rng),
        kind: if rng.bool() { Kind::Register } else { Kind::Causal },
        payload,
        epoch: Epoch(rng.u64(1..100)),
        retries: None,
    }
}

fn record(rng: &mut Rng) -> Record {
    let mut record = Record::default();
    for _ in 0..rng.usize(..4) {
        record.join_write(&write(rng));
    }
    record
}

fn encoded_record(rng: &mut Rng) -> Bytes {
    let mut out = Vec::new();
    record(rng).encode(&mut out);
    Bytes::from(out)
}

fn stamp(rng: &mut Rng) -> Stamp {
    Stamp {
        epoch: Epoch(number(rng)),
        sender: member(rng),
        incarnation: rng.u32(1..9),
        fence: hlc(rng),
        watermark: hlc(rng),
    }
}

fn stamped(rng: &mut Rng) -> StampedRecord {
    StampedRecord { stamp: stamp(rng), record: encoded_record(rng) }
}

fn probe(rng: &mut Rng) -> Probe {
    Probe {
        memtable: rng.bool(),
        bloom_skips: number(rng) as u16,
        tables_read: number(rng) as u16,
        disk_reads: number(rng) as u16,
    }
}

fn ranges(rng: &mut Rng) -> Vec<(Slot, Slot)> {
    let mut cuts: Vec<u16> = (0..rng.usize(..5) * 2).map(|_| rng.u16(0..16384)).collect();
    cuts.sort_unstable();
    cuts.dedup();
    let slot = |number| Slot::new(number).expect("in range");
    cuts.as_chunks::<2>().0.iter().map(|pair| (slot(pair[0]), slot(pair[1]))).collect()
}

fn point(rng: &mut Rng) -> Point {
    Point { slot: slot(rng), hash: rng.u32(..1 << POINT_HASH_BITS) }
}

fn list_scope(rng: &mut Rng) -> ListScope {
    let namespace = Namespace::new(rng.u32(..3), slot(rng).number());
    let one = Database::new(rng.u8(..20)).map(|it| Databases::One(it.within(namespace)));
    let kind = [ListKind::Live, ListKind::Stored, ListKind::Tally][rng.usize(..3)];
    ListScope { databases: one.unwrap_or(Databases::All(namespace)), kind }
}

fn list_end<T>(rng: &mut Rng, cursor: impl Fn(&mut Rng) -> T) -> ListEnd<T> {
    if rng.bool() { ListEnd::More(cursor(rng)) } else { ListEnd::Complete }
}

fn listed(rng: &mut Rng) -> Listed {
    let digest = rng.u64(..);
    [Listed::String(digest), Listed::Typed(digest), Listed::Undecided, Listed::Overdue][rng.usize(..4)]
}

fn key_list(rng: &mut Rng, counts: bool) -> KeyList {
    let tally =
        counts.then(|| KeyTally { bytes: number(rng), digest: Some(rng.u128(..)), ..KeyTally::default() });
    KeyList {
        tally: tally.filter(|_| rng.bool()).map(Box::new),
        keys: (0..rng.usize(..5)).map(|_| (key(rng), listed(rng))).collect(),
        end: list_end(rng, |rng| KeyCursor::Before(point(rng))),
        lacking: (0..rng.usize(..3)).map(|_| slot(rng)).collect(),
    }
}

fn terms(rng: &mut Rng) -> Terms {
    [Terms::Store, Terms::Offer, Terms::EagerOffer][rng.usize(..3)]
}

fn write_verdict(rng: &mut Rng) -> WriteVerdict {
    match rng.u8(..6) {
        0 => WriteVerdict::TooOld,
        1 => WriteVerdict::Refused,
        2 => WriteVerdict::NoRoom,
        3 => WriteVerdict::Taken { durable: rng.bool(), is_beaten: rng.bool() },
        4 => WriteVerdict::Accepted,
        _ => WriteVerdict::Declined(rng.bool().then(|| token(rng).into())),
    }
}

fn read_verdict(rng: &mut Rng) -> ReadVerdict {
    match rng.u8(..3) {
        0 => ReadVerdict::Same { stamp: stamp(rng) },
        1 => ReadVerdict::Record(stamped(rng)),
        _ => ReadVerdict::Refused,
    }
}

fn repair_verdict(rng: &mut Rng) -> RepairVerdict {
    match rng.u8(..4) {
        0 => RepairVerdict::Joined,
        1 => RepairVerdict::Again { fence: hlc(rng), watermark: hlc(rng) },
        2 => RepairVerdict::Newer,
        _ => RepairVerdict::Refused,
    }
}

fn request(rng: &mut Rng) -> Request {
    let need = match rng.u8(..4) {
        0 => Need::Count(rng.u8(1..=16)),
        1 => Need::One,
        2 => Need::Quorum,
        _ => Need::All,
    };
    let basis = if rng.bool() { Basis::Plain } else { Basis::Causal(token(rng)) };
    let op = match rng.u8(..4) {
        0 => Op::Get,
        1 => Op::Set { basis, value: bytes(rng, 200), expires_ms: rng.bool().then(|| number(rng)) },
        2 => Op::Delete { basis },
        _ => Op::Explain,
    };
    Request { key: key(rng), op, level: Level { need, strict: rng.bool() }, timeout_ms: number(rng) }
}

fn receipt(rng: &mut Rng) -> Receipt {
    let acks =
        (0..rng.usize(..4)).map(|_| Ack { member: member(rng), owner: rng.bool(), durable: rng.bool() });
    Receipt { acks: acks.collect(), epoch: Epoch(3), required: 2 }
}

fn outcome(rng: &mut Rng) -> Outcome {
    match rng.u8(..7) {
        0 => Outcome::Read(ReadAnswer::new(record(rng), receipt(rng))),
        1 => Outcome::Written(WriteAnswer {
            reply: token(rng).into(),
            time: hlc(rng),
            existed: rng.bool(),
            receipt: receipt(rng),
        }),
        2 => Outcome::Counted(DatabaseCounts::new(&[number(rng)])),
        3 => {
            let holding = |rng: &mut Rng| Holding {
                member: member(rng),
                record: rng.bool().then(|| record(rng)),
                probe: probe(rng),
            };
            let holdings = (0..rng.usize(..4)).map(|_| holding(rng)).collect();
            Outcome::Explained(Explanation { epoch: Epoch(9), slot: slot(rng), holdings })
        }
        4 => Outcome::Unknown { required: rng.u8(..), acked: rng.u8(..) },
        _ => Outcome::Rejected(rejected(rng)),
    }
}

fn rejected(rng: &mut Rng) -> Rejected {
    match rng.u8(..10) {
        0 => Rejected::NoQuorum { required: rng.u8(..), alive: rng.u8(..) },
        1 => Rejected::Overloaded,
        2 => Rejected::DiskFull,
        3 => Rejected::TooManySiblings,
        4 => Rejected::RecordTooLarge,
        5 => Rejected::BadContext,
        6 => Rejected::NotReady,
        7 => Rejected::Damaged,
        8 => Rejected::BadRequest,
        _ => Rejected::ReadTimeout { required: rng.u8(..), acked: rng.u8(..) },
    }
}

fn fingerprint(bits: u128) -> Fingerprint {
    if bits.is_multiple_of(2) { Fingerprint::Digest(bits) } else { Fingerprint::Proof(ReadProof(bits)) }
}
