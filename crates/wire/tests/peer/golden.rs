//! Golden bytes of frames.

use super::{feed, frame, messages, ping};
use clockwise_core::{
    base::ids::{Epoch, MemberNumber},
    placement::layout::Addresses,
    protocol::message::{
        Answer, Asker, Beat, Body, Declined, Exchange, Filter, GossipEntry, GossipMessage, GossipState,
        KeyCursor, KeyDigest, KeyList, ListEnd, Listed, MemberLoad, MemberProgress, Message, OpId, Pull,
        PulledPage, Question, QuestionId, RoundStep, SlotSize, Stamp, Suspicion, Watermarks,
    },
    protocol::request::{Level, Need, Op, Request},
    records::point::{POINT_HASH_BITS, Point},
    records::tree::Fingerprint,
    records::{
        slot::Slot,
        tree::{HashSpan, Sum},
    },
    time::hlc::Hlc,
};
use clockwise_wire::peer::cluster_tag;
use fastrand::Rng;

/// Checksums of random frames, by kind. They reveal a change of the encoding, which passes every test that only decodes
/// what it has encoded. The checksums also change with the generator in `messages`: then take new ones from a version
/// whose encoding is unchanged.
#[test]
fn frames_of_every_kind_keep_their_bytes() {
    let expected: [u32; messages::KINDS as usize] = [
        0xd75b60a0, 0x4e60c0ca, 0x5b4098b4, 0x63029b95, 0x0be62fb6, 0x1d7ea5ef, 0x72d4d763, 0x1ee40d59,
        0x70e77914, 0x3fe68757, 0x5d0340d4, 0x6a8f8ebc, 0x6a003532, 0xdca5ae92, 0x6aae39a4, 0xf7746acd,
        0xc913c46b, 0xa780796c, 0xf9f54a78, 0xeedfa67d, 0xd7891e7c, 0x8a681d64, 0x8bfda2ac, 0x4edae521,
        0xe32be5af, 0x3bb2d9b6, 0x0089e72b, 0xc42c22e7, 0xef475fc8, 0xef475fc8, 0xba2b42df, 0x1d2e9223,
        0xe580c2d9, 0xce061a70, 0x176d2047, 0xef475fc8, 0x6c926fc1, 0x8f593b77, 0x4f135223, 0x0089e72b,
        0x0c0ecb21, 0xba2b42df, 0x8a551639, 0x3c563a52, 0x72eaf652, 0x800f8c91, 0x99fbc4c2, 0x18ebb2d9,
    ];
    let checksum = |kind| {
        let mut rng = Rng::with_seed(12);
        let frames = (0..200).map(|_| frame(&messages::message(&mut rng, kind)));
        frames.fold(0, |sum, bytes| crc32c::crc32c_append(sum, &bytes[..bytes.len() - 4]))
    };
    let sums: Vec<u32> = (0..messages::KINDS).map(checksum).collect();
    assert_eq!(sums, expected, "{sums:#010x?}");
}

#[test]
fn golden_sweep() {
    let op = Op::Sweep { pages: vec![3, 4].into() };
    let request = Request { key: "ab".into(), level: Level::MAJORITY, timeout_ms: 5, op };
    let message = Message { body: Body::Forward { op: OpId(1), request: request.into() }, ..ping() };
    let bytes = frame(&message);
    assert!(bytes[..bytes.len() - 4].ends_with(&[5, 7, 2, 3, 4]), "{bytes:?}");
    assert_eq!(feed([&bytes[..]]).0, [message]);
}

#[test]
fn golden_waiting() {
    let op = Op::Await { change: "c".into() };
    let request = Request { key: "ab".into(), level: Level::MAJORITY, timeout_ms: 5, op };
    let forward = Message { body: Body::Forward { op: OpId(1), request: request.into() }, ..ping() };
    let wake = Message { body: Body::Wake { key: "ab".into() }, ..ping() };
    assert_eq!(frame(&wake)[5], 52);
    for (message, end) in [(forward, &[2, b'a', b'b', 5, 0, 5, 6, 1, b'c'][..]), (wake, &[2, b'a', b'b'])] {
        let bytes = frame(&message);
        assert!(bytes[..bytes.len() - 4].ends_with(end), "{bytes:?}");
        assert_eq!(feed([&bytes[..]]).0, [message]);
    }
}

