//! Links with room for only a few messages: bursts take longer, but every write completes.

use super::{Lab, plain};
use clockwise_core::{
    bug::Bug,
    protocol::request::{Level, Need},
};
use clockwise_sim::{client::ClientAnswer, profile::RunPlan};

#[test]
fn a_burst_over_full_links_is_slow_but_completes() {
    // With five servers some writes are forwarded to an owner first.
    for servers in [3, 5] {
        let mut plan = RunPlan::quiet(servers, Bug::None);
        // As on real links, answers have more room. Nobody sends a lost answer again.
        (plan.style.budget, plan.style.answer_budget) = (3, 24);
        let mut lab = Lab::planned(plan);
        let writes: Vec<u64> = (0..24)
            .map(|number| {
                lab.use_key(&format!("page:{number}"));
                let level = Level { need: Need::All, strict: false };
                lab.send(1 + number % servers, plain(), level, None)
            })
            .collect();
        for number in writes {
            let answer = lab.answer(number);
            assert!(matches!(answer, Some(ClientAnswer::Written { .. })), "{servers} servers: {answer:?}");
        }
    }
}
