//! Read-modify-writes, which the owners decide with Paxos.

use super::{
    cluster::{BLIND, Cluster, Sent, layout, level, plain},
    values,
};
use crate::cluster::kinds::{is_acceptance, is_prepare, is_proposal, is_vote, is_write};
use bytes::Bytes;
use clockwise_core::{
    bug::Bug,
    protocol::message::Body,
    protocol::request::{Basis, Level, Need, Op, Outcome, Ticket},
    records::{
        slot::Slot,
        version::{RetryToken, Token},
    },
    shard::LinkState,
};

/// A majority at which the proposal is a message of its own, also with three owners.
pub(super) const UNATTACHED: Level = Level { need: Need::EachQuorum, strict: true };

fn start(servers: u32, bug: Bug) -> Cluster {
    let mut cluster = Cluster::new(servers, 3, bug);
    cluster.pass(100);
    cluster
}

pub(super) fn change(text: &str) -> Op {
    Op::Rmw { change: Bytes::copy_from_slice(text.as_bytes()) }
}

pub(super) fn rmw_reply(cluster: &Cluster, ticket: Ticket) -> String {
    match cluster.replies.get(&ticket) {
        Some(Outcome::Changed(answer)) => String::from_utf8_lossy(&answer.reply).into_owned(),
        other => panic!("{other:?}"),
    }
}

/// Changes a key through a server, and returns the answer.
fn run(cluster: &mut Cluster, at: u32, key: &str, text: &str) -> String {
    let ticket = cluster.begin(at, key, change(text), level(2, false));
    cluster.settle();
    if !cluster.replies.contains_key(&ticket) {
        cluster.pass(100);
    }
    rmw_reply(cluster, ticket)
}

/// Delivers everything except messages of one kind, and returns those.
pub(super) fn settle_without(cluster: &mut Cluster, held: impl Fn(&Body) -> bool) -> Vec<Sent> {
    let mut all = Vec::new();
    while !cluster.queue.is_empty() {
        all.extend(cluster.hold(&held));
        cluster.deliver();
    }
    all
}

/// The owners of a key, the proposer first.
pub(super) fn owners(cluster: &Cluster, key: &str) -> Vec<u32> {
    let slot = Slot::of(key.as_bytes());
    cluster.servers[0].shard.layout().owners(slot).iter().map(|owner| owner.0).collect()
}

#[test]
fn a_counter_counts_through_every_server() {
    let mut cluster = start(5, Bug::None);
    for round in 0..4 {
        for at in 1..=5 {
            assert_eq!(run(&mut cluster, at, "k", "+1"), (round * 5 + at).to_string());
            assert_eq!(values(&cluster.get(at, "k", level(2, false)).record), [(round * 5 + at).to_string()]);
        }
    }
}

#[test]
fn of_many_who_want_a_lock_one_gets_it() {
    let mut cluster = start(3, Bug::None);
    let tickets: Vec<Ticket> =
        (1..=3).map(|at| cluster.begin(at, "k", change(&format!("?s{at}")), level(2, false))).collect();
    cluster.settle();
    let holders: Vec<String> = tickets.iter().map(|ticket| rmw_reply(&cluster, *ticket)).collect();
    assert!(holders.iter().all(|holder| *holder == holders[0]), "{holders:?}");
    assert_eq!(values(&cluster.get(2, "k", level(3, true)).record), [holders[0].clone()]);
}

#[test]
fn a_plain_write_between_two_changes_counts() {
    let mut cluster = start(3, Bug::None);
    assert_eq!(run(&mut cluster, 1, "k", "+1"), "1");
    for at in 1..=3 {
        cluster.set(at, "k", "40", Basis::Plain, level(2, false));
        assert_eq!(run(&mut cluster, 1, "k", "+2"), "42");
        cluster.set(at, "k", "50", Basis::Plain, level(2, true));
        assert_eq!(run(&mut cluster, at, "k", "+2"), "52");
    }
}

#[test]
fn a_plain_write_that_meets_a_proposal_is_not_lost() {
    let mut cluster = start(3, Bug::None);
    run(&mut cluster, 1, "k", "+1");
    let ticket = cluster.begin(1, "k", change("+1"), level(2, false));
    let held = settle_without(&mut cluster, is_proposal);
    assert!(!held.is_empty(), "it has promises");
    cluster.set(2, "k", "10", Basis::Plain, level(2, false));
    cluster.queue.extend(held);
    cluster.settle();
    cluster.pass(50);
    assert_eq!(rmw_reply(&cluster, ticket), "2", "it comes before the write");
    assert_eq!(values(&cluster.get(3, "k", level(3, true)).record), ["10"]);
}