#[test]
fn levels_keep_their_bytes() {
    let needs = [
        (Need::Count(3), [0, 3]),
        (Need::One, [2, 0]),
        (Need::Quorum, [4, 0]),
        (Need::All, [6, 0]),
        (Need::LocalQuorum, [8, 0]),
        (Need::EachQuorum, [10, 0]),
    ];
    for (need, [flags, count]) in needs {
        let level = Level { need, strict: true };
        let request = Request { key: "ab".into(), level, timeout_ms: 5, op: Op::Get };
        let message = Message { body: Body::Forward { op: OpId(1), request: request.into() }, ..ping() };
        let bytes = frame(&message);
        assert!(bytes[..bytes.len() - 4].ends_with(&[2, b'a', b'b', flags | 1, count, 5, 0]), "{need:?}");
        assert_eq!(feed([&bytes[..]]).0, [message]);
    }
}

#[test]
fn golden_frames() {
    let expected = [
        &[29, 0, 0, 0, 3, 16][..],
        &[0xef, 0xcd, 0xab, 0x89, 0x67, 0x45, 0x23, 0x01],
        &[8, 7, 6, 5, 4, 3, 2, 1],
        &[0xff, 0xff, 0],
        &[3, 0, 0xac, 0x02],
    ];
    let bytes = frame(&ping());
    let (content, checksum) = bytes.split_at(bytes.len() - 4);
    assert_eq!(content, expected.concat());
    assert_eq!(checksum, crc32c::crc32c(content).to_le_bytes());

    let read =
        Body::Read { op: OpId(258), key: "ab".into(), digest: Some(Fingerprint::Digest(5)), durable: true };
    let bytes = frame(&Message { body: read, slot: Slot::new(12182), deadline_ms: 5000, ..ping() });
    let tail = [
        &[0x96, 0x2f, 0, 3, 0x88, 0x27][..],
        &[2, 1, 0, 0, 0, 0, 0, 0, 3, 2, b'a', b'b'],
        &[5, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0],
    ];
    assert_eq!(bytes[22..bytes.len() - 4], tail.concat());
    golden_rounds();
    assert_eq!(cluster_tag(&[1, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0]), 3);
}

/// Every step of a GC round once.
fn golden_rounds() {
    let (round, incarnation, root) = (300, 2, Some(3));
    let watermarks = Watermarks { fence: Hlc(2), watermark: Hlc(1) };
    let incarnations = vec![(MemberNumber(5), 2)];
    let steps = [
        RoundStep::Ask { round },
        RoundStep::Floor { round, incarnation, floor: Some(Hlc(9)) },
        RoundStep::Pull { round, upto: Hlc(9), watermark: Hlc(1), incarnations },
        RoundStep::Pulled { round, incarnation, watermarks, root: None },
        RoundStep::Push { round, watermarks, root },
        RoundStep::Confirm { round, incarnation },
        RoundStep::Void { round },
        RoundStep::Fact { watermarks },
    ];
    let slot = Slot::new(12182).expect("a slot");
    let body = Body::Rounds(steps.into_iter().map(|step| (slot, step)).collect());
    let bytes = frame(&Message { body, slot: Some(slot), deadline_ms: 0, ..ping() });
    let (name, one, two, nine) =
        ([0xac, 0x02], [1, 0, 0, 0, 0, 0, 0, 0], [2, 0, 0, 0, 0, 0, 0, 0], [9, 0, 0, 0, 0, 0, 0, 0]);
    let step = |code: u8, parts: &[&[u8]]| [&[0x96, 0x2f, code][..], &parts.concat()].concat();
    let expected = [
        vec![0x96, 0x2f, 0, 3, 0, 8],
        step(0, &[&name]),
        step(1, &[&name, &[2, 1], &nine]),
        step(2, &[&name, &nine, &one, &[1, 5, 2]]),
        step(3, &[&name, &[2], &two, &one, &[0]]),
        step(4, &[&name, &two, &one, &[1, 3], &[0; 15]]),
        step(5, &[&name, &[2]]),
        step(6, &[&name]),
        step(7, &[&two, &one]),
    ];
    assert_eq!(bytes[5], 24);
    assert_eq!(bytes[22..bytes.len() - 4], expected.concat());
}

