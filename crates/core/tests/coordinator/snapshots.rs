//! Snapshots (rule R60): random histories of one slot with a checker, and the limits of pins and pauses.

use crate::{cluster::Cluster, layout_changes::Change};
use bytes::Bytes;
use clockwise_core::{
    base::ids::MemberNumber,
    bug::Bug,
    limits::SNAPSHOT_IDLE_MS,
    protocol::message::Body,
    protocol::request::{Basis, Detail, Level, Need, Op, Outcome, Request, Ticket},
    records::key::{self, Database, Namespace, POLICY},
    records::slot::Slot,
    requests::snapshot::{SnapshotQuery, SnapshotQuestion, SnapshotReader, SnapshotRelay, SnapshotSources},
};
use fastrand::Rng;
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

fn slot() -> Slot {
    Slot::of(b"k")
}

fn new_ticket() -> Ticket {
    static NEXT: AtomicU64 = AtomicU64::new(1 << 40);
    Ticket(NEXT.fetch_add(1, Relaxed))
}

fn set(value: Vec<u8>) -> Op {
    Op::Set { basis: Basis::Plain, value: value.into(), expires_ms: None }
}

/// A client of one snapshot.
struct Tool<'a> {
    cluster: &'a mut Cluster,
    slot: Slot,
    id: u64,
    /// After this many questions, this server stops.
    failure: Option<(i32, u32)>,
}

impl<'a> Tool<'a> {
    fn new(cluster: &'a mut Cluster) -> Tool<'a> {
        Tool { cluster, slot: slot(), id: 0, failure: None }
    }

    fn begin(&mut self, question: SnapshotQuestion) -> Ticket {
        let at = self.cluster.servers.iter().position(|server| server.up).expect("one is up") as u32 + 1;
        let (cell, ticket) = (Slot::new(self.slot.cell()).expect("a slot"), new_ticket());
        let query = SnapshotQuery { cell, id: self.id, question };
        self.cluster.with(at, |shard, now, store, out| shard.on_snapshot(ticket, query, now, store, out));
        ticket
    }

    fn answer(&mut self, ticket: Ticket) -> Bytes {
        loop {
            self.cluster.pass_with_disks(10);
            match self.cluster.replies.remove(&ticket) {
                Some(Outcome::Changed(answer)) => return answer.reply,
                other => assert_eq!(other, None),
            }
        }
    }

    fn take(&mut self) -> SnapshotSources {
        SnapshotSources::decode(self.ask(SnapshotQuestion::Take(50))).expect("an answer")
    }

    /// The keys with their values, as they are listed. `None`: there is no majority.
    fn read(self, sources: SnapshotSources) -> Option<Vec<(Bytes, Bytes)>> {
        let lists_values = self.failure.is_some_and(|(left, _)| left % 2 == 0);
        let (mut reader, mut found) =
            (SnapshotReader::new(self, sources, vec![slot()], None).ok()?, Vec::new());
        while let Some((position, mut listed)) = reader.next_key().ok()? {
            if lists_values {
                reader.list_values(found.len() % 4 < 2);
            }
            if listed.omitted_bytes > 0 || position.name.ends_with(b"y") {
                listed.record = reader.get(&[position.key()]).ok()?.remove(0).expect("the first key fits");
            }
            found.extend(listed.record.plain(0).and_then(|it| Some((position.key(), it.entry()?.bytes))));
        }
        Some(found)
    }
}

impl SnapshotRelay for Tool<'_> {
    fn ask(&mut self, question: SnapshotQuestion) -> Bytes {
        self.failure = self.failure.map(|(left, server)| (left - 1, server));
        if let Some((0, server)) = self.failure {
            self.cluster.stop(server);
        }
        let ticket = self.begin(question);
        self.answer(ticket)
    }
}

/// A write that appends its mark to keys, or creates one with it. Times count steps.
#[derive(Debug)]
struct MarkedWrite {
    ticket: Ticket,
    keys: Vec<String>,
    mark: Vec<u8>,
    began: usize,
    acknowledged: Option<usize>,
}

fn begin_write(cluster: &mut Cluster, number: u8, began: usize, rng: &mut Rng) -> MarkedWrite {
    let (own, mut mark) = (vec![format!("{{k}}{number}")], vec![number]);
    let (keys, op) = match rng.u8(..5) {
        0 => (own, Op::Rmw { change: vec![b'?', number].into() }),
        1 | 2 => {
            mark = mark.repeat(if rng.u8(..4) == 0 { 400 } else { 1 });
            (own, set(mark.clone()))
        }
        _ => {
            let mut letters = *b"VWXYZ";
            rng.shuffle(&mut letters);
            let (written, read) = (&letters[..rng.usize(1..4)], letters[4].to_ascii_lowercase());
            let keys = written.iter().map(|letter| format!("{{k}}{}", letter.to_ascii_lowercase() as char));
            (keys.collect(), Op::Rmw { change: [&[b'&', number, read], written].concat().into() })
        }
    };
    let ticket = cluster.begin(rng.u32(1..=cluster.servers.len() as u32), &keys[0], op, Level::MAJORITY);
    MarkedWrite { ticket, keys, mark, began, acknowledged: None }
}

