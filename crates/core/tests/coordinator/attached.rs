//! Batches of one key that travel with their prepare (rules R57 and R122). Each of their injected bugs has a scene here that ends differently with it.

use super::{
    cluster::{Cluster, Sent, level},
    paxos::{UNATTACHED, change, owners, rmw_reply, settle_without},
};
use crate::cluster::kinds::{is_acceptance, is_attached, is_commit, is_fetch, is_proposal, is_vote, name};
use clockwise_core::{
    base::ids::MemberNumber,
    bug::Bug,
    placement::layout::{MapRow, RoutingMap},
    protocol::request::{Basis, Level, Op, Outcome, Ticket},
    records::slot::Slot,
    records::storage::Refusal,
    shard::LinkState,
};
use std::sync::Arc;

/// Owners of the key `k` in the order in which they propose, and two servers that own no replica.
struct Scene {
    cluster: Cluster,
    owners: Vec<u32>,
    others: Vec<u32>,
    bug: Bug,
}

impl Scene {
    fn new(replicas: u8, bug: Bug) -> Scene {
        let servers = u32::from(replicas) + 2;
        let cluster = Cluster::attaching(servers, replicas, bug);
        let owners = owners(&cluster, "k");
        let others = (1..=servers).filter(|server| !owners.contains(server)).collect();
        let mut scene = Scene { cluster, owners, others, bug };
        scene.cluster.pass(5_000);
        scene
    }

    fn three(bug: Bug) -> (Scene, [u32; 3]) {
        let scene = Scene::new(3, bug);
        let owners = scene.owners.clone().try_into().expect("three owners");
        (scene, owners)
    }

    /// The owners have just served a client, so their ticks are frequent.
    fn warm_up(&mut self) {
        self.owners.iter().for_each(|at| _ = self.cluster.get(*at, "k", level(1, false)));
        self.cluster.pass(10);
    }

    /// Begins a change at the first owner.
    fn first(&mut self, text: &str) -> Ticket {
        self.cluster.begin(self.owners[0], "k", change(text), Level::SLOPPY)
    }

    /// Has the second owner begin a change, through a server that takes the first owner for dead.
    fn second(&mut self, text: &str) -> Ticket {
        let under_way = std::mem::take(&mut self.cluster.queue);
        self.cluster.link(self.others[0], self.owners[0], LinkState::Down);
        let last = Slot::all().last().expect("a slot");
        let rows = vec![MapRow { first: Slot::FIRST, last, master: MemberNumber(self.owners[1]) }];
        let map = Arc::new(RoutingMap { rows, owned_slots: 0 });
        self.cluster.servers[self.owners[1] as usize - 1].shard.set_routing_map(Some(map));
        let ticket = self.cluster.begin(self.others[0], "k", change(text), Level::SLOPPY);
        self.cluster.deliver();
        self.cluster.queue.extend(under_way);
        ticket
    }

    fn reply(&mut self, ticket: Ticket) -> String {
        self.cluster.settle();
        while !self.cluster.replies.contains_key(&ticket) {
            self.cluster.pass(10);
        }
        rmw_reply(&self.cluster, ticket)
    }

    /// The first owner adds 1, and the second owner learns nothing of it.
    fn count_without_second(&mut self) {
        self.cluster.cut = vec![(self.owners[0], self.owners[1])];
        let ticket = self.first("+1");
        assert_eq!(self.reply(ticket), "1");
        self.cluster.cut.clear();
        self.cluster.mono_ms += 1;
    }

    fn start_again(&mut self, server: u32) {
        self.cluster.start_again(server, self.bug);
    }

    /// Delivers everything, and returns the kinds of the messages in order.
    fn messages(&mut self) -> Vec<String> {
        let mut kinds = Vec::new();
        while let Some((.., message)) = self.cluster.queue.front() {
            kinds.push(name(&message.body));
            self.cluster.deliver();
        }
        kinds
    }

