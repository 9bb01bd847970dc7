//! Five real servers under faults, with the checkers of the simulator over what their clients saw.
//!
//! Between the servers is a proxy, which can delay, throttle, silence or cut each direction of a link. Processes are
//! killed, paused and restarted, and disks are filled. `CLOCKWISE_CHAOS_SECONDS` and `CLOCKWISE_CHAOS_SEED` set the
//! length and the seed of a run; `docs/contributing/testing.md` describes long runs. The same seed injects the same faults, but the
//! result differs, because threads and kernel are real.
//!
//! A run takes two minutes and keeps two processors busy for a quarter of that time. Other tests run beside it, even
//! those that measure time.

mod answer;
mod between;
mod clients;
pub(super) mod disks;
mod exact;
mod faults;
mod finale;
mod jobs;
mod latency;
mod namespaces;
mod orders;
mod proxy;
mod recorder;
mod repair;
mod roaming;
mod run;
mod several_keys;
mod spoil;
mod transfers;

use crate::{
    clocks,
    harness::{self, setting, skipped},
};
pub use between::Between;
pub use faults::{FaultKind, Faults};
pub use harness::sum;
pub use namespaces::Namespaces;
pub use proxy::Proxy;
use run::{Plan, Run};
use std::time::Duration;

fn plays(plan: Plan) {
    let test = if plan.namespaces { "namespaces" } else { "chaos" };
    let run = match Run::new(plan) {
        Ok(run) => run,
        Err(why) => return skipped(test, &why),
    };
    let done = run.play();
    println!("{}", done.report);
    let (shown, all) = (done.violations.iter().take(20), done.violations.len());
    let shown: Vec<&str> = shown.map(String::as_str).collect();
    assert!(shown.is_empty(), "{all} violations:\n{}\n{}", shown.join("\n"), done.report);
    let least = 20 * plan.faulty.as_secs();
    assert!(done.operations >= least, "only {} operations: {}", done.operations, done.report);
    spoil::is_convicted(&done.history);
}

fn plan(seconds: u64, namespaces: bool) -> Plan {
    let seconds = setting("CLOCKWISE_CHAOS_SECONDS", seconds);
    Plan {
        seed: setting("CLOCKWISE_CHAOS_SEED", 1),
        faulty: Duration::from_secs(seconds),
        namespaces,
        is_hashed: false,
    }
}

#[test]
#[ignore = "long: two minutes of faults"]
fn five_servers_keep_their_promises_under_faults() {
    plays(plan(120, false));
}

#[test]
#[ignore = "long: two minutes of faults"]
fn five_servers_with_hashed_virtual_nodes_keep_their_promises() {
    plays(Plan { is_hashed: true, ..plan(120, false) });
}

#[test]
#[ignore = "long: needs root, `ip` and `nft`, and half a minute"]
fn soak_the_promises_hold_in_network_namespaces() {
    plays(plan(20, true));
}