#[test]
fn golden_lists() {
    let [first, last] = [12182, 12198].map(|number| Slot::new(number).expect("a slot"));
    let from = Point { slot: first, hash: 0x0102_0304 };
    let body = |body: Body| {
        let bytes = frame(&Message { body, slot: Some(first), deadline_ms: 0, ..ping() });
        (bytes[5], bytes[27..bytes.len() - 4].to_vec())
    };
    let ask =
        Body::List { op: OpId(258), from, wanted: 300, ranges: vec![(first, last)], scope: None.into() };
    let (op, point) = ([2, 1, 0, 0, 0, 0, 0, 0], [0x96, 0x2f, 4, 3, 2, 1]);
    let content = [&op[..], &point, &[0xac, 2, 1, 0x96, 0x2f, 0xa6, 0x2f, 0]].concat();
    assert_eq!(body(ask), (28, content));
    let (ranges, database) = (vec![], clockwise_core::records::key::Database::new(3));
    let ask = Body::List { op: OpId(258), from, wanted: 1, ranges, scope: database.into() };
    assert_eq!(body(ask), (28, [&op[..], &point, &[1, 0, 1, 3]].concat()));
    let keys = clockwise_core::records::counts::DatabaseCounts::new(&[0, 300, 0]);
    assert_eq!(body(Body::CountAck { op: OpId(258), keys }), (15, [&op[..], &[2, 0, 0xac, 2]].concat()));
    let list = KeyList {
        keys: vec![("ab".into(), Listed::Typed(5)), ("c".into(), Listed::Undecided)],
        end: ListEnd::More(KeyCursor::Before(from)),
        lacking: vec![last],
        tally: None,
    };
    let keys = [2, 2, b'a', b'b', 1, 5, 0, 0, 0, 0, 0, 0, 0, 1, b'c', 2];
    let content = [&op[..], &[1], &keys, &[1, 0], &point, &[1, 0xa6, 0x2f, 0]].concat();
    assert_eq!(body(Body::ListAck { op: OpId(258), list: Some(list) }), (29, content));
    assert_eq!(body(Body::ListAck { op: OpId(258), list: None }), (29, [&op[..], &[0]].concat()));
    let databases =
        clockwise_core::records::key::Databases::All(clockwise_core::records::key::Namespace::new(7, 258));
    let scope = clockwise_core::protocol::request::ListScope {
        databases,
        kind: clockwise_core::protocol::request::ListKind::Tally,
    };
    let ask = Body::List { op: OpId(258), from, wanted: 1, ranges: vec![], scope };
    assert_eq!(body(ask), (28, [&op[..], &point, &[1, 0, 10, 254, 1, 2, 0, 0, 0, 7, 0]].concat()));
    let names = clockwise_core::protocol::request::NameFilter {
        prefix: "p".into(),
        infix: "i".into(),
        after: "a".into(),
    };
    let ask = Body::ListNames { op: OpId(258), database: database.unwrap(), names: names.into() };
    assert_eq!(body(ask), (62, [&op[..], b"\x03\x01p\x01i\x01a"].concat()));
    let list = Some(KeyList::empty(ListEnd::More(KeyCursor::Last("k".into()))));
    assert_eq!(
        body(Body::ListAck { op: OpId(258), list }),
        (29, [&op[..], &[1, 0, 1, 1, 1, b'k', 0, 0]].concat())
    );
    let tally = clockwise_core::records::counts::KeyTally { bytes: 9, ..Default::default() };
    let list = Some(KeyList { tally: Some(tally.into()), ..KeyList::empty(ListEnd::Complete) });
    assert_eq!(
        body(Body::ListAck { op: OpId(258), list }),
        (29, [&op[..], &[1, 0, 0, 0, 1, 0, 0, 9, 0, 0]].concat())
    );
    // A hash with more bits than there are.
    let beyond = Point { hash: 1 << POINT_HASH_BITS, ..from };
    let ask = Body::List { op: OpId(1), from: beyond, wanted: 1, ranges: vec![], scope };
    assert!(feed([&frame(&Message { body: ask, ..ping() })[..]]).1.is_some());
}