    /// Delivers one of these messages, and whatever follows from it.
    fn deliver_to(&mut self, server: u32, sent: &[Sent]) {
        self.cluster.queue.extend(sent.iter().filter(|(_, to, _)| to.0 == server).cloned());
        self.cluster.settle();
    }

    fn log_entries(&self, server: u32) -> u64 {
        self.cluster.servers[server as usize - 1].store.last
    }

    fn proposals(&self, server: u32) -> usize {
        self.cluster.servers[server as usize - 1].shard.stats().proposals
    }
}

const ONE_ROUND_TRIP: [&str; 6] = ["Attached", "Attached", "Stored", "Stored", "Decided", "Decided"];

#[test]
fn a_lock_is_taken_changed_and_deleted_in_one_round_trip_each() {
    let (mut scene, [a, b, _]) = Scene::three(Bug::None);
    scene.warm_up();
    for op in [change("?1"), change("+1"), Op::Delete { basis: Basis::Plain }, change("?7")] {
        let logged = scene.log_entries(a);
        let ticket = scene.cluster.begin(a, "k", op, Level::SLOPPY);
        let votes = settle_without(&mut scene.cluster, |body| !is_attached(body));
        assert!(!scene.cluster.replies.contains_key(&ticket));
        scene.cluster.queue.extend(votes);
        (0..2).for_each(|_| scene.cluster.deliver());
        assert!(matches!(scene.cluster.replies[&ticket], Outcome::Changed(_) | Outcome::Written(_)));
        assert_eq!(scene.messages(), ONE_ROUND_TRIP[4..]);
        assert_eq!(scene.log_entries(a), logged + 1, "the proposer stores only the record");
    }
    assert_eq!(scene.cluster.value(b, "k", level(1, false)).as_deref(), Some("7"));
    let attached = scene.cluster.servers[a as usize - 1].shard.stats().attached;
    assert_eq!((attached.sent, attached.declined), (4, 0));
}

#[test]
fn nothing_is_attached_at_level_all_by_data_centre_or_without_a_write() {
    let (mut scene, [a, ..]) = Scene::three(Bug::None);
    scene.warm_up();
    scene.first("?1");
    assert_eq!(scene.messages(), ONE_ROUND_TRIP);
    scene.first("?2");
    assert_eq!(scene.messages(), ["Ask", "Ask", "Report", "Report"]);
    scene.cluster.begin(a, "k", change("+1"), level(3, false));
    assert_eq!(scene.messages()[0], "Ask");
    scene.cluster.pass(1_100);
    let ticket = scene.cluster.begin(a, "k", change("+1"), UNATTACHED);
    assert_eq!((&scene.messages()[0][..], &scene.reply(ticket)[..]), ("Ask", "3"));
}

#[test]
fn records_on_the_disk_are_read_first() {
    let (mut scene, owners) = Scene::three(Bug::None);
    scene.cluster.set(owners[0], "k", "5", Basis::Plain, level(3, false));
    scene.cluster.servers.iter_mut().for_each(|server| server.store.flush());
    let ticket = scene.first("+1");
    assert!(scene.cluster.queue.is_empty());
    scene.cluster.pass_with_disks(20);
    assert_eq!(rmw_reply(&scene.cluster, ticket), "6");
    let attached = scene.cluster.servers[owners[0] as usize - 1].shard.stats().attached;
    assert_eq!((attached.sent, attached.declined), (1, 0));
}

#[test]
fn the_proposer_waits_for_a_silent_owner_only_once() {
    let (mut scene, [a, b, _]) = Scene::three(Bug::None);
    scene.warm_up();
    scene.cluster.cut = vec![(b, a)];
    let ticket = scene.first("+1");
    scene.cluster.settle();
    assert_eq!((scene.cluster.replies.contains_key(&ticket), scene.proposals(a)), (false, 0));
    scene.cluster.pass(10);
    assert_eq!(rmw_reply(&scene.cluster, ticket), "1");
    let ticket = scene.cluster.begin(a, "{k}2", change("+1"), Level::SLOPPY);
    assert!(scene.messages().contains(&"Attached".to_owned()));
    assert_eq!(rmw_reply(&scene.cluster, ticket), "1");
}

