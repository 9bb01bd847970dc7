//! Owners store a plain write without a lookup if a sum proves that they have the coordinator's record (rule R56).

use super::{Lab, QUORUM};
use clockwise_core::{
    bug::Bug,
    protocol::request::{Level, Need},
};
use clockwise_sim::{Profile, profile::RunPlan, run::run_plan};

/// Returns whether a write survives an earlier one that reaches the owners after it.
fn survives_a_late_write(bug: Bug) -> bool {
    let mut lab = Lab::planned(RunPlan { cold: true, ..RunPlan::quiet(3, bug) });
    lab.wait_ms(3_000);
    lab.set(1, QUORUM);
    lab.wait_ms(100);
    lab.cut(2, 1);
    let cuts = [2, 3].map(|to| (to, lab.cut(1, to)));
    lab.set(1, Level { need: Need::Count(1), strict: false });
    lab.wait_ms(10);
    let later = lab.set(2, QUORUM);
    for (to, cut) in cuts {
        lab.heal(1, to, cut);
    }
    lab.wait_ms(100);
    lab.values(3, QUORUM) == [later]
}

#[test]
fn an_owner_with_another_sum_reads_its_record() {
    assert!(survives_a_late_write(Bug::None));
    assert!(!survives_a_late_write(Bug::SumNotCompared));
}

#[test]
#[ignore = "long: runs seeds in which every lookup waits for the disk"]
fn seeds_with_cold_disks_pass_only_if_sums_are_compared() {
    let profiles = [Profile::Everything, Profile::Deletes, Profile::Rot, Profile::AppsThree];
    let violations = |bug| {
        let plans =
            profiles.into_iter().flat_map(move |it| (1..=8).map(move |seed| RunPlan::new(it, seed, bug)));
        let reports = plans.map(|plan| run_plan(RunPlan { cold: true, ..plan }, false));
        reports.filter(|report| !report.violations.is_empty()).map(|it| (it.profile, it.seed, it.violations))
    };
    let found = Vec::from_iter(violations(Bug::None));
    assert!(found.is_empty(), "{found:?}");
    assert!(violations(Bug::SumNotCompared).next().is_some());
}
