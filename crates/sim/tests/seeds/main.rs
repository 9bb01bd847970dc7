//! The fixed seeds. They are split by profile, so that several cores share them. The quick tier
//! runs only a few.

use clockwise_core::{bug::Bug, protocol::request::Level};
use clockwise_sim::{
    Profile, RunOptions, RunReport,
    profile::{FAULTS, OPERATIONS, TESTED},
    run,
};
use std::ops::RangeInclusive;

/// Runs the tested seeds of a profile. The message of a failure says how to run the seed again.
fn pass(profile: Profile) {
    pass_some(profile, 1..=profile.tested());
}

/// Runs seeds, which must be large enough and break no promise.
fn run_seeds(profile: Profile, seeds: RangeInclusive<u64>) -> Vec<RunReport> {
    let reports: Vec<RunReport> = seeds
        .map(|seed| run(RunOptions { profile, seed, bug: Bug::None, operations: 0, trace: false }))
        .collect();
    let failed: Vec<String> = reports
        .iter()
        .filter(|report| !report.violations.is_empty())
        .map(|report| format!("{}\n{:#?}", report.command(), report.violations.first()))
        .collect();
    assert!(failed.is_empty(), "{} seeds of {}:\n{}", failed.len(), profile.name(), failed.join("\n"));
    for report in &reports {
        let RunReport { seed, servers, operations, faults, .. } = *report;
        let profile = profile.base(seed);
        assert!(servers >= 3, "seed {seed} has {servers} servers");
        let least = if profile.has_apps() || profile.has_batches() || profile.has_commands() {
            OPERATIONS / 2
        } else {
            OPERATIONS
        };
        assert!(operations >= least, "seed {seed}: {operations} operations");
        let least = match profile {
            Profile::AppsHealthy
            | Profile::DefaultsHealthy
            | Profile::BatchesHealthy
            | Profile::CommandsHealthy
            | Profile::NamespacesHealthy => 0,
            Profile::AppsRestarts => 3,
            _ => FAULTS,
        };
        assert!(faults >= least, "seed {seed}: {faults} faults");
    }
    reports
}

/// `CLOCKWISE_SEEDS_PERCENT` ends each profile after this part of its seeds, or when they have shown all its situations.
fn percent() -> u64 {
    let percent = std::env::var("CLOCKWISE_SEEDS_PERCENT").map_or(Ok(100), |text| text.parse());
    percent.ok().filter(|percent| (1..=100).contains(percent)).expect("CLOCKWISE_SEEDS_PERCENT is 1 to 100")
}

/// Runs so many seeds that everything which the profile is about happens in some of them.
fn pass_some(profile: Profile, seeds: RangeInclusive<u64>) {
    let (first, last) = seeds.into_inner();
    let mut seed = first + (last - first) * percent() / 100;
    let mut reports = run_seeds(profile, first..=seed);
    while let Some(situation) = unseen_situation(profile, &reports) {
        seed += 1;
        assert!(seed <= last, "the seeds of {} do not show that {situation}", profile.name());
        reports.extend(run_seeds(profile, seed..=seed));
    }
    println!("{}: seeds {first} to {seed}", profile.name());
}