#[test]
fn a_plain_write_that_reaches_the_proposer_before_the_votes_wins() {
    let (mut scene, [a, b, _]) = Scene::three(Bug::None);
    scene.warm_up();
    let ticket = scene.first("+1");
    let votes = settle_without(&mut scene.cluster, |body| !is_attached(body));
    scene.cluster.set(b, "k", "10", Basis::Plain, level(3, false));
    scene.cluster.queue.extend(votes);
    assert_eq!(scene.reply(ticket), "1");
    assert_eq!(scene.cluster.value(a, "k", level(1, false)).as_deref(), Some("10"));
}

#[test]
fn a_plain_write_that_overtakes_the_proposal_is_counted_on() {
    let (mut scene, [_, b, _]) = Scene::three(Bug::None);
    scene.warm_up();
    let ticket = scene.first("+1");
    let attached = scene.cluster.hold(is_attached);
    scene.cluster.set(b, "k", "10", Basis::Plain, level(3, false));
    scene.cluster.queue.extend(attached);
    assert_eq!(scene.reply(ticket), "11");
}

#[test]
fn changes_that_arrive_together_share_a_proposal() {
    let (mut scene, _) = Scene::three(Bug::None);
    scene.warm_up();
    let tickets = [0; 4].map(|_| scene.first("+1"));
    let mut requests = scene.messages();
    requests.retain(|kind| ["Attached", "Ask", "Accept"].contains(&&kind[..]));
    assert_eq!(requests, ["Attached"; 4]);
    assert_eq!(tickets.map(|ticket| scene.reply(ticket)), ["1", "2", "3", "4"]);
}

#[test]
fn an_owner_that_stops_waits_until_it_has_answered() {
    let (mut scene, [_, b, _]) = Scene::three(Bug::None);
    scene.warm_up();
    let ticket = scene.first("+1");
    let attached = scene.cluster.hold(is_attached);
    scene.cluster.with(b, |shard, now, store, out| shard.begin_stop(now, store, out));
    let is_drained = |scene: &mut Scene| {
        scene.cluster.pass(30);
        scene.cluster.servers[b as usize - 1].shard.is_drained()
    };
    assert!(!is_drained(&mut scene));
    scene.cluster.queue.extend(attached);
    assert_eq!(scene.reply(ticket), "1");
    assert!(is_drained(&mut scene));
}

#[test]
fn an_owner_that_stops_gets_no_new_proposal() {
    let (mut scene, [_, b, _]) = Scene::three(Bug::None);
    scene.cluster.with(b, |shard, now, store, out| shard.begin_stop(now, store, out));
    scene.cluster.settle();
    let ticket = scene.first("+1");
    let messages = scene.messages();
    let count = |kind: &str| messages.iter().filter(|it| *it == kind).count();
    assert_eq!([count("Attached"), count("Ask"), count("Accept")], [1, 0, 0]);
    assert_eq!(scene.reply(ticket), "1");
}

/// The first owner stops while it does not know what became of its batch. The other owners decide that batch, and later ones.
#[test]
fn an_owner_that_stops_learns_the_outcome_of_its_batch() {
    let (mut scene, [a, b, c]) = Scene::three(Bug::None);
    let in_doubt = scene.first("+1");
    let attached = scene.cluster.hold(is_attached);
    scene.cluster.lost = Some(|_, body| is_vote(body));
    scene.deliver_to(b, &attached);
    scene.cluster.lost = None;
    scene.cluster.with(a, |shard, now, store, out| shard.begin_stop(now, store, out));
    scene.cluster.settle();
    let ticket = scene.second("+10");
    assert_eq!(scene.reply(ticket), "11");
    scene.deliver_to(c, &attached);
    assert_eq!(scene.reply(in_doubt), "1");
}