#[test]
fn golden_exchanges() {
    let content = |exchange| {
        let message =
            Message { body: Body::Exchange(exchange), slot: Some(Slot::FIRST), deadline_ms: 0, ..ping() };
        let bytes = frame(&message);
        assert_eq!((bytes[5], feed([&bytes[..]]).0), (22, vec![message]));
        bytes[27..bytes.len() - 4].to_vec()
    };
    let times = |times: &[u64]| times.iter().flat_map(|time| time.to_le_bytes()).collect::<Vec<_>>();
    let (id, fence, watermark) = (QuestionId { number: 7, asked_ms: 300 }, Hlc(2), Hlc(1));
    let ask = |question| content(Exchange::Ask { id, asker: Asker::Rebuild, question });
    assert_eq!(ask(Question::Ranges(vec![2, 300])), [0, 7, 0xac, 2, 3, 3, 2, 2, 0xac, 2]);
    for (filter, bytes) in [
        (Filter::All, vec![0]),
        (Filter::Times { since: Hlc(4), until: Hlc(5) }, [vec![1], times(&[4, 5])].concat()),
        (
            Filter::Sums { names: vec![17], above: Hlc(4), repairs: 6 },
            [vec![2, 1, 17], times(&[4]), vec![6]].concat(),
        ),
        (Filter::Spans(vec![HashSpan { from: 4, to: 300 }]), vec![3, 1, 4, 0xac, 2]),
        (Filter::Keys(vec!["k".into()]), vec![4, 1, 1, b'k']),
        (Filter::Buffer, vec![5]),
    ] {
        let (watermarks, after) = (Watermarks { fence, watermark }, Some("a".into()));
        let pull = Pull { fetch: 9, watermarks, filter, after, bytes: 10, most_bytes: 11 };
        let expected = [&[0, 7, 0xac, 2, 3, 4, 9], &times(&[2, 1])[..], &bytes, &[1, 1, b'a', 10, 11]];
        assert_eq!(ask(Question::Pull(Box::new(pull))), expected.concat());
    }
    let answer = |answer| content(Exchange::Answer { id, answer });
    let stamp = Stamp { epoch: Epoch(5), sender: MemberNumber(6), incarnation: 8, fence, watermark };
    let sums = Answer::Sums { stamp, repairs: 9, sums: Some(vec![Sum { name: 17, value: 3 }]) };
    assert_eq!(
        answer(sums),
        [&[1, 7, 0xac, 2, 2, 5, 6, 8], &times(&[2, 1])[..], &[9, 1, 1, 17, 3], &[0; 15]].concat()
    );
    let (records, digests) =
        (vec![("b".into(), "r".into())], vec![KeyDigest { key: "c".into(), digest: 4, bytes: 12 }]);
    let page = PulledPage { stamp, records, digests, end: ListEnd::Complete, omitted: 9, live: 13 };
    let entries =
        [&[1, 1, b'b', 1, b'r', 1, 1, b'c'], &times(&[4])[..], &[12, 0, 9], &[0; 15], &[13]].concat();
    assert_eq!(
        answer(Answer::Page(Box::new(page))),
        [&[1, 7, 0xac, 2, 4, 5, 6, 8], &times(&[2, 1])[..], &entries].concat()
    );
    assert_eq!(ask(Question::Sizes), [0, 7, 0xac, 2, 3, 5]);
    let sizes = vec![None, Some(SlotSize { keys: 3, key_bytes: 4 })];
    assert_eq!(answer(Answer::Sizes(sizes)), [1, 7, 0xac, 2, 6, 2, 0, 1, 3, 4]);
    assert_eq!(answer(Answer::Declined(Declined::TooLong(14))), [1, 7, 0xac, 2, 5, 3, 14]);
}

