//! The modelled cluster under loads that rise, fall, swing and burst.
//!
//! **Oscillation** is a change of direction that the load does not explain. Adding servers and then removing one is
//! explained if the highest load of the cool-down before the removal is below the highest one before the growth. Removing
//! one and then adding some is explained if the load has become higher than it was in that cool-down. Besides, a load
//! that comes and goes must not move data each time.

use super::model::{Change, Model, STEP_MS, policy};
use clockwise_core::placement::scale::Direction;

const MINUTE: usize = 60_000 / STEP_MS as usize;

/// The CPU that is needed in each step, in permille of one server. One server at its target has 500.
fn curve(seed: u64, steps: usize) -> Vec<u64> {
    let mut random = fastrand::Rng::with_seed(seed);
    let base = random.u64(300..2_000);
    let height = random.u64(200..2_500);
    let period = random.usize(3 * MINUTE..90 * MINUTE);
    let noise = random.u64(0..100);
    let shape = seed % 6;
    let mut level = base;
    let mut at = |step: usize, random: &mut fastrand::Rng| {
        let phase = step % period;
        match shape {
            // Steps.
            0 => {
                if phase == 0 {
                    level = base + random.u64(0..=height);
                }
                level
            }
            // One ramp up and down.
            1 => base + height * step.min(steps - step) as u64 * 2 / steps as u64,
            // Waves.
            2 => base + height * phase.min(period - phase) as u64 * 2 / period as u64,
            // Bursts of a minute.
            3 => base + if phase < MINUTE { height } else { 0 },
            // On and off.
            4 => base + if phase < period / 2 { height } else { 0 },
            // Around one level.
            _ => base,
        }
    };
    (0..steps)
        .map(|step| {
            let load = at(step, &mut random);
            load * (1_000 - noise + random.u64(0..=2 * noise)) / 1_000
        })
        .collect()
}

/// The highest mean of four steps that ended between two times. The meter smooths about as much.
fn highest(curve: &[u64], from_ms: u64, to_ms: u64) -> u64 {
    let step = |ms: u64| (ms / STEP_MS) as usize;
    let part = &curve[step(from_ms).saturating_sub(4)..step(to_ms)];
    part.windows(4).map(|four| four.iter().sum::<u64>() / 4).max().unwrap_or(0)
}