/// The second owner has missed a change, and computes the next one from nothing.
fn count_from_an_old_record(bug: Bug) -> (String, Vec<String>) {
    let (mut scene, _) = Scene::three(bug);
    scene.count_without_second();
    scene.warm_up();
    let ticket = scene.second("+1");
    let messages = scene.messages();
    (scene.reply(ticket), messages)
}

#[test]
fn an_owner_with_another_record_declines() {
    let (reply, messages) = count_from_an_old_record(Bug::None);
    assert_eq!(reply, "2");
    assert_eq!(messages[..4], ["Attached", "Attached", "Report", "Report"]);
    assert_eq!(count_from_an_old_record(Bug::AttachedDigestIgnored).0, "1");
}

/// A change is answered, but only the third owner is left with it, as a proposal.
fn count_over_a_proposal(bug: Bug) -> String {
    let (mut scene, [a, ..]) = Scene::three(bug);
    scene.cluster.lost = Some(|_, body| is_commit(body));
    scene.count_without_second();
    scene.cluster.lost = None;
    scene.cluster.stop(a);
    let ticket = scene.second("+1");
    scene.reply(ticket)
}

#[test]
fn an_owner_that_holds_a_proposal_declines() {
    assert_eq!([Bug::None, Bug::OpenProposalIgnored].map(count_over_a_proposal), ["2", "1"]);
}

/// The second owner attaches what it has computed from an old record, and restarts before anybody has checked that.
fn value_after_an_unchecked_proposal(bug: Bug) -> String {
    let (mut scene, [_, b, c]) = Scene::three(bug);
    scene.count_without_second();
    scene.second("+10");
    assert_eq!(scene.cluster.hold(is_attached).len(), 2);
    scene.cluster.stop(b);
    scene.start_again(b);
    scene.cluster.pass_with_disks(500);
    scene.cluster.stop(c);
    let ticket = scene.first("=");
    scene.reply(ticket)
}

#[test]
fn the_proposer_votes_last() {
    assert_eq!(value_after_an_unchecked_proposal(Bug::None), "1");
}

/// Two owners attach. The first one's proposal reaches the second, and then the second one's reaches the third.
fn compete(bug: Bug, apart_ms: u64) -> [String; 2] {
    let (mut scene, [a, b, c]) = Scene::three(bug);
    scene.warm_up();
    let first = scene.first("+1");
    let of_first = scene.cluster.hold(is_attached);
    scene.cluster.mono_ms += apart_ms;
    let second = scene.second("+1");
    let of_second = scene.cluster.hold(is_attached);
    scene.cluster.cut = vec![(a, c)];
    scene.deliver_to(b, &of_first);
    scene.cluster.tick_alone(a);
    scene.cluster.settle();
    scene.deliver_to(c, &of_second);
    scene.cluster.cut.clear();
    scene.deliver_to(a, &of_second);
    scene.deliver_to(c, &of_first);
    let mut replies = [first, second].map(|ticket| scene.reply(ticket));
    replies.sort();
    replies
}

#[test]
fn two_proposers_both_count_also_under_the_same_ballot() {
    assert_eq!(compete(Bug::None, 0), ["1", "2"]);
    assert_eq!(compete(Bug::None, 1), ["1", "2"]);
    assert_eq!(compete(Bug::AttachedWithoutPromise, 1), ["1", "1"]);
}

/// Both other owners accept, and their answers are lost with the links.
fn count_with_lost_answers(bug: Bug) -> String {
    let (mut scene, [a, b, c]) = Scene::three(bug);
    let ticket = scene.first("+1");
    assert_eq!(settle_without(&mut scene.cluster, is_vote).len(), 4);
    for state in [LinkState::Down, LinkState::Up] {
        [b, c].into_iter().for_each(|other| scene.cluster.link(a, other, state));
    }
    scene.reply(ticket)
}