#[test]
fn golden_reports() {
    use clockwise_core::protocol::message::{Fitness, FitnessReport, SelfReport, Waits};
    let content = |kind, body| {
        let bytes = frame(&Message { body, ..ping() });
        assert_eq!(bytes[5], kind);
        bytes[27..bytes.len() - 4].to_vec()
    };
    let waits = Waits { cpu_ms: Some(300), disk_ms: None, network_ms: Some(7) };
    for (code, fitness) in (0..).zip(Fitness::ALL) {
        let verdict = FitnessReport { fitness, backlog_slots: 300 };
        let report = SelfReport { verdict, waits, is_delayed: false, is_full: true, is_exhausted: false };
        assert_eq!(content(36, Body::Report(report.into())), [code, 0xac, 2, 1, 0xac, 2, 0, 1, 7, 0, 1, 0]);
    }
    let report = SelfReport { is_delayed: true, ..SelfReport::default() }.into();
    assert_eq!(
        content(17, Body::Pong { sent_ms: 5, wall_ms: 6, leap_ms: 7, report }),
        [5, 6, 7, 0, 0, 0, 0, 0, 1, 0, 0]
    );
    assert_eq!(content(39, Body::Unreached(vec![clockwise_core::base::ids::MemberNumber(7)])), [1, 7]);
}

#[test]
fn golden_gossip() {
    let body = |said: GossipMessage| {
        let long = said.bytes();
        let bytes = frame(&Message { body: Body::Gossip(said), ..ping() });
        let body = bytes[27..bytes.len() - 4].to_vec();
        assert_eq!(bytes[5..6], [21]);
        assert!(body.len() <= long, "gossip is longer than computed");
        body
    };
    let (member, beat) = (MemberNumber(5), Beat { generation: 2, heartbeat: 300 });
    let mark = MemberProgress { member, beat, held: 7 };
    assert_eq!(
        body(GossipMessage::Digest { marks: vec![mark; 2] }),
        [0, 2, 5, 2, 0xac, 2, 7, 5, 2, 0xac, 2, 7]
    );
    let contents = GossipState {
        epoch: Epoch(3),
        layout: 0x0102_0304_0506_0708,
        load: MemberLoad {
            kept_bytes: 1,
            disk_free_bytes: 300,
            live_keys: 2,
            hints: 3,
            ready: Epoch(4),
            report: 5,
            condition: Some(6),
        },
        addresses: Addresses { peer: "a:1".into(), ..Addresses::default() },
        suspects: vec![Suspicion { member: MemberNumber(6), beat }],
    };
    let entry = GossipEntry { member, written: beat, contents };
    let written = [
        &[5, 2, 0xac, 2, 3, 8, 7, 6, 5, 4, 3, 2, 1][..],
        &[1, 0xac, 2, 2, 3, 4, 5, 1, 6],
        &[3, b'a', b':', b'1', 0, 0, 0, 1, 6, 2, 0xac, 2],
    ]
    .concat();
    let news = GossipMessage::News { marks: vec![], entries: vec![entry.clone()], wants: vec![member] };
    assert_eq!(body(news), [&[1, 0, 1][..], &written, &[1, 5]].concat());
    let entries = GossipMessage::Entries { entries: vec![entry] };
    assert_eq!(body(entries), [&[2, 1][..], &written].concat());
}

#[test]
fn a_message_about_uses_keeps_its_bytes() {
    let message = Message { body: Body::Uses("ab".into()), ..ping() };
    let bytes = frame(&message);
    assert!(bytes[5] == 95 && bytes[..bytes.len() - 4].ends_with(b"ab"), "{bytes:?}");
    assert_eq!(feed([&bytes[..]]).0, [message]);
}

#[test]
fn a_message_about_a_snapshot_keeps_its_bytes() {
    let message =
        Message { body: Body::Snapshot { is_answer: true, round: 7, content: "ab".into() }, ..ping() };
    let bytes = frame(&message);
    assert!(bytes[5] == 83 && bytes[..bytes.len() - 4].ends_with(b"\x01\x07ab"), "{bytes:?}");
    assert!(message.is_answer());
    assert_eq!(feed([&bytes[..]]).0, [message]);
}
