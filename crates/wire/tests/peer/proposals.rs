//! The messages about proposals for several keys.

use super::{feed, frame, ping};
use clockwise_core::{
    base::ids::{Actor, Dot, Epoch, MemberNumber},
    limits::BATCH_KEYS,
    protocol::message::{
        Batch, BatchAnswer, BatchFate, BatchId, BatchRequest, Body, CompressedBatch, HeldProposal,
        KeysQuestion, KeysReport, Message, OpId, Purpose, SlotCheck, SlotVerdict, Stamp, Watermarks,
    },
    records::version::{DotSet, Kind, Payload, Write},
    time::hlc::Hlc,
};
use std::sync::Arc;

fn dot(counter: u64) -> Dot {
    Dot { actor: Actor::decider(Epoch(1)), counter }
}

fn origin() -> BatchId {
    BatchId { dot: dot(7), proposer: MemberNumber(2) }
}

fn batch(counters: &[u64], reads: usize) -> Arc<Batch> {
    let write = |&counter: &u64| Write {
        key: "w".into(),
        dot: dot(counter),
        lo: 1,
        ctx: DotSet::EMPTY,
        cmark: None,
        time: Hlc(5),
        kind: Kind::Register,
        payload: Payload::Delete,
        epoch: Epoch(1),
        retries: None,
    };
    let writes = counters.iter().map(write).map(Arc::new).collect();
    Arc::new(Batch {
        origin: origin(),
        predecessor: None,
        watermark: Hlc(3),
        reads: vec!["r".into(); reads],
        writes,
    })
}

fn successor_of(counter: u64) -> Arc<Batch> {
    Arc::new(Batch {
        predecessor: Some(BatchId { dot: dot(counter), ..origin() }),
        ..(*batch(&[7], 0)).clone()
    })
}

fn request(request: BatchRequest) -> Message {
    Message { body: Body::Batch { round: 4, request: request.into() }, ..ping() }
}

fn answer(answer: BatchAnswer) -> Message {
    Message { body: Body::BatchAck { round: 4, answer: answer.into() }, ..ping() }
}

#[test]
fn every_request_and_answer_is_read_back() {
    let question = |purpose| {
        Arc::new(KeysQuestion { purpose, watermarks: Watermarks::default(), keys: vec![("k".into(), 9)] })
    };
    let ask = |purpose| request(BatchRequest::Ask(question(purpose)));
    let report = |fate| {
        let stamp = Stamp {
            epoch: Epoch(1),
            sender: MemberNumber(3),
            incarnation: 1,
            fence: Hlc(2),
            watermark: Hlc(1),
        };
        let held = Some(HeldProposal { dot: dot(9), origin: origin(), time: Hlc(6) });
        let records = vec![("k".into(), "record".into())];
        KeysReport { stamp, held, decided: Some(dot(5)), records, covered: 1, fate }
    };
    let messages = [
        ask(Purpose::Read),
        ask(Purpose::Prepare { ballot: 256 }),
        ask(Purpose::Settle { ballot: 512 }),
        ask(Purpose::Fetch { origin: origin() }),
        request(BatchRequest::Accept(batch(&[9, 9], BATCH_KEYS))),
        request(BatchRequest::Commit { origin: origin(), dot: dot(9), batch: None }),
        request(BatchRequest::Commit { origin: origin(), dot: dot(9), batch: Some(batch(&[9], 0)) }),
        request(BatchRequest::Release { origin: origin(), dot: dot(9) }),
        request(BatchRequest::Reserve { is_active: true, extended: vec![OpId(5)] }),
        ask(Purpose::PrepareNext { ballot: 256, predecessor: origin() }),
        ask(Purpose::ReadBefore { undecided: origin() }),
        request(BatchRequest::Decided { origin: origin(), is_last: true }),
        request(BatchRequest::Offer {
            question: Some(question(Purpose::Read)),
            batch: CompressedBatch { outline: successor_of(6), deltas: vec![0] },
            reports_check: true,
        }),
        answer(BatchAnswer::Report(report(BatchFate::Committed))),
        answer(BatchAnswer::Report(report(BatchFate::NotCommitted))),
        answer(BatchAnswer::ReportInChain { predecessor: origin(), report: report(BatchFate::Forgotten) }),
        answer(BatchAnswer::Checked),
        request(BatchRequest::Check(SlotCheck {
            watermarks: Watermarks::default(),
            root: u128::MAX,
            undecided: Some(origin()),
            wants_lease: true,
        })),
        answer(BatchAnswer::Compared {
            stamp: report(BatchFate::Forgotten).stamp,
            verdict: SlotVerdict::Granted,
        }),
        answer(BatchAnswer::Compared {
            stamp: report(BatchFate::Forgotten).stamp,
            verdict: SlotVerdict::Differs,
        }),
        answer(BatchAnswer::Stored),
        answer(BatchAnswer::NotHeld),
        answer(BatchAnswer::Refused),
    ];
    for message in messages {
        assert_eq!(feed([&frame(&message)[..]]).0, [message]);
    }
}

#[test]
fn kinds_and_codes_keep_their_bytes() {
    let preempted = frame(&answer(BatchAnswer::Preempted { number: 9 }));
    assert_eq!(preempted[5], 54);
    assert!(preempted[..preempted.len() - 4].ends_with(&[4, 3, 9]), "{preempted:?}");
    let own = Dot { actor: Actor { member: MemberNumber(5), incarnation: 6 }, counter: 7 };
    let release =
        frame(&request(BatchRequest::Release { origin: BatchId { dot: own, ..origin() }, dot: own }));
    assert_eq!(release[5], 53);
    assert!(release[..release.len() - 4].ends_with(&[4, 3, 5, 6, 7, 2, 5, 6, 7]), "{release:?}");
    let check = SlotCheck { watermarks: Watermarks::default(), root: 9, undecided: None, wants_lease: true };
    let check = frame(&request(BatchRequest::Check(check)));
    assert!(
        check[..check.len() - 4].ends_with(&[&[4, 8][..], &[0; 16], &[9], &[0; 16], &[1]].concat()),
        "{check:?}"
    );
}

#[test]
fn a_batch_without_writes_with_two_dots_or_with_too_many_keys_is_refused() {
    for batch in [batch(&[], 1), batch(&[9, 10], 1), batch(&[9], BATCH_KEYS + 1)] {
        assert_eq!(feed([&frame(&request(BatchRequest::Accept(batch)))[..]]).0, []);
    }
}

#[test]
fn a_predecessor_keeps_its_bytes_and_is_the_earlier_batch() {
    let (mut chained, mut expected) = (Vec::new(), vec![128, 128, 128, 128, 16, 6]);
    successor_of(6).encode(&mut chained);
    batch(&[7], 0).encode(&mut expected);
    assert_eq!(chained, expected);
    assert_eq!(feed([&frame(&request(BatchRequest::Accept(successor_of(7))))[..]]).0, []);
}
