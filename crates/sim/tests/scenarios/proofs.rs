//! Owners need no lookup if a sum proves that they have the coordinator's record: for a plain write (rule R56), and for a read (R111).

use super::{Lab, QUORUM, STRICT};
use clockwise_core::{
    bug::Bug,
    protocol::request::{Level, Need},
};
use clockwise_sim::{Profile, profile::RunPlan, run::run_plan, server::Stop};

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

/// Writes all records to tables.
fn flush(lab: &mut Lab) {
    lab.wait_ms(100);
    let units = lab.world.servers.iter_mut().flat_map(|it| &mut it.process).flat_map(|it| &mut it.units);
    units.for_each(|unit| unit.store.engine.freeze_all());
    lab.wait_ms(500);
}

/// For each server, its lookups that have read a file, and the reads that it has answered without any.
fn reads(lab: &Lab) -> [(u64, u64); 3] {
    [0, 1, 2].map(|server| {
        let unit = &lab.world.servers[server].process.as_ref().expect("it runs").units[0];
        (unit.store.engine.stats().cold_reads, unit.shard.stats().reads_without_lookup)
    })
}

#[test]
fn only_the_coordinator_reads_a_file() {
    for level in [QUORUM, STRICT] {
        let mut lab = Lab::new(3, Bug::None);
        lab.wait_ms(3_000);
        let value = lab.set(1, QUORUM);
        flush(&mut lab);
        assert_eq!(lab.values(1, level), [value]);
        let [own, second, third] = reads(&lab);
        assert!(own == (1, 0) && second.0 + third.0 == 0 && second.1 + third.1 > 0, "{:?}", reads(&lab));
    }
}

#[test]
fn a_coordinator_that_has_missed_a_write_gets_it_despite_its_proof() {
    for (level, bug) in [(QUORUM, Bug::None), (STRICT, Bug::None), (STRICT, Bug::SumNotCompared)] {
        let mut lab = Lab::new(3, bug);
        lab.wait_ms(3_000);
        lab.set(1, QUORUM);
        flush(&mut lab);
        lab.stop(1, Stop::Kill);
        let later = lab.set(2, QUORUM);
        flush(&mut lab);
        lab.start(1);
        lab.wait_ms(3_000);
        assert_eq!(lab.values(1, level) == [later], bug == Bug::None);
    }
}
