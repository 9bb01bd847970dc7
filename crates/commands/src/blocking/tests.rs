//! The wait list, step by step and at random.

use super::{Notice, PopFinding, WaitList, WaiterId};
use crate::{
    Pop, PopTimeout,
    compound::pop::{Side, Take},
};
use alloc::{collections::BTreeMap, format, vec::Vec};
use bytes::Bytes;
use clockwise_wire::resp::Args;

const KEY: Bytes = Bytes::from_static(b"k");

/// A `BLPOP` whose keys each have a request of their own.
fn pop(keys: &[Bytes]) -> Pop {
    let args = Args::from_slices(&Vec::from_iter(keys.iter().map(|key| &key[..])));
    Pop::new(&args, 0..keys.len(), Side::Left, Take::One, PopTimeout::Never)
}

/// A list with clients that are blocked on `KEY`. Their addresses count from 0.
fn blocked(clients: usize) -> (WaitList<usize>, Vec<WaiterId>) {
    let mut list = WaitList::default();
    let ids: Vec<_> = (0..clients).map(|client| list.add_pop(client, &pop(&[KEY]), None, 0)).collect();
    ids.iter().for_each(|id| list.end_turn(*id, PopFinding::Nothing, 0));
    list.take_notices();
    (list, ids)
}

#[test]
fn a_wake_that_overtakes_an_empty_pop_causes_another_pop() {
    let (mut list, ids) = blocked(2);
    list.wake(&KEY);
    list.wake(&KEY);
    assert_eq!(list.take_notices(), [(0, Notice::Turn(0))]);
    list.end_turn(ids[0], PopFinding::Nothing, 0);
    assert_eq!(list.take_notices(), [(0, Notice::Turn(0))]);
    list.end_turn(ids[0], PopFinding::Nothing, 0);
    assert_eq!(list.take_notices(), []);
}

#[test]
fn a_new_client_lets_the_waiting_ones_pop_first_and_times_out_only_after_a_pop() {
    let (mut list, ids) = blocked(2);
    list.add_pop(2, &pop(&[KEY]), Some(1), 0);
    list.expire(10);
    assert_eq!(list.take_notices(), [(0, Notice::Turn(0))]);
    list.end_turn(ids[0], PopFinding::Elements, 10);
    assert_eq!(list.take_notices(), [(1, Notice::Turn(0))]);
    list.end_turn(ids[1], PopFinding::Nothing, 10);
    assert_eq!(list.take_notices(), [(2, Notice::Blocked), (2, Notice::TimedOut)]);
}

#[test]
fn clients_keep_their_order_when_two_of_their_keys_are_woken() {
    let (mut list, keys) = (WaitList::default(), ["a", "b"].map(Bytes::from));
    let ids = [0, 1, 2].map(|client| list.add_pop(client, &pop(&keys), None, 0));
    (0..2).for_each(|_| ids.iter().for_each(|id| list.end_turn(*id, PopFinding::Nothing, 0)));
    list.take_notices();
    keys.iter().for_each(|key| list.wake(key));
    let turns = [(0, 0, PopFinding::Elements), (1, 0, PopFinding::Nothing), (1, 1, PopFinding::Elements)];
    for (client, key, finding) in turns {
        assert_eq!(list.take_notices(), [(client, Notice::Turn(key))]);
        list.end_turn(ids[client], finding, 0);
    }
    assert_eq!(list.take_notices(), [(2, Notice::Turn(1))]);
}

#[test]
fn an_unused_turn_goes_to_the_next_client() {
    let (mut list, ids) = blocked(2);
    list.wake(&KEY);
    list.remove(ids[0]);
    assert_eq!(list.take_notices(), [(0, Notice::Turn(0)), (1, Notice::Turn(0))]);
}

#[test]
fn a_client_whose_pops_are_refused_does_not_starve_the_next() {
    let (mut list, ids) = blocked(2);
    for (now_ms, client) in [(0, 0), (100, 0), (200, 1)] {
        list.wake(&KEY);
        assert_eq!(list.take_notices(), [(client, Notice::Turn(0))]);
        list.end_turn(ids[client], PopFinding::Refused, now_ms);
        assert_eq!((list.due_probes(now_ms + 99).len(), list.due_probes(now_ms + 100).len()), (0, 1));
    }
}

