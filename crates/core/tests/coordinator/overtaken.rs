//! Plain writes at sloppy levels that meet other writes of their key. In most tests s1 and s2 hold "fast", which was written with a
//! clock that is ahead. So they decline the next offer of s3.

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

/// s1 and s2 hold "fast" for this key.
fn with_fast(key: &str) -> Cluster {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    cluster.servers[0].skew_ms = 400;
    cluster.cut = vec![(1, 3)];
    cluster.set(1, key, "fast", Basis::Plain, Level::SLOPPY);
    cluster.cut = vec![];
    cluster
}

/// How many offers of s3 all owners have declined.
fn declined(cluster: &Cluster) -> usize {
    cluster.events.iter().filter(|event| **event == (MemberNumber(3), Event::OfferDeclined)).count()
}

#[test]
fn a_set_does_not_come_back_after_the_delete_behind_it() {
    // A client sends SET and DEL through s3 in one pipeline.
    let mut cluster = with_fast("k");
    // At this level a delete needs no proposer.
    let local = Level { need: Need::LocalQuorum, strict: false };
    let set = cluster.begin(3, "k", plain("beaten"), local);
    let delete = cluster.begin(3, "k", Op::Delete { basis: Basis::Plain }, local);
    cluster.settle();
    assert_eq!(declined(&cluster), 1);
    assert_eq!(values(&cluster.get(2, "k", ALL).record), [""; 0]);
    for ticket in [set, delete] {
        assert!(matches!(cluster.replies[&ticket], Outcome::Written(_)), "{:?}", cluster.replies[&ticket]);
    }
}

#[test]
fn an_offer_is_not_read_before_an_owner_has_accepted_it() {
    let mut cluster = with_fast("k");
    let ticket = cluster.begin(3, "k", plain("beaten"), Level::SLOPPY);
    let read = cluster.begin(3, "k", Op::Get, level(1, false));
    assert!(matches!(&cluster.replies[&read], Outcome::Read(answer) if answer.record.is_empty()));
    cluster.settle();
    assert!(is_done(&cluster, ticket));
    assert_eq!(values(&cluster.get(2, "k", ALL).record), ["beaten"]);
}

#[test]
fn a_causal_write_waits_for_a_declined_write_and_becomes_its_sibling() {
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
    assert_eq!(values(&cluster.get(2, "k", ALL).record), ["beaten", "beside"]);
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