#[test]
fn a_proposal_without_its_proposer_is_decided_by_another_server() {
    let mut cluster = start(3, Bug::None);
    run(&mut cluster, 1, "k", "+1");
    let owners = owners(&cluster, "k");
    let ticket = cluster.begin(owners[0], "k", change("+1"), level(2, false));
    let votes = settle_without(&mut cluster, is_acceptance);
    assert_eq!(votes.len(), 2, "both others have accepted");
    cluster.stop(owners[0]);
    assert_eq!(cluster.value(owners[1], "k", level(1, false)).as_deref(), Some("1"), "it is in no record");
    assert_eq!(run(&mut cluster, owners[1], "k", "+1"), "3", "it may have been answered");
    assert!(!cluster.replies.contains_key(&ticket));
}

/// Two servers propose at the same time, because the second takes the first for dead. Returns what each was told.
fn compete(bug: Bug) -> [Option<String>; 2] {
    // With five owners each proposal follows its promises. `attached` has the scenes for three.
    let mut cluster = Cluster::new(5, 5, bug);
    cluster.pass(100);
    let owners = owners(&cluster, "k");
    let first = cluster.begin(owners[0], "k", change("?first"), level(2, false));
    let firsts = settle_without(&mut cluster, is_proposal);
    cluster.link(owners[1], owners[0], LinkState::Down);
    cluster.pass(10);
    let second = cluster.begin(owners[1], "k", change("?second"), level(2, false));
    let seconds = settle_without(&mut cluster, is_proposal);
    assert!(!firsts.is_empty() && !seconds.is_empty());
    cluster.queue.extend(firsts);
    cluster.settle();
    cluster.queue.extend(seconds);
    cluster.settle();
    [first, second].map(|ticket| match cluster.replies.get(&ticket)? {
        Outcome::Changed(answer) => Some(String::from_utf8_lossy(&answer.reply).into_owned()),
        _ => None,
    })
}

#[test]
fn two_proposers_do_not_both_get_the_lock() {
    assert_eq!(compete(Bug::None), [None, Some("second".into())], "nobody can tell the first one for sure");
    assert_eq!(compete(Bug::PromiseNotKept), [Some("first".into()), Some("second".into())], "the bug shows");
}

#[test]
fn one_vote_decides_nothing_at_any_level() {
    let mut cluster = start(3, Bug::None);
    let owner = owners(&cluster, "k")[0];
    let ticket = cluster.begin(owner, "k", change("?lock"), level(1, false));
    let votes = settle_without(&mut cluster, is_vote);
    assert!(!votes.is_empty() && !cluster.replies.contains_key(&ticket));
    cluster.queue.extend(votes);
    cluster.settle();
    assert_eq!(rmw_reply(&cluster, ticket), "lock");
}

#[test]
fn changes_that_wait_for_each_other_go_on_under_a_new_layout() {
    let mut cluster = start(3, Bug::None);
    let owner = owners(&cluster, "k")[0];
    let tickets = [(); 2].map(|()| cluster.begin(owner, "k", change("+1"), level(2, false)));
    assert!(!settle_without(&mut cluster, is_prepare).is_empty());
    let after = layout(2, &[1, 2, 3], 3);
    (1..=3).for_each(|number| cluster.install_with_copies(number, after.clone()));
    cluster.settle();
    cluster.pass(200);
    assert_eq!(tickets.map(|ticket| rmw_reply(&cluster, ticket)), ["1", "2"]);
}

#[test]
fn a_slow_disk_between_decision_and_record_holds_up_no_later_change() {
    let mut cluster = start(3, Bug::None);
    let owner = owners(&cluster, "k")[0];
    run(&mut cluster, owner, "k", "+1");
    let ticket = cluster.begin(owner, "k", change("+1"), UNATTACHED);
    let votes = settle_without(&mut cluster, is_acceptance);
    cluster.servers[owner as usize - 1].store.flush();
    cluster.queue.extend(votes);
    cluster.pass(6_000);
    assert_eq!(rmw_reply(&cluster, ticket), "2");
    let next = cluster.begin(owner, "k", change("+1"), level(2, false));
    cluster.pass_with_disks(100);
    assert_eq!(rmw_reply(&cluster, next), "3");
}

