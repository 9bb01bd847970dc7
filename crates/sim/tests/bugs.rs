//! Proves that the simulator finds injected bugs: one of the fixed seeds catches each of them.
//! `seeds/` tests that the unmodified code passes the same seeds.

use clockwise_core::bug::Bug;
use clockwise_sim::{
    Profile, RunOptions,
    catch::{
        BY_SCENARIO, OF_COMMANDS, OF_NAMESPACES, OF_PROBES, OF_TRANSACTIONS, catch, median, profile_against,
    },
    run,
};
use std::{io::Write, sync::Mutex};

/// Runs the tested seeds of the bug's profile until one catches the bug. Prints the seed and the effort.
fn catch_by_seed(bug: Bug) {
    let profile = profile_against(bug);
    let catch = catch(bug, 1).filter(|catch| catch.report.seed <= profile.tested());
    let catch = catch.unwrap_or_else(|| panic!("{bug:?}: no seed of {} finds it", profile.name()));
    let (seed, operations, took_ms) = (catch.report.seed, catch.operations, catch.simulated_ms);
    let by = catch.report.violations.first().map(|violation| violation.checker);
    println!(
        "{bug:?}: seed {seed} of {}, {operations} operations, {took_ms} ms simulated, by {by:?}",
        profile.name()
    );
    let mut caught = CAUGHT.lock().expect("no test panics while it has this");
    caught.push((operations, took_ms));
    if caught.len() == BY_SEEDS {
        summary(&caught);
    }
}

/// How many bugs the seeds catch. Each has a test below.
const BY_SEEDS: usize = 23;

/// The effort to catch each bug: operations and virtual milliseconds.
static CAUGHT: Mutex<Vec<(u64, u64)>> = Mutex::new(Vec::new());

/// Writes to stderr directly, because the test harness hides what passing tests print.
fn summary(caught: &[(u64, u64)]) {
    let operations = median(caught.iter().map(|(operations, _)| Some(*operations))).unwrap_or_default();
    let took_ms = median(caught.iter().map(|(_, took_ms)| Some(*took_ms))).unwrap_or_default();
    let line =
        format!("{} bugs caught; median {operations} operations, {took_ms} ms simulated\n", caught.len());
    std::io::stderr().write_all(line.as_bytes()).expect("standard error takes a line");
}

#[test]
#[ignore = "long: runs seeds until one finds the bug"]
fn ack_before_sync() {
    catch_by_seed(Bug::AckBeforeSync);
}

#[test]
#[ignore = "long: runs seeds until one finds the bug"]
fn ack_at_w_minus_one() {
    catch_by_seed(Bug::AckAtWMinusOne);
}

#[test]
#[ignore = "long: runs seeds until one finds the bug"]
fn counter_reset() {
    catch_by_seed(Bug::CounterReset);
}

#[test]
#[ignore = "long: runs seeds until one finds the bug"]
fn incarnation_not_durable() {
    catch_by_seed(Bug::IncarnationNotDurable);
}

#[test]
#[ignore = "long: runs seeds until one finds the bug"]
fn last_write_wins() {
    catch_by_seed(Bug::LastWriteWins);
}

#[test]
#[ignore = "long: runs seeds until one finds the bug"]
fn context_ignored() {
    catch_by_seed(Bug::ContextIgnored);
}

#[test]
#[ignore = "long: runs seeds until one finds the bug"]
fn mark_not_asked() {
    catch_by_seed(Bug::MarkNotAsked);
}

#[test]
#[ignore = "long: runs seeds until one finds the bug"]
fn read_repair_not_awaited() {
    catch_by_seed(Bug::ReadRepairNotAwaited);
}

#[test]
#[ignore = "long: runs seeds until one finds the bug"]
fn torn_tail_accepted() {
    catch_by_seed(Bug::TornTailAccepted);
}

