//! Plain writes at sloppy levels that were beaten, and then replaced before their second round. In most tests s1 and s2
//! hold "fast", which was written with a clock that is ahead. So it beats every first round through s3.

use super::{
    cluster::{BLIND, Cluster, level, plain},
    values,
};
use clockwise_core::{
    base::ids::MemberNumber,
    bug::Bug,
    limits::HEDGE_MS,
    protocol::outbox::Event,
    protocol::request::{Basis, Detail, Level, Need, Op, Outcome, Ticket},
};

const ALL: Level = Level { need: Need::All, strict: true };

/// s1 and s2 hold "fast" for this key, and s3 has written `other` once.
fn with_fast(key: &str) -> Cluster {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    cluster.set(3, "other", "first", Basis::Plain, Level::SLOPPY);
    // The clock is set only here. Otherwise the acknowledgement of s1 would have set the clock of s3 ahead too.
    cluster.servers[0].skew_ms = 400;
    cluster.cut = vec![(1, 3)];
    cluster.set(1, key, "fast", Basis::Plain, Level::SLOPPY);
    cluster.cut = vec![];
    cluster
}

/// How many writes through s3 needed a second round.
fn second_rounds(cluster: &Cluster) -> usize {
    cluster.events.iter().filter(|event| **event == (MemberNumber(3), Event::SecondRound)).count()
}

#[test]
fn a_beaten_write_that_another_server_overwrote_meanwhile_is_done() {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    cluster.servers[1].skew_ms = 400;
    // Only s2 knows this write, which has a fast clock.
    cluster.cut = vec![(2, 1), (2, 3)];
    cluster.set(2, "k", "fast", Basis::Plain, level(1, false));
    // s3 reaches only s2. Its own disk is slow, so its own copy is acknowledged last.
    cluster.cut = vec![(3, 1)];
    cluster.servers[2].store.instant = false;
    let ticket = cluster.begin(3, "k", plain("beaten"), Level::SLOPPY);
    cluster.settle();
    cluster.set(2, "k", "over both", Basis::Plain, Level::SLOPPY);
    assert!(!cluster.replies.contains_key(&ticket));
    let store = &mut cluster.servers[2].store;
    (store.instant, store.durable) = (true, store.last);
    cluster.with(3, |shard, now, store, out| shard.on_durable(now, store, out));
    cluster.cut = vec![];
    cluster.pass(50);
    assert_eq!(second_rounds(&cluster), 1);
    assert!(matches!(cluster.replies[&ticket], Outcome::Written(_)), "{:?}", cluster.replies[&ticket]);
    assert_eq!(cluster.value(1, "k", ALL).as_deref(), Some("over both"));
}

#[test]
fn a_set_does_not_come_back_after_the_delete_behind_it() {
    // A client sends SET and DEL through s3 in one pipeline. The plain delete is created before the second round of the SET.
    let mut cluster = with_fast("k");
    // At this level a delete needs no proposer.
    let local = Level { need: Need::LocalQuorum, strict: false };
    let set = cluster.begin(3, "k", plain("beaten"), local);
    let delete = cluster.begin(3, "k", Op::Delete { basis: Basis::Plain }, local);
    cluster.settle();
    assert_eq!(second_rounds(&cluster), 2, "both were beaten");
    assert_eq!(values(&cluster.get(2, "k", ALL).record), [""; 0]);
    for ticket in [set, delete] {
        assert!(matches!(cluster.replies[&ticket], Outcome::Written(_)), "{:?}", cluster.replies[&ticket]);
    }
}

#[test]
fn a_write_does_not_come_back_after_what_replaced_it_was_deleted() {
    let mut cluster = with_fast("k");
    let beaten = cluster.begin(3, "k", plain("beaten"), Level::SLOPPY);
    // A client reads the value at s3, replaces it and deletes that, all before the first acknowledgement arrives. These
    // are causal writes, so the mark stays that of the plain write.
    let one = level(1, false);
    let read = cluster.begin(3, "k", Op::Get, one);
    let Outcome::Read(answer) = &cluster.replies[&read] else { panic!("{:?}", cluster.replies[&read]) };
    assert_eq!(values(&answer.record), ["beaten"]);
    let basis = Basis::Causal(answer.record.token());
    let replaced = cluster.begin(3, "k", Op::Set { basis, value: "instead".into(), expires_ms: None }, one);
    let Outcome::Written(answer) = &cluster.replies[&replaced] else {
        panic!("{:?}", cluster.replies[&replaced])
    };
    let basis = Basis::Causal(answer.reply.token());
    let deleted = cluster.begin(3, "k", Op::Delete { basis }, one);
    assert!(matches!(cluster.replies[&deleted], Outcome::Written(_)));
    cluster.settle();
    assert_eq!(second_rounds(&cluster), 1);
    // The client has deleted what it had read, but not "fast", which it has never seen.
    assert_eq!(values(&cluster.get(2, "k", ALL).record), ["fast"]);
    // "fast" beats the first round for good. So the write must not be reported as done.
    assert_eq!(cluster.replies[&beaten], Outcome::Unknown { required: 2, acked: 0 });
}

#[test]
fn a_sibling_from_the_same_server_does_not_rule_out_a_second_round() {
    let mut cluster = with_fast("k");
    let beaten = cluster.begin(3, "k", plain("beaten"), Level::SLOPPY);
    let sibling = cluster.begin(
        3,
        "k",
        Op::Set { basis: BLIND, value: "beside".into(), expires_ms: None },
        Level::SLOPPY,
    );
    cluster.settle();
    assert!(is_done(&cluster, beaten) && is_done(&cluster, sibling), "{:?}", cluster.replies[&beaten]);
    assert_eq!(values(&cluster.get(2, "k", ALL).record), ["beaten"]);
}