#[test]
fn a_proposal_that_an_owner_may_hold_is_not_applied_again() {
    assert_eq!([Bug::None, Bug::BatchOutcomeGuessed].map(count_with_lost_answers), ["1", "2"]);
}

#[test]
fn a_proposal_that_one_owner_declines_and_another_proposer_settles_counts_once() {
    let (mut scene, [a, b, c]) = Scene::three(Bug::None);
    // Only the third owner has this write, so it declines.
    scene.cluster.cut = vec![(c, a), (c, b)];
    scene.cluster.set(c, "k", "0", super::BLIND, level(1, false));
    scene.cluster.cut.clear();
    // Of two siblings, a change takes the later one. That must be the proposal.
    scene.cluster.mono_ms += 1;
    let first = scene.first("+1");
    let late = settle_without(&mut scene.cluster, is_acceptance);
    assert_eq!((scene.proposals(b), scene.proposals(c)), (1, 0));
    scene.cluster.mono_ms += 1;
    let second = scene.second("+1");
    scene.reply(second);
    scene.cluster.queue.extend(late);
    scene.reply(first);
    assert_eq!(scene.cluster.value(a, "k", level(3, true)).as_deref(), Some("2"));
}

#[test]
fn a_doubled_proposal_is_not_accepted_after_it_was_declined() {
    let (mut scene, [a, _, c]) = Scene::three(Bug::None);
    scene.cluster.cut = vec![(a, c)];
    scene.cluster.set(a, "k", "5", Basis::Plain, level(2, false));
    scene.cluster.cut = vec![(c, a)];
    scene.first("+1");
    let attached = scene.cluster.hold(is_attached);
    scene.deliver_to(c, &attached);
    scene.cluster.cut.clear();
    assert_eq!(scene.cluster.value(c, "k", level(3, true)).as_deref(), Some("5"), "the read repairs");
    scene.deliver_to(c, &attached);
    assert_eq!(scene.proposals(c), 0);
}

#[test]
fn a_duplicate_of_a_refused_proposal_does_not_apply_its_change_twice() {
    let (mut scene, [a, b, c]) = Scene::three(Bug::None);
    let ticket = scene.cluster.begin(a, "k", change("+1"), UNATTACHED);
    let is_accept = is_proposal;
    while !scene.cluster.queue.iter().any(|(.., message)| is_accept(&message.body)) {
        scene.cluster.deliver();
    }
    let accepts = scene.cluster.hold(is_accept);
    for owner in [b, c] {
        scene.cluster.servers[owner as usize - 1].store.refusal = Some(Refusal::Failed);
        scene.deliver_to(owner, &accepts);
        scene.cluster.servers[owner as usize - 1].store.refusal = None;
    }
    scene.cluster.settle();
    [b, c].into_iter().for_each(|owner| scene.deliver_to(owner, &accepts));
    assert_eq!(scene.reply(ticket), "1");
}

/// Three of five owners have counted. The first owner has not, and only the last one, which has not either, gets its next message.
fn value_with_five_owners(bug: Bug) -> String {
    let mut scene = Scene::new(5, bug);
    let [a, b, c, d, e] = scene.owners[..] else { panic!("five owners") };
    scene.cluster.cut = vec![(b, a), (b, e)];
    let ticket = scene.second("+1");
    assert_eq!(scene.reply(ticket), "1");
    scene.cluster.cut = vec![(a, b), (a, c), (a, d)];
    scene.cluster.mono_ms += 1;
    scene.first("+10");
    scene.cluster.settle();
    [a, b].into_iter().for_each(|server| scene.cluster.stop(server));
    let ticket = scene.cluster.begin(c, "k", change("="), Level::SLOPPY);
    scene.reply(ticket)
}