/// The first situation that the profile is about, and that these runs lack.
fn unseen_situation(profile: Profile, reports: &[RunReport]) -> Option<&'static str> {
    let sum = |count: fn(&RunReport) -> u64| reports.iter().map(count).sum::<u64>();
    let (runs, operations, done) = (reports.len() as u64, sum(|it| it.operations), sum(|it| it.outcomes[0]));
    let (epochs, repeats) = (sum(|it| it.epochs), sum(|it| it.repeats));
    let (attached, declined) = (sum(|it| it.attached[0]), sum(|it| it.attached[1]));
    let (has_apps, has_batches, has_namespaces) =
        (profile.has_apps(), profile.has_batches(), profile.has_namespaces());
    let lacks_room = matches!(profile, Profile::StandIn | Profile::Storm);
    let decides = matches!(profile, Profile::Decide | Profile::AppsThree | Profile::AppsFive);
    let is_storm = matches!(profile, Profile::Storm | Profile::NamespacesStorm);
    let moves = profile == Profile::NamespacesMembers || profile.moves_namespaces();
    // Whether the profile is about it, whether it has happened, and what it is.
    let situations = [
        (true, sum(|it| it.probes.outages) > 0, "progress is checked"),
        (profile.has_feeds(), sum(|it| it.changes) > 100 * runs, "consumers get changes"),
        (
            profile == Profile::NamespacesFeeds,
            sum(|it| it.probes.increments) > runs,
            "backups read only changes",
        ),
        (lacks_room, sum(|it| it.hints_refused) > 0, "the room for hints is used up"),
        (profile == Profile::Everything, epochs > 5 * runs, "many layouts are entered"),
        (decides, repeats > 0, "clients send changes again"),
        (decides, 0 < declined && declined < attached, "some attached proposals are declined"),
        (is_storm, sum(|it| it.syncs_failed) > 0, "syncs fail"),
        (profile == Profile::Eviction, sum(|it| it.evicted) > 10 * runs, "many values are evicted"),
        (profile.has_commands(), done > 2 * sum(|it| it.outcomes[2]), "most outcomes are known"),
        (has_namespaces, 3 * done > operations, "many operations are done"),
        (has_namespaces, sum(|it| it.probes.snapshots) > 2 * runs, "snapshots are read during faults"),
        (has_namespaces, sum(|it| it.probes.at_limit) > 0, "size limits are reached"),
        (has_namespaces && moves, epochs > 0, "the layout changes"),
        (profile == Profile::NamespacesLeases, sum(|it| it.local_reads) > operations / 2, "leases are held"),
        (has_batches || has_apps, 2 * done > operations, "most operations are done"),
        (has_batches && profile != Profile::BatchesHealthy, repeats > 0, "clients send batches again"),
        (profile == Profile::BatchesDeletes, sum(|it| it.collected) > 0, "deletes are collected"),
        (has_apps, sum(|it| it.large_frames) > 0 && sum(|it| it.batches) > 0, "frames have all forms"),
        (has_apps && !profile.has_defaults(), sum(|it| it.fast_replies) > 0, "fast paths are taken"),
    ];
    situations.into_iter().find(|(applies, is_seen, _)| *applies && !is_seen).map(|(.., text)| text)
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn the_first_seeds_of_the_profiles_with_clients() {
    for profile in Profile::ALL.into_iter().filter(|profile| !profile.has_apps()) {
        // Seed 1 has most knobs tiny, which takes twice as long.
        run_seeds(profile, 2..=2);
    }
}

#[test]
fn the_first_seeds_of_the_profiles_with_applications() {
    for profile in Profile::ALL.into_iter().filter(|profile| profile.has_apps()) {
        run_seeds(profile, if profile.has_defaults() { 2..=2 } else { 1..=4 });
    }
}

#[test]
fn namespaces_get_a_third_of_the_seeds() {
    let fixed = TESTED.iter().flat_map(|(profile, seeds)| (0..*seeds).map(|_| *profile)).collect();
    for profiles in [fixed, Profile::mix()] {
        assert!(3 * profiles.iter().filter(|it| it.has_namespaces()).count() >= profiles.len());
    }
}

#[test]
fn most_seeds_run_the_default_levels() {
    let fixed =
        TESTED.iter().flat_map(|(profile, seeds)| (1..=*seeds).map(|seed| profile.level(seed))).collect();
    let mix = Profile::mix();
    let fresh: Vec<Level> = (0..3_000).map(|seed| Profile::in_turn(&mix, seed).level(seed)).collect();
    for levels in [fixed, fresh] {
        assert!(2 * levels.iter().filter(|level| **level == Level::DEFAULT).count() > levels.len());
    }
}

#[test]
fn there_are_1000_seeds() {
    assert!(TESTED.iter().map(|(_, seeds)| seeds).sum::<u64>() >= 1_000);
    assert!(Profile::ALL.iter().all(|profile| profile.tested() > 0));
}

#[test]
#[ignore = "long: all seeds of the profile"]
fn calm() {
    pass(Profile::Calm);
}

#[test]
#[ignore = "long: all seeds of the profiles"]
fn commands() {
    Profile::ALL
        .into_iter()
        .filter(|profile| profile.has_commands() && !profile.has_namespaces())
        .for_each(pass);
}

#[test]
#[ignore = "long: all seeds of the profiles"]
fn namespaces() {
    std::thread::scope(|scope| {
        for profile in Profile::ALL.into_iter().filter(|profile| profile.has_namespaces()) {
            scope.spawn(move || pass(profile));
        }
    });
}