#[test]
#[ignore = "long: runs seeds until one finds the bug"]
fn exchange_ignores_tombstones() {
    catch_by_seed(Bug::ExchangeIgnoresTombstones);
}

#[test]
#[ignore = "long: runs seeds until one finds the bug"]
fn sums_not_kept() {
    catch_by_seed(Bug::SumsNotKept);
}

#[test]
#[ignore = "long: runs seeds until one finds the bug"]
fn stand_ins_count_at_strict_levels() {
    catch_by_seed(Bug::StandInsCountAtStrictLevels);
}

#[test]
#[ignore = "long: runs seeds until one finds the bug"]
fn stand_ins_count_beside_owners() {
    catch_by_seed(Bug::StandInsCountBesideOwners);
}

#[test]
#[ignore = "long: runs seeds until one finds the bug"]
fn stand_in_forgets_used() {
    catch_by_seed(Bug::StandInForgetsUsed);
}

#[test]
#[ignore = "long: runs seeds until one finds the bug"]
fn hints_replace_each_other() {
    catch_by_seed(Bug::HintsReplaceEachOther);
}

#[test]
#[ignore = "long: runs seeds until one finds the bug"]
fn pruned_to_two() {
    catch_by_seed(Bug::PrunedToTwo);
}

#[test]
#[ignore = "long: runs seeds until one finds the bug"]
fn all_count_as_local() {
    catch_by_seed(Bug::AllCountAsLocal);
}

#[test]
#[ignore = "long: runs seeds until one finds the bug"]
fn expiry_from_arrival() {
    catch_by_seed(Bug::ExpiryFromArrival);
}

#[test]
#[ignore = "long: runs seeds until one finds the bug"]
fn token_not_compared() {
    catch_by_seed(Bug::TokenNotCompared);
}

#[test]
#[ignore = "long: runs seeds until one finds the bug"]
fn late_changes_answered() {
    catch_by_seed(Bug::LateChangesAnswered);
}

#[test]
#[ignore = "long: runs seeds until one finds the bug"]
fn forwards_overtake() {
    catch_by_seed(Bug::ForwardsOvertake);
}

#[test]
#[ignore = "long: runs seeds until one finds the bug"]
fn digest_not_compared() {
    catch_by_seed(Bug::DigestNotCompared);
}

#[test]
fn delete_anywhere() {
    catch_by_seed(Bug::DeleteAnywhere);
}

fn catch_by_checker(bug: Bug, checker: &str) {
    let profile = profile_against(bug);
    let finds = |seed| {
        let report = run(RunOptions { profile, seed, bug, operations: 0, trace: false });
        report.violations.iter().any(|violation| violation.checker == checker)
    };
    assert!((1..=profile.tested()).any(finds), "{bug:?}: no seed of {} finds it", profile.name());
}

#[test]
#[ignore = "long: runs seeds until one finds the bug"]
fn the_seeds_of_the_default_levels_find_an_expired_key_that_returns() {
    catch_by_checker(Bug::ExpiryUndecided, "linearizable");
}

#[test]
#[ignore = "long: runs seeds until one finds each bug"]
fn seeds_find_the_mistakes_of_offers() {
    for bug in Bug::OF_OFFERS {
        let found = catch(bug, 1).unwrap_or_else(|| panic!("{bug:?}: no seed finds it")).report;
        assert!(
            ["linearizable", "pipeline"].contains(&found.violations[0].checker),
            "{:?}",
            found.violations
        );
        println!("{bug:?}: seed {}", found.seed);
    }
}

#[test]
#[ignore = "long: runs seeds until one finds each bug"]
fn seeds_find_the_mistakes_of_transactions_across_slots() {
    for bug in OF_TRANSACTIONS {
        let found = catch(bug, 1).unwrap_or_else(|| panic!("{bug:?}: no seed finds it")).report;
        println!("{bug:?}: seed {}, by {}", found.seed, found.violations[0].checker);
    }
}