/// Clients write over links of very different speeds that lose messages, and go on after the snapshot. Returns whether the snapshot
/// could be read.
fn run(seed: u64, bug: Bug) -> Result<bool, String> {
    let mut rng = Rng::with_seed(seed);
    let (servers, copies) = [(3, 3), (3, 3), (5, 3), (5, 5)][rng.usize(..4)];
    let (mut cluster, mut writes) = (Cluster::new(servers, copies, bug), Vec::<MarkedWrite>::new());
    cluster.pass_with_disks(400);
    let delays = Vec::from_iter((0..36).map(|_| [1, 1, 2, 40][rng.usize(..4)]));
    let (start, loss, mut taking, mut taken) = (rng.usize(100..900), rng.u32(..3) * 4, None, usize::MAX);
    for step in 0..start + 700 {
        let open =
            writes.iter().filter(|it| !cluster.replies.contains_key(&it.ticket) && step < it.began + 100);
        if open.count() < 3 && writes.len() < 256 {
            writes.push(begin_write(&mut cluster, writes.len() as u8, step, &mut rng));
        }
        if step == start {
            taking = Some(Tool::new(&mut cluster).begin(SnapshotQuestion::Take(400)));
        }
        if step % 10 == 0 {
            cluster.mono_ms += 10;
            for at in 1..=servers {
                cluster.with(at, |shard, now, store, out| shard.on_tick(now, store, out));
                while cluster.load(at) {}
            }
        }
        for link in (0..36).filter(|link| step % delays[*link as usize] == 0) {
            let next = cluster.queue.iter().position(|(from, to, _)| from.0 * 6 + to.0 == link);
            let Some(sent) = next.filter(|_| rng.bool()).and_then(|at| cluster.queue.remove(at)) else {
                continue;
            };
            // A slow link loses most messages, so its receiver lags.
            if delays[link as usize] > 2 {
                cluster.queue.retain(|it| {
                    (it.0, it.1) != (sent.0, sent.1) || matches!(it.2.body, Body::Snapshot { .. })
                });
            }
            if rng.u32(..100) >= loss {
                cluster.queue.push_front(sent);
                cluster.deliver();
            }
        }
        for write in writes.iter_mut().filter(|write| write.acknowledged.is_none()) {
            let is_done =
                matches!(cluster.replies.get(&write.ticket), Some(Outcome::Written(_) | Outcome::Changed(_)));
            write.acknowledged = is_done.then_some(step);
        }
        if taking.is_some_and(|ticket| cluster.replies.contains_key(&ticket)) {
            taken = taken.min(step);
        }
    }
    let mut tool = Tool { failure: Some((rng.i32(1..24), rng.u32(1..=servers))), ..Tool::new(&mut cluster) };
    let sources = SnapshotSources::decode(tool.answer(taking.expect("it has begun"))).expect("an answer");
    let Some(found) = tool.read(sources) else { return Ok(false) };
    check(&writes, &found.into_iter().collect(), start, taken)
        .map(|()| true)
        .map_err(|why| format!("seed {seed}: {why}"))
}

/// There must be a moment between `start` and `taken` before which all writes of the snapshot began, and none of the others ended.
fn check(
    writes: &[MarkedWrite],
    found: &BTreeMap<Bytes, Bytes>,
    start: usize,
    taken: usize,
) -> Result<(), String> {
    let (mut earliest, mut latest) = (start, taken);
    for write in writes {
        let count = |value: &Bytes| value.iter().filter(|byte| **byte == write.mark[0]).count();
        let counts = Vec::from_iter(write.keys.iter().map(|key| found.get(key.as_bytes()).map_or(0, count)));
        match () {
            () if counts.iter().all(|count| *count == write.mark.len()) => {
                earliest = earliest.max(write.began)
            }
            () if counts.iter().all(|count| *count == 0) => {
                latest = latest.min(write.acknowledged.unwrap_or(latest))
            }
            () => return Err(format!("a write is there in part or twice: {counts:?} of {write:?}")),
        }
    }
    if earliest <= latest {
        Ok(())
    } else {
        Err(format!("it is of step {earliest} or later, and of {latest} or earlier"))
    }
}