#[test]
fn a_write_that_replaced_another_is_not_looked_for_among_other_keys() {
    let mut cluster = with_fast("k");
    let beaten = cluster.begin(3, "k", plain("beaten"), Level::SLOPPY);
    // A later write replaces the beaten one and completes at once. A write of another key, which needs a majority, has
    // the same dot: the second one of s3.
    let heir = cluster.begin(3, "k", plain("heir"), level(1, false));
    let other = cluster.begin(3, "other", plain("second"), Level::SLOPPY);
    let Outcome::Written(answer) = &cluster.replies[&heir] else { panic!("{:?}", cluster.replies[&heir]) };
    let heir = answer.reply.token();
    assert!(!cluster.replies.contains_key(&other), "it is under way");
    cluster.settle();
    assert_eq!(second_rounds(&cluster), 1);
    let Outcome::Written(answer) = &cluster.replies[&other] else { panic!("{:?}", cluster.replies[&other]) };
    assert_eq!(answer.reply.token().seen, heir.seen, "the test is about equal dots");
    // The later write was made with one copy only and lost to "fast". So nothing is known about the beaten write.
    assert_eq!(values(&cluster.get(2, "k", ALL).record), ["fast"]);
    assert_eq!(cluster.replies[&beaten], Outcome::Unknown { required: 2, acked: 0 });
}

/// Requests on one key through all servers at once, over links of very different speeds. Nothing fails. Returns their tickets, and the
/// numbers of the requests that were done before the last one began. All servers stall for `stall_ms` after every twelfth request.
fn race(
    cluster: &mut Cluster,
    (seed, stall_ms): (u64, u64),
    request: impl Fn(usize, u8) -> Op,
) -> (Vec<Ticket>, Vec<usize>) {
    const REQUESTS: usize = 40;
    let (mut rng, servers) = (fastrand::Rng::with_seed(seed), cluster.servers.len() as u32);
    let detail = if seed.is_multiple_of(2) { Detail::ValueOnly } else { Detail::Full };
    let speeds: [[u8; 6]; 6] = [(); 6].map(|()| [(); 6].map(|()| rng.u8(1..=8)));
    let (mut tickets, mut done_before_last) = (Vec::new(), Vec::new());
    while tickets.len() < REQUESTS || !cluster.queue.is_empty() {
        let (from, to) = (rng.u32(1..=servers), rng.u32(1..=servers));
        if from == to && tickets.len() < REQUESTS && rng.u8(..3) == 0 {
            done_before_last = (0..tickets.len()).filter(|at| is_done(cluster, tickets[*at])).collect();
            cluster.mono_ms += rng.u64(..3);
            let op = request(tickets.len(), rng.u8(..));
            tickets.push(cluster.begin_for(detail, from, "k", op, Level::SLOPPY));
            if stall_ms > 0 && tickets.len() % 12 == 0 {
                cluster.mono_ms += stall_ms;
                cluster.tick();
            }
        } else if from == to && rng.u8(..8) == 0 {
            cluster.with(from, |shard, now, store, out| shard.on_tick(now, store, out));
        } else if rng.u8(..8) < speeds[from as usize][to as usize]
            && let Some(at) = cluster.queue.iter().position(|sent| (sent.0.0, sent.1.0) == (from, to))
        {
            cluster.queue.make_contiguous()[..=at].rotate_right(1);
            cluster.deliver();
        }
    }
    cluster.pass(300);
    (tickets, done_before_last)
}

fn is_done(cluster: &Cluster, ticket: Ticket) -> bool {
    cluster.fast_replies.contains_key(&ticket)
        || matches!(cluster.replies.get(&ticket), Some(Outcome::Written(_) | Outcome::Changed(_)))
}

fn set_to(number: usize) -> Op {
    Op::Set { basis: Basis::Plain, value: number.to_string().into(), expires_ms: None }
}

#[test]
fn sets_of_a_hot_key_through_all_servers_are_all_done() {
    for seed in 0..100 {
        let mut cluster = Cluster::new(if seed < 80 { 3 } else { 5 }, 3, Bug::None);
        let (tickets, done_before_last) = race(&mut cluster, (seed, 0), |number, _| set_to(number));
        for ticket in &tickets {
            assert!(is_done(&cluster, *ticket), "seed {seed}: {:?}", cluster.replies.get(ticket));
        }
        let last: usize = cluster.value(1, "k", ALL).and_then(|value| value.parse().ok()).expect("a value");
        assert!(!done_before_last.contains(&last), "seed {seed}: write {last} is back");
    }
}

#[test]
fn sets_of_a_hot_key_that_turn_to_stand_ins_are_all_done() {
    for seed in 0..220 {
        let mut cluster = Cluster::new(4 + seed as u32 / 2 % 2, 3, Bug::None);
        let (tickets, _) = race(&mut cluster, (seed, HEDGE_MS), |number, _| set_to(number));
        for ticket in &tickets {
            assert!(is_done(&cluster, *ticket), "seed {seed}: {:?}", cluster.replies.get(ticket));
        }
    }
}

#[test]
fn sets_changes_and_deletes_of_a_hot_key_are_all_done() {
    for seed in 0..40 {
        let mut cluster = Cluster::new(3, 3, Bug::None);
        let (tickets, _) = race(&mut cluster, (seed, 0), |number, kind| match kind {
            0..60 => Op::Rmw { change: "+1".into() },
            60..120 => Op::Delete { basis: Basis::Plain },
            _ => set_to(number),
        });
        for ticket in &tickets {
            assert!(is_done(&cluster, *ticket), "seed {seed}: {:?}", cluster.replies.get(ticket));
        }
    }
}