/// A write that takes effect only if the token covers all that is there. Returns the new token, or else what is there.
fn checked(cluster: &mut Cluster, at: u32, token: &Token, value: &str) -> Result<Token, Vec<String>> {
    let (basis, value) = (Basis::Checked(token.clone()), Bytes::copy_from_slice(value.as_bytes()));
    match cluster.run(at, "k", Op::Set { basis, value, expires_ms: None }, level(2, false)) {
        Outcome::Written(answer) => Ok(answer.reply.token()),
        Outcome::Read(answer) => Err(values(&answer.record)),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_checked_write_takes_effect_only_if_its_token_covers_all() {
    let mut cluster = start(5, Bug::None);
    let first = checked(&mut cluster, 1, &Token::EMPTY, "1").expect("nothing was there");
    assert_eq!(checked(&mut cluster, 2, &Token::EMPTY, "x"), Err(vec!["1".into()]));
    let second = checked(&mut cluster, 3, &first, "2").expect("it has seen the first");
    assert_eq!(checked(&mut cluster, 4, &first, "x"), Err(vec!["2".into()]));
    cluster.set(5, "k", "beside", BLIND, level(3, false));
    assert_eq!(checked(&mut cluster, 1, &second, "x"), Err(vec!["2".into(), "beside".into()]));
    let all = cluster.get(1, "k", level(2, true)).record.token();
    assert!(checked(&mut cluster, 2, &all, "3").is_ok());
    assert_eq!(values(&cluster.get(3, "k", level(3, true)).record), ["3"]);
    let old = Op::Delete { basis: Basis::Checked(all) };
    assert!(matches!(cluster.run(1, "k", old, level(2, false)), Outcome::Read(_)));
    let now = cluster.get(1, "k", level(2, true)).record.token();
    let delete = Op::Delete { basis: Basis::Checked(now) };
    assert!(matches!(cluster.run(1, "k", delete, level(2, false)), Outcome::Written(_)));
    assert!(checked(&mut cluster, 1, &Token::EMPTY, "4").is_ok(), "nothing is there any more");
}

#[test]
fn of_checked_writes_that_wait_for_each_other_one_takes_effect() {
    let mut cluster = start(3, Bug::None);
    let token = checked(&mut cluster, 1, &Token::EMPTY, "1").expect("nothing was there");
    let owner = owners(&cluster, "k")[0];
    let write = |value: &'static str| {
        let basis = Basis::Checked(token.clone());
        Op::Set { basis, value: value.into(), expires_ms: None }
    };
    let ops = [change("+1"), write("10"), write("20"), change("+1")];
    let tickets = ops.map(|op| cluster.begin(owner, "k", op, level(2, false)));
    cluster.settle();
    assert_eq!((rmw_reply(&cluster, tickets[0]), rmw_reply(&cluster, tickets[3])), ("2".into(), "3".into()));
    assert!(matches!(&cluster.replies[&tickets[1]], Outcome::Read(it) if values(&it.record) == ["2"]));
    assert!(matches!(&cluster.replies[&tickets[2]], Outcome::Read(_)));
}

/// The values that are left after a change that changes nothing, while the owners do not all have them.
fn left_by_a_look(bug: Bug) -> Vec<String> {
    let mut cluster = start(3, bug);
    let owners = owners(&cluster, "k");
    cluster.set(owners[0], "k", "a", BLIND, level(3, false));
    cluster.cut = vec![(owners[0], owners[1]), (owners[0], owners[2])];
    cluster.set(owners[0], "k", "b", BLIND, level(1, false));
    cluster.cut.clear();
    // The retry token must be stored, so the value is decided again.
    let token = RetryToken { name: 1_000_000 << 80 | 1, number: 0 };
    cluster.run(owners[0], "k", Op::Once { token, change: "=".into() }, level(2, false));
    values(&cluster.get(owners[1], "k", level(3, true)).record)
}

#[test]
fn a_change_that_changes_nothing_keeps_concurrent_values() {
    assert_eq!(left_by_a_look(Bug::None), ["a", "b"]);
    assert_eq!(left_by_a_look(Bug::SiblingsDecidedAway), ["b"], "the bug shows");
}

#[test]
fn a_proposer_that_has_lost_its_promises_asks_again() {
    let mut cluster = start(3, Bug::None);
    let owners = owners(&cluster, "k");
    assert_eq!(run(&mut cluster, owners[0], "k", "+1"), "1");
    // The second owner takes the first one for dead and does not reach it.
    cluster.link(owners[1], owners[0], LinkState::Down);
    cluster.cut = vec![(owners[1], owners[0]), (owners[2], owners[0])];
    assert_eq!(run(&mut cluster, owners[1], "k", "+1"), "2");
    cluster.cut.clear();
    let late = cluster.begin(owners[0], "k", change("+1"), level(2, false));
    cluster.settle();
    cluster.pass(100);
    assert_eq!(
        rmw_reply(&cluster, late),
        "3",
        "it has withdrawn its proposal, and has asked for new promises"
    );
    assert_eq!(run(&mut cluster, owners[0], "k", "+1"), "4");
}

#[test]
fn a_plain_write_counts_while_an_owner_is_down() {
    let mut cluster = start(3, Bug::None);
    let owners = owners(&cluster, "k");
    assert_eq!(run(&mut cluster, owners[0], "k", "+1"), "1");
    cluster.stop(owners[2]);
    cluster.cut = vec![(owners[1], owners[0])];
    cluster.set(owners[1], "k", "10", Basis::Plain, level(1, false));
    cluster.cut.clear();
    assert_eq!(run(&mut cluster, owners[0], "k", "+1"), "11", "it is computed again");
}

/// Changes a key once more, while the decided write reaches nobody. Returns the owners, the proposer first.
fn change_without_its_write(cluster: &mut Cluster, text: &str, answer: &str) -> Vec<u32> {
    let owners = owners(cluster, "k");
    let ticket = cluster.begin(owners[0], "k", change(text), level(2, false));
    let writes = settle_without(cluster, is_write);
    assert!(!writes.is_empty(), "it is decided");
    assert_eq!(rmw_reply(cluster, ticket), answer, "the client need not wait for the write");
    owners
}

/// What the other owners read after a change was answered, when its proposer is gone.
fn read_without_the_proposer(bug: Bug) -> Option<String> {
    let mut cluster = start(3, bug);
    let first = owners(&cluster, "k")[0];
    assert_eq!(run(&mut cluster, first, "k", "+1"), "1");
    let owners = change_without_its_write(&mut cluster, "+1", "2");
    cluster.stop(owners[0]);
    cluster.value(owners[1], "k", level(2, false))
}

#[test]
fn a_read_waits_for_a_change_that_was_answered() {
    assert_eq!(read_without_the_proposer(Bug::None).as_deref(), Some("2"));
    assert_eq!(read_without_the_proposer(Bug::DecisionsNotAwaited).as_deref(), Some("1"), "the bug shows");
}

#[test]
fn a_read_waits_for_an_answered_change_also_after_a_restart() {
    let mut cluster = start(3, Bug::None);
    let first = owners(&cluster, "k")[0];
    assert_eq!(run(&mut cluster, first, "k", "+1"), "1");
    let owners = change_without_its_write(&mut cluster, "+1", "2");
    cluster.stop(owners[0]);
    for at in &owners[1..] {
        cluster.restart(*at);
    }
    let ticket = cluster.begin(owners[1], "k", Op::Get, level(2, true));
    for _ in 0..400 {
        cluster.settle_with_disk(owners[1]);
        cluster.settle_with_disk(owners[2]);
        cluster.pass(10);
    }
    let Some(Outcome::Read(answer)) = cluster.replies.get(&ticket) else { panic!("no answer") };
    assert_eq!(values(&answer.record), ["2"]);
}

#[test]
fn a_plain_write_after_an_answered_change_wins_whatever_the_clocks_say() {
    let mut cluster = start(3, Bug::None);
    let [first, second, third] = owners(&cluster, "k")[..] else { panic!("three owners") };
    assert_eq!(run(&mut cluster, first, "k", "+1"), "1");
    // Only the proposer has the write from which the change is computed, and that write is from a clock that is ahead.
    cluster.cut = vec![(first, third), (third, first)];
    cluster.servers[first as usize - 1].skew_ms = 400;
    let ticket = cluster.begin(first, "k", plain("40"), level(1, false));
    settle_without(&mut cluster, is_write);
    assert!(matches!(cluster.replies[&ticket], Outcome::Written(_)));
    change_without_its_write(&mut cluster, "+2", "42");
    cluster.link(third, first, LinkState::Down);
    cluster.set(third, "k", "50", Basis::Plain, level(2, false));
    cluster.link(third, first, LinkState::Up);
    cluster.cut.clear();
    cluster.pass(3_000);
    for at in [first, second, third] {
        assert_eq!(cluster.value(at, "k", level(3, true)).as_deref(), Some("50"), "at s{at}");
    }
}

#[test]
fn a_change_that_cannot_reach_its_level_is_rejected_and_leaves_nothing() {
    let mut cluster = start(3, Bug::None);
    let owners = owners(&cluster, "k");
    assert_eq!(run(&mut cluster, owners[0], "k", "+1"), "1");
    let first = cluster.begin(owners[0], "k", change("+1"), level(2, false));
    let votes = settle_without(&mut cluster, is_vote);
    // The next change waits, and an owner is lost meanwhile.
    let second = cluster.begin(owners[0], "k", change("+10"), level(3, true));
    cluster.stop(owners[2]);
    cluster.queue.extend(votes);
    cluster.settle();
    cluster.pass(20_000);
    assert_eq!(rmw_reply(&cluster, first), "2");
    let outcome = &cluster.replies[&second];
    assert!(matches!(outcome, Outcome::Rejected(_)), "{outcome:?}");
    assert_eq!(run(&mut cluster, owners[0], "k", "+1"), "3", "it counts for nothing later");
}