fn check_seeds(seeds: std::ops::Range<u64>) {
    let read = seeds.clone().filter(|seed| run(*seed, Bug::None).expect("one moment")).count();
    assert!(read * 2 > seeds.count(), "only {read} snapshots could be read");
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_a_snapshot_is_of_one_moment() {
    check_seeds(0..30);
}

#[test]
#[ignore = "long: many seeds"]
fn a_snapshot_is_of_one_moment_with_many_seeds() {
    check_seeds(30..1_000);
}

#[test]
#[ignore = "long: many seeds"]
fn the_checker_finds_snapshots_without_a_pause_or_without_proposals() {
    for bug in [Bug::PinnedWithoutPause, Bug::ProposalsNotPinned] {
        assert!(
            (0..1_000).any(|seed| run(seed, bug).inspect_err(|why| println!("{why}")).is_err()),
            "{bug:?}"
        );
    }
}

/// Rule R73.
#[test]
fn a_successor_does_not_hide_its_predecessor() {
    for voters in [1, 2, 3, 1].windows(2) {
        let mut cluster = crate::batches::chains::with_pair(voters).cluster;
        let mut tool = Tool::new(&mut cluster);
        let sources = tool.take();
        let values = Vec::from_iter(tool.read(sources).unwrap().into_iter().map(|(_, value)| value));
        assert_eq!(values, ["1", "12", "2"], "{voters:?}");
    }
}

/// In Joint, while server 4 replaces server 3.
fn joint() -> Change {
    let mut change = Change::begin(&[1, 2, 3], &[1, 2, 4], (3, 3), Bug::None);
    change.copy();
    change.catch_up();
    change
}

#[test]
fn old_owners_that_have_missed_the_end_of_a_change_give_no_snapshot() {
    let mut change = joint();
    let stable = Arc::new(change.cluster.record(1).advance().unwrap());
    for at in [2, 4] {
        change.cluster.cut.extend([(at, 1), (1, at), (at, 3), (3, at)]);
        change.cluster.with(at, |shard, now, store, out| shard.on_record(stable.clone(), now, store, out));
    }
    assert!(change.writes(2, "k", "new"));
    let mut tool = Tool::new(&mut change.cluster);
    let sources = tool.take();
    assert_eq!(tool.read(sources), None);
}

#[test]
fn a_joining_server_counts_among_the_next_owners() {
    let mut change = joint();
    assert!(change.writes(2, "k", "new"));
    change.cluster.stop(2);
    let mut tool = Tool::new(&mut change.cluster);
    let sources = tool.take();
    assert_eq!(tool.read(sources), Some(vec![("k".into(), "new".into())]));
}

fn with_keys(keys: &[Bytes]) -> Cluster {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    cluster.pass_with_disks(400);
    for key in keys {
        let request =
            Request { key: key.clone(), op: set(vec![1]), level: Level::MAJORITY, timeout_ms: 5_000 };
        let (ticket, slot) = ((new_ticket(), Detail::Full), request.slot());
        cluster.with(1, |shard, now, store, out| shard.on_request(ticket, slot, request, now, store, out));
        cluster.settle();
    }
    cluster
}

#[test]
fn databases_are_merged_by_name_across_answers_and_the_policy_stays_hidden() {
    let name = |start: &[u8], number: u8| Bytes::from([start, b"{k}", &[number; 4_000]].concat());
    let names =
        [&b"a"[..], POLICY, b"\xff\xff"].into_iter().flat_map(|start| (0..50).map(move |it| name(start, it)));
    let stored = |name: Bytes| [0, 1, 7, 15].map(|it| key::stored(Database::new(it).unwrap(), name.clone()));
    let keys = Vec::from_iter(names.flat_map(stored));
    let mut cluster = with_keys(&[&keys[..], &[key::temporary(slot().number(), 1), POLICY.into()]].concat());
    let mut tool = Tool { failure: Some((8, 1)), ..Tool::new(&mut cluster) };
    let sources = tool.take();
    assert!(tool.read(sources).unwrap().into_iter().map(|(key, _)| key).eq(keys));

    let mut tool = Tool { slot: Slot::of(POLICY), id: 1, ..Tool::new(&mut cluster) };
    tool.take();
    assert_eq!(
        tool.ask(SnapshotQuestion::Records(MemberNumber(2), vec![POLICY.into()])),
        &[1, 0, 0, 0, 0][..]
    );
}

#[test]
fn writes_go_on_when_the_server_that_takes_a_snapshot_fails() {
    let mut cluster = with_keys(&[]);
    Tool::new(&mut cluster).begin(SnapshotQuestion::Take(50));
    (0..2).for_each(|_| cluster.deliver());
    cluster.stop(1);
    let write = cluster.begin(2, "k", set(vec![1]), Level::MAJORITY);
    cluster.pass(140);
    assert_eq!(cluster.replies.get(&write), None);
    cluster.pass(10);
    assert!(matches!(cluster.replies[&write], Outcome::Written(_)));
}

#[test]
fn cells_pause_together_and_count_only_if_they_are_released_in_time() {
    let mut cluster = with_keys(&["k".into()]);
    let other = Slot::new(slot().number() + 1).expect("a slot");
    for (id, delay_ms) in [(1, 0), (2, 1_000)] {
        let ask = |cluster: &mut Cluster, slot, question| {
            SnapshotSources::decode(Tool { id, slot, ..Tool::new(cluster) }.ask(question)).expect("an answer")
        };
        ask(&mut cluster, other, SnapshotQuestion::Hold(200, None));
        let mut sources = ask(&mut cluster, slot(), SnapshotQuestion::Hold(200, None));
        assert!(!sources.lacks_member);
        assert!(Tool::new(&mut cluster).take().lacks_member, "the pauses of two ids must not add up");
        ask(&mut cluster, other, SnapshotQuestion::Release);
        cluster.pass_with_disks(delay_ms);
        sources.narrow_to(&ask(&mut cluster, slot(), SnapshotQuestion::Release));
        assert_eq!(Tool { id, ..Tool::new(&mut cluster) }.read(sources).is_some(), delay_ms == 0);
    }
}

#[test]
fn pins_are_few_expire_and_give_way_on_a_full_disk() {
    let mut cluster = with_keys(&[]);
    let sources = [0, 1, 2, 3, 4].map(|id| Tool { id, ..Tool::new(&mut cluster) }.take());
    let is_kept =
        |cluster: &mut Cluster, id| Tool { id, ..Tool::new(cluster) }.read(sources[0].clone()).is_some();
    assert!(is_kept(&mut cluster, 3) && !is_kept(&mut cluster, 4) && sources[4].lacks_member);
    Tool { id: 3, ..Tool::new(&mut cluster) }.ask(SnapshotQuestion::End);
    assert!(!is_kept(&mut cluster, 3));
    for _ in 0..2 {
        cluster.pass(SNAPSHOT_IDLE_MS / 2);
        Tool::new(&mut cluster).ask(SnapshotQuestion::Keep);
    }
    assert!(is_kept(&mut cluster, 0) && !is_kept(&mut cluster, 1));
    cluster.servers.iter_mut().for_each(|server| server.store.is_in_reserve = true);
    assert!(!is_kept(&mut cluster, 0));
}

#[test]
fn a_flush_counts_although_an_owner_lacks_it() {
    let mut cluster = with_keys(&[]);
    let key = key::stored(Database::ZERO.within(Namespace::new(1, slot().number())), "a".into());
    let run = |cluster: &mut Cluster, change: &'static str| {
        let op = Op::Rmw { change: change.into() };
        let (ticket, request) =
            (new_ticket(), Request { key: key.clone(), op, level: Level::MAJORITY, timeout_ms: 5_000 });
        cluster.with(1, |shard, now, store, out| {
            shard.on_request((ticket, Detail::Full), slot(), request, now, store, out)
        });
        Tool::new(cluster).answer(ticket);
        cluster.pass_with_disks(100);
    };
    run(&mut cluster, "+1");
    cluster.stop(3);
    run(&mut cluster, "~flush");
    cluster.start_again(3, Bug::None);
    (1..=3).for_each(|at| cluster.restart(at));
    cluster.pass_with_disks(100);
    let mut tool = Tool::new(&mut cluster);
    let sources = SnapshotSources::decode(tool.ask(SnapshotQuestion::Take(50))).expect("an answer");
    assert_eq!(tool.read(sources), Some(Vec::new()));
}