/// Whether a change follows one in the other direction although the load has not changed in that way.
fn oscillates(curve: &[u64], before: Change, next: Change) -> bool {
    let at_growth = |change: Change| highest(curve, change.decided_ms - 60_000, change.decided_ms);
    // The servers do not know the last seconds yet, and forget the first ones of the cool-down.
    let at_removal = |change: Change| highest(curve, change.decided_ms - 280_000, change.decided_ms - 20_000);
    match (before.direction, next.direction) {
        (Direction::Grow, Direction::Shrink) => at_removal(next) >= at_growth(before),
        (Direction::Shrink, Direction::Grow) => at_growth(next) <= at_removal(before),
        _ => false,
    }
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_a_thousand_curves_without_oscillation() {
    let steps = 120 * MINUTE;
    let (mut changes, mut most_turns) = (0, 0);
    for seed in 0..1_000 {
        let curve = curve(seed, steps);
        let mut model = Model::new(policy(3, 12), &[0; 3], seed);
        for &demand in &curve {
            model.step(demand);
            assert!((3..=12).contains(&model.servers()), "seed {seed}: {} servers", model.servers());
        }
        let pairs = || model.changes.windows(2).map(|pair| (pair[0], pair[1]));
        for (before, next) in pairs() {
            let bad = oscillates(&curve, before, next);
            assert!(!bad, "seed {seed}: {before:?}, then {next:?}");
        }
        let turns = pairs().filter(|(before, next)| before.direction != next.direction).count();
        changes += model.changes.len();
        most_turns = most_turns.max(turns);
        assert!(turns <= 5, "seed {seed}: {turns} changes of direction in two hours");
    }
    assert!(changes > 1_000 && most_turns > 1, "the curves move the cluster: {changes}, {most_turns}");
}

#[test]
fn a_load_around_the_threshold_changes_the_cluster_twice_at_most() {
    // For three servers the target is at 1500. Four are too many below 1050.
    for (seed, middle) in (0..).zip([1_000, 1_050, 1_100, 1_400, 1_500, 1_550]) {
        for noise in [20, 100, 200] {
            let mut random = fastrand::Rng::with_seed(seed);
            let mut model = Model::new(policy(3, 12), &[0; 4], seed);
            for step in 0..600 * MINUTE as u64 {
                let wave = (step % 240).min(240 - step % 240) * noise / 120;
                model.step(middle * (1_000 + wave + random.u64(0..=noise) - noise) / 1_000);
            }
            assert!(model.changes.len() <= 2, "{middle} ± {noise} ‰: {:?}", model.changes);
        }
    }
}

#[test]
fn five_times_the_load_gets_servers_in_time_and_gives_them_back() {
    for seed in 0..50 {
        let mut model = Model::new(policy(3, 6), &[0; 3], seed);
        (0..10 * MINUTE).for_each(|_| model.step(500));
        let risen_ms = model.now_ms;
        (0..3 * MINUTE).for_each(|_| model.step(2_500));
        (0..60 * MINUTE).for_each(|_| model.step(500));
        let first = model.changes[0];
        assert_eq!(
            (first.direction, first.servers),
            (Direction::Grow, 3),
            "seed {seed}: {:?}",
            model.changes
        );
        assert!(first.decided_ms - risen_ms <= 30_000, "seed {seed}: {first:?} after {risen_ms}");
        assert_eq!(model.servers(), 3, "seed {seed}: {:?}", model.changes);
        assert_eq!(model.changes.len(), 4, "three leave, one after another: {:?}", model.changes);
    }
}

#[test]
fn a_steady_rise_gets_servers_before_the_target_is_reached() {
    let mut model = Model::new(policy(3, 12), &[0; 3], 1);
    (0..10 * MINUTE).for_each(|_| model.step(750));
    for step in 0..60 * MINUTE as u64 {
        let demand = 750 + step * 4;
        model.step(demand);
        let capacity = 500 * model.servers() as u64;
        assert!(demand <= capacity * 115 / 100, "{demand} at {} servers", model.servers());
    }
}

#[test]
fn measuring_a_low_gain_saves_layout_changes() {
    let changes = |seed, counts_operations| {
        let mut model = Model::new(policy(3, 99), &[0; 3], seed);
        (model.gain_permille, model.counts_operations) = (400, counts_operations);
        (0..120 * MINUTE as u64).for_each(|step| model.step((1_400 + 4 * step).min(6_000)));
        assert!(model.changes.iter().all(|change| change.direction == Direction::Grow), "seed {seed}");
        // 26 servers just meet the target.
        assert!((25..=33).contains(&model.servers()), "seed {seed}: {}", model.servers());
        model.changes.len()
    };
    let [measured, assumed] =
        [true, false].map(|counts| (0..5).map(|seed| changes(seed, counts)).sum::<usize>());
    assert!(measured * 10 <= assumed * 9, "{measured} against {assumed}");
}

#[test]
fn data_centres_keep_their_servers() {
    for seed in 0..20 {
        let mut model = Model::new(policy(1, 12), &[0, 0, 0, 1, 1, 2, 2], seed);
        for demand in [1_200, 100, 1_500, 50] {
            (0..90 * MINUTE).for_each(|_| model.step(demand));
            assert!((0..3).all(|dc| model.in_dc(dc) >= 1) && model.servers() >= 3);
        }
        assert_eq!([0, 1, 2].map(|dc| model.in_dc(dc)), [1; 3], "seed {seed}: {:?}", model.changes);
    }
}

#[test]
fn nothing_happens_while_a_server_is_down() {
    let mut model = Model::new(policy(3, 6), &[0; 3], 1);
    model.down = true;
    (0..30 * MINUTE).for_each(|_| model.step(3_000));
    assert!(model.changes.is_empty());
    model.down = false;
    (0..MINUTE).for_each(|_| model.step(3_000));
    assert_eq!(model.changes.len(), 1, "at once when it is back");
}
