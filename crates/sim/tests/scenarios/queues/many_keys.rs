//! The keys of a slot share the requests of a client that waits for them.

use super::{WOKEN_MS, clients::Ending, settled};
use clockwise_core::bug::Bug;
use clockwise_sim::profile::RunPlan;
use clockwise_wire::resp::Reply;

fn job_of(key: &'static str) -> Option<Ending> {
    Some(Ending::Reply(Reply::Array(vec![Reply::Bulk(key.into()), Reply::Bulk("job".into())])))
}

#[test]
fn pops_and_probes_take_one_request_for_each_slot() {
    let keys: Vec<String> =
        ["a", "b"].iter().flat_map(|tag| (0..50).map(move |at| format!("{{{tag}}}{at}"))).collect();
    for (bug, served_ms) in [(Bug::None, WOKEN_MS), (Bug::WakeNotSent, 1_000)] {
        let mut clients = settled(RunPlan::quiet(5, bug));
        let pop = clients.send(0, &format!("BLPOP {} 0", keys.join(" ")));
        clients.run_ms(100);
        assert_eq!(clients.sent, 2);
        clients.run_ms(2_000);
        assert_eq!(clients.sent, 6);
        clients.send(1, "RPUSH {b}49 job");
        clients.run_ms(served_ms);
        assert_eq!(clients.ended.remove(&pop), job_of("{b}49"));
    }
}

/// Each run ends before the first probe, so only wake-ups serve its clients.
#[test]
fn with_overlapping_keys_no_client_waits_beside_an_element() {
    let all = ["{a}0", "{a}1", "{a}2", "{a}3", "{b}0", "{b}1"];
    for seed in 0..10 {
        let mut clients = settled(RunPlan { seed, ..RunPlan::quiet(3, Bug::None) });
        let (mut rng, mut pops, mut left) = (fastrand::Rng::with_seed(seed), Vec::new(), Vec::new());
        for _ in 0..100 {
            let (mut keys, server) = (all.to_vec(), rng.usize(..3));
            rng.shuffle(&mut keys);
            keys.truncate(rng.usize(1..=4));
            if rng.u8(..5) < 3 {
                pops.push((clients.send(server, &format!("BLPOP {} 0", keys.join(" "))), keys));
            } else {
                clients.send(server, &format!("RPUSH {} job", keys[0]));
                left.push(keys[0]);
            }
            clients.run_ms(rng.u64(..3));
        }
        clients.run_ms(400);
        pops.retain(|(pop, _)| {
            let ending = clients.ended.remove(pop);
            if ending.is_some() {
                left.swap_remove(left.iter().position(|key| job_of(key) == ending).expect("it was pushed"));
            }
            ending.is_none()
        });
        assert!(pops.iter().flat_map(|(_, keys)| keys).all(|key| !left.contains(key)), "seed {seed}");
    }
}