fn reader_of(cluster: &mut Cluster) -> SnapshotReader<Tool<'_>> {
    cluster.pass_with_disks(400);
    let mut tool = Tool::new(cluster);
    let sources = tool.take();
    SnapshotReader::new(tool, sources, vec![slot()], None).expect("a majority")
}

#[test]
fn a_value_that_several_owners_have_counts_once() {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    cluster.run(1, "k", set(vec![7; 100_000]), Level::MAJORITY);
    let (_, listed) = reader_of(&mut cluster).next_key().expect("a majority").expect("a key");
    assert_eq!(listed.omitted_bytes, 99_999);
}

#[test]
fn a_reader_of_all_owners_finds_a_write_that_only_one_has() {
    for only in 1..=3 {
        let mut cluster = Cluster::new(3, 3, Bug::None);
        cluster.pass_with_disks(400);
        crate::gc::away(&mut cluster, only);
        cluster.run(only, "k", set(vec![7]), Level { need: Need::One, strict: false });
        crate::gc::back(&mut cluster, only);
        let mut reader = reader_of(&mut cluster);
        reader.join_all_owners();
        assert!(reader.next_key().expect("a majority").is_some(), "server {only}");
    }
}

#[test]
fn listed_values_need_no_lookup_unless_the_first_owner_has_missed_them() {
    for behind in 1..=3 {
        let mut cluster = Cluster::new(3, 3, Bug::None);
        for key in ["{k}a", "{k}b"] {
            cluster.run(1, key, set(vec![1; 1_000]), Level::MAJORITY);
        }
        crate::gc::away(&mut cluster, behind);
        cluster.run(behind % 3 + 1, "{k}b", set(vec![2; 1_000]), Level::MAJORITY);
        crate::gc::back(&mut cluster, behind);
        let mut reader = reader_of(&mut cluster);
        reader.list_values(true);
        for (byte, may_lack) in [(1, false), (2, behind == 1)] {
            let (position, mut listed) = reader.next_key().expect("a majority").expect("a key");
            if listed.omitted_bytes > 0 {
                assert!(may_lack, "{position:?}, server {behind} is behind");
                listed.record =
                    reader.get(&[position.key()]).expect("a majority").remove(0).expect("it fits");
            }
            assert_eq!(
                listed.record.plain(0).and_then(|it| it.entry()).expect("a value").bytes,
                vec![byte; 1_000]
            );
        }
    }
}