#[test]
fn the_checker_of_eviction_finds_bugs() {
    Bug::OF_EVICTION.into_iter().for_each(|bug| catch_by_checker(bug, "eviction"));
}

#[test]
#[ignore = "long: runs seeds until one finds each bug"]
fn the_checkers_of_progress_levels_snapshots_and_size_limits_find_bugs() {
    OF_PROBES.into_iter().for_each(|(bug, checker)| catch_by_checker(bug, checker));
}

/// Scenes in `core` catch every bug of batches. These bugs need no rare order of events, so they also test the checkers.
#[test]
#[ignore = "long: runs seeds until one finds each bug"]
fn the_checkers_of_batches_find_bugs() {
    use Bug::{BaseNotAgreed, BatchOutcomeGuessed, ObsoleteBatchAdopted, OpenProposalIgnored, ReadKeysFree};
    for bug in [ReadKeysFree, BaseNotAgreed, OpenProposalIgnored, ObsoleteBatchAdopted, BatchOutcomeGuessed] {
        catch_by_checker(bug, "serializable");
    }
}

#[test]
#[ignore = "long: runs seeds until one finds each bug"]
fn the_checkers_of_commands_find_bugs() {
    let checkers: [_; OF_COMMANDS.len()] = ["jobs", "not-applied"];
    for (bug, checker) in OF_COMMANDS.into_iter().zip(checkers) {
        catch_by_checker(bug, checker);
    }
}

#[test]
#[ignore = "long: runs seeds until one finds each bug"]
fn the_checkers_of_namespaces_find_bugs() {
    for bug in OF_NAMESPACES {
        let profile = profile_against(bug);
        let finds = |seed| {
            let report = run(RunOptions { profile, seed, bug, operations: 0, trace: false });
            report.violations.iter().any(|violation| violation.what.starts_with("no order fits"))
        };
        assert!((1..=profile.tested()).any(finds), "{bug:?}: no seed of {} finds it", profile.name());
    }
}

/// The other bugs of slot checks and leases need rarer events, and have scenes in `core/tests/coordinator/batches`.
#[test]
#[ignore = "long: runs seeds until one finds the bug"]
fn seeds_find_stale_reads_of_a_proposer() {
    let of_leases = Bug::OF_LEASES.into_iter().filter(|bug| *bug != Bug::NewOwnersDoNotWait);
    for bug in of_leases.chain([Bug::RootNotCompared, Bug::HeldBatchConfirmed]) {
        let found = catch(bug, 1).unwrap_or_else(|| panic!("{bug:?}: no seed finds it")).report;
        assert!(["lease", "serializable"].contains(&found.violations[0].checker), "{:?}", found.violations);
        println!("{bug:?}: seed {}", found.seed);
    }
}

#[test]
fn an_injected_bug_leaves_the_fast_paths_on() {
    let (profile, bug) = (Profile::AppsHealthy, Bug::AckBeforeSync);
    let reports = [1, 2, 3].map(|seed| run(RunOptions { profile, seed, bug, operations: 0, trace: false }));
    assert!(reports.iter().any(|report| report.fast_replies > 0 && report.batches > 0));
}

#[test]
fn every_bug_has_a_test() {
    assert_eq!(Bug::ALL.len() + Bug::OF_DAMAGE.len() + Bug::OF_DEFAULTS.len(), BY_SEEDS + BY_SCENARIO.len());
}

/// Only tiny knobs fill a list of keys.
#[test]
#[ignore = "long: runs seeds until one finds the bug"]
fn general_seeds_find_a_full_list_that_counts_as_complete() {
    let (mix, bug) = (Profile::mix(), Bug::FullListEndsUnaudited);
    let finds = |seed| {
        let profile = Profile::in_turn(&mix, seed);
        !run(RunOptions { profile, seed, bug, operations: 0, trace: false }).violations.is_empty()
    };
    assert!((1..=200).any(finds));
}
