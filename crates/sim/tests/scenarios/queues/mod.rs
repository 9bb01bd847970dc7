//! Blocking pops: the proposer wakes waiting servers (rule R46), and queues keep their elements under faults.

mod clients;
mod faults;
mod many_keys;
mod starved;

use clients::{Clients, Ending};
use clockwise_core::{bug::Bug, limits::AWAIT_MS, records::slot::Slot};
use clockwise_sim::{profile::RunPlan, server::Stop};
use clockwise_wire::resp::Reply;

/// Far less than the time between two probes, in milliseconds.
const WOKEN_MS: u64 = 50;

/// A cluster that takes the fast paths.
fn settled(plan: RunPlan) -> Clients {
    let mut clients = Clients::new(plan);
    clients.run_ms(AWAIT_MS + 200);
    clients
}

fn popped(element: &'static str) -> Option<Ending> {
    Some(Ending::Reply(Reply::Array(vec![Reply::Bulk("jobs".into()), Reply::Bulk(element.into())])))
}

/// The owners of the key `jobs`, the proposer first, and then the other servers.
fn roles(clients: &Clients) -> Vec<usize> {
    let owners = clients.world.record.layout().owners(Slot::of(b"jobs"));
    let mut servers: Vec<usize> = owners.iter().map(|owner| owner.0 as usize - 1).collect();
    servers.extend((0..clients.world.servers.len()).filter(|at| !servers.contains(at)).collect::<Vec<_>>());
    servers
}

/// How many of the clients, one at each server, get an element soon after this many pushes were sent together.
fn woken(plan: RunPlan, pushes: usize) -> usize {
    let mut clients = settled(plan);
    let servers = clients.world.servers.len();
    let pops: Vec<u64> = (0..servers).map(|server| clients.send(server, "BLPOP jobs 0")).collect();
    clients.run_ms(100);
    assert!(clients.ended.is_empty());
    (0..pushes).for_each(|push| _ = clients.send(push % servers, "RPUSH jobs a"));
    clients.run_ms(WOKEN_MS);
    pops.iter().filter(|pop| clients.ended.remove(pop) == popped("a")).count()
}

#[test]
fn every_way_to_a_decision_wakes_the_waiting_servers() {
    for replicas in [3, 5] {
        let plan = |bug| RunPlan { replicas, ..RunPlan::quiet(5, bug) };
        assert_eq!([1, 3, 9].map(|pushes| woken(plan(Bug::None), pushes)), [1, 3, 5], "{replicas}");
        assert_eq!(woken(plan(Bug::WakeNotSent), 3), 0, "the bug shows");
    }
}

#[test]
fn a_probe_finds_the_element_of_a_new_proposer() {
    let mut clients = settled(RunPlan::quiet(5, Bug::None));
    let servers = roles(&clients);
    let pop = clients.send(servers[4], "BLPOP jobs 0");
    clients.run_ms(100);
    clients.world.stop_server(servers[0], Stop::Kill);
    clients.run_ms(100);
    clients.send(servers[3], "RPUSH jobs a");
    clients.run_ms(1_000);
    assert_eq!(clients.ended.remove(&pop), popped("a"));
}

#[test]
fn a_client_waits_through_the_loss_of_all_owners() {
    let mut clients = settled(RunPlan::quiet(5, Bug::None));
    let servers = roles(&clients);
    let early = clients.send(servers[4], "BLPOP jobs 0");
    clients.run_ms(100);
    servers[..3].iter().for_each(|owner| clients.world.halt_for(*owner, Stop::Power, 12_000_000));
    clients.run_ms(7_000);
    let late = clients.send(servers[4], "BLPOP jobs 0");
    clients.run_ms(10_000);
    assert_eq!(clients.ended, [].into());
    clients.send(servers[3], "RPUSH jobs a b");
    // After an outage the two servers may choose different proposers. Then a probe finds the elements.
    clients.run_ms(1_000 + WOKEN_MS);
    assert_eq!([early, late].map(|pop| clients.ended.remove(&pop)), [popped("a"), popped("b")]);
}

#[test]
fn waiting_writes_nothing_and_outlasts_the_notes() {
    let mut clients = settled(RunPlan::quiet(3, Bug::None));
    clients.send(0, "RPUSH jobs a");
    clients.run_ms(100);
    clients.send(0, "LPOP jobs");
    clients.run_ms(1_000);
    let applies = |clients: &Clients| -> u64 {
        let processes = clients.world.servers.iter().filter_map(|server| server.process.as_ref());
        processes.flat_map(|process| &process.units).map(|unit| unit.store.engine.stats().applies).sum()
    };
    let before = applies(&clients);
    assert!(before > 0);
    let pops = [0, 1, 2].map(|server| clients.send(server, "BLPOP never jobs 0"));
    clients.run_ms(2 * clockwise_core::limits::WAKE_NOTE_MS + 500);
    assert_eq!(applies(&clients), before);
    clients.send(0, "RPUSH jobs b b b");
    clients.run_ms(WOKEN_MS);
    assert!(pops.iter().all(|pop| clients.ended.remove(pop) == popped("b")));
}