#[test]
fn long_values_that_an_owner_has_missed_come_in_several_answers() {
    let value = vec![7; clockwise_core::limits::SNAPSHOT_PAGE_BYTES.real * 2 / 3];
    for behind in 1..=3 {
        let (mut cluster, keys) = (Cluster::new(3, 3, Bug::None), ["{k}a", "{k}b", "{k}c", "{k}d"]);
        crate::gc::away(&mut cluster, behind);
        keys.iter()
            .for_each(|key| drop(cluster.run(behind % 3 + 1, key, set(value.clone()), Level::MAJORITY)));
        crate::gc::back(&mut cluster, behind);
        let (mut reader, mut left) = (reader_of(&mut cluster), keys.map(Bytes::from).to_vec());
        while !left.is_empty() {
            let records =
                Vec::from_iter(reader.get(&left).expect("a majority").into_iter().map_while(|it| it));
            assert!((1..=2).contains(&records.len()), "{}", records.len());
            assert!(records.iter().all(|it| it.versions[0].entry().is_some_and(|it| it.bytes == value)));
            left.drain(..records.len());
        }
    }
}

#[test]
fn a_snapshot_lists_the_unfinished_renames() {
    let (mut cluster, _) = crate::commits::start(Bug::None);
    for step in [">park 0 5", ">finish 1 4"] {
        let outcome = cluster.run(1, "k", crate::paxos::change(step), Level::SLOPPY);
        assert!(matches!(outcome, Outcome::Changed(_)), "{outcome:?}");
    }
    let open = [0, 4].map(|id| key::TransactionKey::RenameIntent.key(slot().number(), id));
    assert_eq!(reader_of(&mut cluster).transaction_keys(), Ok(open.into()));
}

#[test]
fn a_snapshot_applies_a_flush_that_is_answered_but_not_committed() {
    let (mut cluster, [proposer, ..]) = crate::commits::start(Bug::None);
    let key = key::stored(Database::ZERO.within(Namespace::new(1, slot().number())), "x".into());
    for change in ["+1", "~flush"] {
        let (ticket, op) = (new_ticket(), Op::Rmw { change: change.into() });
        let request = Request { key: key.clone(), op, level: Level::MAJORITY, timeout_ms: 5_000 };
        cluster.pass_with_disks(100);
        cluster.with(proposer, |shard, now, store, out| {
            shard.on_request((ticket, Detail::Full), slot(), request, now, store, out)
        });
        while !cluster.replies.contains_key(&ticket) {
            assert!(!cluster.queue.is_empty(), "{change} is answered");
            cluster.deliver();
        }
    }
    cluster.stop(proposer);
    cluster.lost = Some(|_, body| matches!(body, Body::Batch { .. }));
    let (position, listed) =
        reader_of(&mut cluster).next_key().expect("a majority").expect("the key is stored");
    assert!(position.key() == key && listed.record.is_empty(), "{listed:?}");
}