#[test]
fn a_long_run_of_elements_is_popped_in_parallel() {
    let (mut list, ids) = blocked(500);
    list.wake(&KEY);
    let (mut rounds, mut served) = (Vec::new(), Vec::new());
    while !list.is_empty() {
        let turns = list.take_notices();
        rounds.push(turns.len());
        served.extend(turns.iter().map(|(client, _)| *client));
        turns.into_iter().for_each(|(client, _)| list.end_turn(ids[client], PopFinding::Elements, 0));
    }
    assert!(served.into_iter().eq(0..500));
    assert!(rounds[..16] == [1; 16] && rounds.iter().max() == Some(&64), "{rounds:?}");
}

#[test]
fn probes_of_many_keys_have_a_limited_rate_and_reach_every_key() {
    let mut list = WaitList::default();
    for client in 0..10_000 {
        let id = list.add_pop(client, &pop(&[format!("{client}").into()]), None, 0);
        list.end_turn(id, PopFinding::Nothing, 0);
    }
    let probes: Vec<_> = (101..=600).flat_map(|tick| list.due_probes(tick * 10)).collect();
    assert!(probes.len() <= 10_064);
    let mut probed: Vec<_> = probes.into_iter().flat_map(|probe| probe.0).collect();
    probed.sort();
    probed.dedup();
    assert_eq!(probed.len(), 10_000);
}

/// A pop is applied at one random step and answered at a later one. Without probes, no client may be left beside an element.
#[test]
fn in_random_runs_no_client_waits_beside_an_element() {
    let keys = ["a", "b", "c"].map(Bytes::from);
    for seed in 0..300 {
        let (mut rng, mut list) = (fastrand::Rng::with_seed(seed), WaitList::default());
        let (mut elements, mut clients) = ([0; 3], BTreeMap::<u64, (WaiterId, Vec<usize>)>::new());
        let mut pops = Vec::<(u64, usize, Option<PopFinding>)>::new();
        for step in 0..2_000 {
            match if step < 300 { rng.u8(..10) } else { 9 } {
                0 | 1 => {
                    let mut own = [0, 1, 2].to_vec();
                    rng.shuffle(&mut own);
                    own.truncate(rng.usize(1..=3));
                    let names: Vec<Bytes> = own.iter().map(|key| keys[*key].clone()).collect();
                    let deadline_ms = rng.bool().then(|| step + rng.u64(..50));
                    clients.insert(step, (list.add_pop(step, &pop(&names), deadline_ms, step), own));
                }
                2 => {
                    let key = rng.usize(..3);
                    elements[key] += rng.usize(1..3);
                    list.wake(&keys[key]);
                }
                3 => {
                    let client = rng.u64(..=step);
                    if pops.iter().all(|pop| pop.0 != client) {
                        clients.remove(&client).into_iter().for_each(|(id, _)| list.remove(id));
                    }
                }
                _ if pops.is_empty() => list.expire(step),
                _ => match pops.swap_remove(rng.usize(..pops.len())) {
                    (client, key, None) if elements[key] == 0 => {
                        pops.push((client, key, Some(PopFinding::Nothing)))
                    }
                    (client, key, None) => {
                        elements[key] -= 1;
                        pops.push((client, key, Some(PopFinding::Elements)));
                    }
                    (client, _, Some(finding)) => {
                        list.end_turn(clients[&client].0, finding, step);
                        clients.retain(|other, _| *other != client || !finding.is_final());
                    }
                },
            }
            for (client, notice) in list.take_notices() {
                match notice {
                    Notice::Turn(key) => {
                        assert!(pops.iter().all(|pop| pop.0 != client), "seed {seed}: two turns");
                        pops.push((client, clients[&client].1[key], None));
                    }
                    Notice::Blocked => {}
                    _ => assert!(clients.remove(&client).is_some() && pops.iter().all(|pop| pop.0 != client)),
                }
            }
        }
        assert!(
            pops.is_empty() && clients.values().flat_map(|(_, own)| own).all(|key| elements[*key] == 0),
            "{seed}"
        );
        clients.into_values().for_each(|(id, _)| list.remove(id));
        assert!(list.is_empty());
    }
}