#[test]
#[ignore = "long: all seeds of the profile"]
fn network() {
    pass(Profile::Network);
}

#[test]
#[ignore = "long: all seeds of the profile"]
fn crash() {
    pass(Profile::Crash);
}

#[test]
#[ignore = "long: all seeds of the profile"]
fn clock() {
    pass(Profile::Clock);
}

#[test]
#[ignore = "long: all seeds of the profile"]
fn layout() {
    pass(Profile::Layout);
}

#[test]
#[ignore = "long: all seeds of the profile"]
fn data_centres() {
    pass(Profile::DataCentres);
}

#[test]
#[ignore = "long: all seeds of the profile"]
fn stand_in() {
    pass(Profile::StandIn);
}

#[test]
#[ignore = "long: all seeds of the profile"]
fn decide() {
    pass(Profile::Decide);
}

#[test]
#[ignore = "long: all seeds of the profile"]
fn long() {
    pass(Profile::Long);
}

#[test]
#[ignore = "long: all seeds of the profile"]
fn members() {
    pass(Profile::Members);
}

#[test]
#[ignore = "long: all seeds of the profile"]
fn deletes() {
    pass(Profile::Deletes);
}

#[test]
#[ignore = "long: all seeds of the profile"]
fn everything() {
    pass(Profile::Everything);
}

#[test]
#[ignore = "long: all seeds of the profile"]
fn eviction() {
    pass(Profile::Eviction);
}

#[test]
#[ignore = "long: all seeds of the profile"]
fn rot() {
    pass(Profile::Rot);
}

#[test]
#[ignore = "long: all seeds of the profile"]
fn feeds() {
    pass(Profile::Feeds);
}

#[test]
#[ignore = "long: all seeds of the profile"]
fn apps_three() {
    pass(Profile::AppsThree);
}

#[test]
#[ignore = "long: all seeds of the profile"]
fn apps_five() {
    pass(Profile::AppsFive);
}

#[test]
#[ignore = "long: all seeds of the profiles"]
fn defaults() {
    Profile::ALL.into_iter().filter(|profile| profile.has_defaults()).for_each(pass);
}

#[test]
#[ignore = "long: all seeds of the profile"]
fn apps_healthy() {
    pass(Profile::AppsHealthy);
}

#[test]
#[ignore = "long: all seeds of the profile"]
fn apps_restarts() {
    pass(Profile::AppsRestarts);
}

#[test]
#[ignore = "long: all seeds of the profile"]
fn batches_healthy() {
    pass(Profile::BatchesHealthy);
}

#[test]
#[ignore = "long: all seeds of the profile"]
fn batches_three() {
    pass(Profile::BatchesThree);
}

#[test]
#[ignore = "long: all seeds of the profile"]
fn batches_five() {
    pass(Profile::BatchesFive);
}

#[test]
#[ignore = "long: all seeds of the profile"]
fn batches_layout() {
    pass(Profile::BatchesLayout);
}

#[test]
#[ignore = "long: all seeds of the profile"]
fn batches_deletes() {
    pass(Profile::BatchesDeletes);
}

#[test]
#[ignore = "long: all seeds of the profile"]
fn batches_storm() {
    pass(Profile::BatchesStorm);
}

#[test]
#[ignore = "long: all seeds of the profile"]
fn batches_members() {
    pass(Profile::BatchesMembers);
}

/// The longest profile, in parts that several cores share.
fn storm(part: u64) {
    const PARTS: u64 = 4;
    let seeds = Profile::Storm.tested() / PARTS;
    assert_eq!(seeds * PARTS, Profile::Storm.tested(), "no seed is left out");
    pass_some(Profile::Storm, part * seeds + 1..=(part + 1) * seeds);
}

#[test]
#[ignore = "long: all seeds of the profile"]
fn storm_first() {
    storm(0);
}

#[test]
#[ignore = "long: all seeds of the profile"]
fn storm_second() {
    storm(1);
}

#[test]
#[ignore = "long: all seeds of the profile"]
fn storm_third() {
    storm(2);
}

#[test]
#[ignore = "long: all seeds of the profile"]
fn storm_fourth() {
    storm(3);
}