#[test]
fn with_five_owners_nothing_is_attached() {
    assert_eq!([Bug::None, Bug::AttachedWithFiveOwners].map(value_with_five_owners), ["1", "10"]);
}

/// The second owner has dropped an answered batch, which the third still holds. The proposer loses its record, which is not on its disk.
/// `has_next`: before that it has attached the next batch, which only the second owner has accepted.
fn base_at_second_owner_only(bug: Bug, has_next: bool) -> (Scene, [u32; 3]) {
    let (mut scene, [a, b, c]) = Scene::three(bug);
    scene.warm_up();
    let disk = scene.cluster.servers[a as usize - 1].store.clone();
    scene.cluster.servers[a as usize - 1].store.instant = false;
    let ticket = scene.first("+1");
    let commits = settle_without(&mut scene.cluster, is_commit);
    assert_eq!(rmw_reply(&scene.cluster, ticket), "1");
    scene.deliver_to(b, &commits);
    if has_next {
        scene.first("+1");
        let attached = scene.cluster.hold(is_attached);
        scene.cluster.cut = vec![(b, a)];
        scene.deliver_to(b, &attached);
        scene.cluster.cut.clear();
    }
    scene.cluster.stop(a);
    scene.cluster.servers[a as usize - 1].store = disk;
    scene.start_again(a);
    scene.cluster.tick_alone(a);
    scene.cluster.settle_with_disks();
    assert_eq!([a, b, c].map(|at| scene.proposals(at)), [0, usize::from(has_next), 1]);
    (scene, [a, b, c])
}

fn has_value(scene: &Scene, at: u32) -> bool {
    scene.cluster.servers[at as usize - 1].store.records().contains_key(&(Slot::of(b"k"), b"k".to_vec()))
}

/// The third owner is overtaken by the batch of the second one, and then fetches from the first one.
#[test]
fn an_owner_that_drops_an_answered_batch_has_its_write() {
    let keeps = |bug| {
        let (mut scene, [a, b, c]) = base_at_second_owner_only(bug, true);
        scene.cluster.cut = vec![(c, a)];
        let fetches = loop {
            scene.cluster.tick_alone(c);
            let fetches = settle_without(&mut scene.cluster, is_fetch);
            if !fetches.is_empty() {
                break fetches;
            }
        };
        scene.cluster.cut = vec![(c, b)];
        scene.deliver_to(a, &fetches);
        (scene.proposals(c), has_value(&scene, c))
    };
    assert_eq!([Bug::None, Bug::BaseNotReported].map(keeps), [(0, true), (0, false)]);
}

#[test]
fn a_batch_of_one_key_is_proposed_again_only_to_owners_with_its_base() {
    let state = |bug| {
        let (mut scene, [a, b, c]) = base_at_second_owner_only(bug, true);
        scene.cluster.cut = vec![(b, c)];
        scene.cluster.lost = Some(|_, body| is_commit(body));
        for _ in 0..500 {
            scene.cluster.tick_alone(b);
            scene.cluster.settle_with_disks();
        }
        (scene.proposals(a), has_value(&scene, a))
    };
    assert_eq!([Bug::None, Bug::BaseNotSpread].map(state), [(1, true), (1, false)]);
}

#[test]
fn a_promise_with_an_earlier_decision_does_not_count() {
    let state = |bug| {
        let (mut scene, [a, b, c]) = base_at_second_owner_only(bug, false);
        scene.cluster.cut = vec![(b, c)];
        scene.cluster.lost = Some(|_, body| is_commit(body) || name(body) == "Repair");
        scene.second("+1");
        for _ in 0..20 {
            scene.cluster.tick_alone(b);
            scene.cluster.settle_with_disks();
        }
        (scene.proposals(a), has_value(&scene, a))
    };
    assert_eq!([Bug::None, Bug::OtherDecisionTolerated].map(state), [(0, false), (1, false)]);
}
