//! Kills all three servers under load with `kill -9`, twenty times. Every acknowledged write must survive.

use super::harness::{PATIENT, TestCluster, Writers, wait_until};

const ROUNDS: usize = 20;
const WRITES: usize = 1_000;

#[test]
fn acknowledged_writes_survive_a_kill_of_all_servers() {
    kill_all_under_load(2);
}

#[test]
#[ignore = "long: kills and restarts three servers many times"]
fn acknowledged_writes_survive_many_kills_of_all_servers() {
    kill_all_under_load(ROUNDS);
}

fn kill_all_under_load(rounds: usize) {
    let mut cluster = TestCluster::ready(3, &[&PATIENT[..], &["--durability", "sync"]].concat());
    let servers: Vec<_> = (0..3).map(|server| cluster.cluster(server)).collect();
    let mut all = Vec::new();
    for round in 0..rounds {
        let writers = Writers::start(&format!("all-{round}"), 4, &servers);
        writers.wait_for(WRITES);
        // One shortly after the other, and in another order than in the round before.
        (0..3).for_each(|at| cluster.kill((at + round) % 3));
        let told = writers.finish();
        assert!(told.iter().map(|client| client.once.len()).sum::<usize>() > WRITES / 4);
        (0..3).for_each(|server| cluster.start(server, &[]));
        let server = round % 3;
        cluster.wait_until_it_answers(server);
        for client in told {
            // Until the others are back there is no quorum, and such an error does not count as an answer.
            wait_until(&format!("round {round}: all of it"), || {
                match client.check(&mut cluster.pipe(server)) {
                    Ok(()) => true,
                    Err(why) if why.contains("NOQUORUM") || why.contains("CLUSTERDOWN") => false,
                    Err(why) => {
                        let logs: Vec<String> = (0..3).map(|server| cluster.log(server)).collect();
                        panic!("round {round}, server {server}: {why}\n{}", logs.join("\n\n"))
                    }
                }
            });
            all.push(client);
        }
    }
    cluster.wait_until_ready();
    for server in 0..3 {
        let mut pipe = cluster.pipe(server);
        for client in &all {
            client.check(&mut pipe).unwrap_or_else(|why| panic!("at the end, server {server}: {why}"));
        }
    }
}
