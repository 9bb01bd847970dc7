//! Compares sides that get load in turn. On a busy machine the ratio of two neighbouring turns is more stable than that
//! of two long runs.

use super::{
    Bench,
    comparison::{Comparison, Figure},
    turns::Turns,
};
use crate::{data::Size, report::Goal, system::Setup};
use anyhow::Result;
use harness::stats::quartiles;
use serde_json::{Value, json};
use std::time::Duration;

/// Runs the comparisons that `--only` chooses, and reports each as soon as it is done.
pub fn compare(bench: &mut Bench, mut rows: Vec<Comparison>) -> Result<()> {
    rows.retain(|row| bench.options.chooses(&row.name) && row.sides.iter().all(|side| bench.has(side.setup)));
    for (index, row) in rows.iter().enumerate() {
        let systems =
            row.sides.iter().map(|side| bench.filled(side.setup, side.data)).collect::<Result<_>>()?;
        // The later rows are still useful. The run as a whole fails at its end.
        match Turns::new(row, systems, &bench.options).and_then(|turns| measure(bench, row, turns)) {
            Ok(result) => bench.report.pairs.push(result),
            Err(error) => bench.fail(format!("{}: {error:#}", row.name)),
        }
        bench.save()?;
        let later = || rows[index + 1..].iter().flat_map(|row| &row.sides);
        bench.running.retain(|system| {
            let is_slow_to_load = system.data.size != Size::Memory && system.setup != Setup::Cassandra;
            is_slow_to_load || later().any(|side| (side.setup, side.data) == (system.setup, system.data))
        });
    }
    Ok(())
}

fn measure(bench: &mut Bench, row: &Comparison, mut turns: Turns) -> Result<Value> {
    let pairs = bench.options.pairs.unwrap_or(row.pairs) as usize;
    let length = Duration::from_secs_f64(bench.options.turn.unwrap_or(row.turn_s));
    let is_warm = turns.warm_up(length, &mut bench.warm_up_left)?;
    let sides = turns.run(pairs, length)?;
    let of_pair = |pair: usize| Vec::from_iter(sides.iter().map(|side| side.turns_us[pair]));
    let [low, value, high] = quartiles((0..pairs).map(|pair| row.figure.ratio(&of_pair(pair))).collect());
    let us = Vec::from_iter(sides.iter().map(|side| side.us));
    // A median leaves out a rare merge. This ratio does not.
    let overall = row.figure.ratio(&us);
    let line = format!("{}: {value:.2} ({low:.2} to {high:.2}), all turns {overall:.2}", row.name);
    println!("{line}{}", if is_warm { "" } else { ", NOT WARM" });
    for (side, measured) in row.sides.iter().zip(&sides) {
        println!("    {:<18} {:>9} keys {measured}", side.setup.name(), side.data.keys);
        if let Some(failure) = &measured.failure {
            bench.fail(format!("{}: {}: {failure}", row.name, side.setup.name()));
        }
    }
    if !is_warm {
        bench.fail(format!("{}: Cassandra was not warm within --warm-up", row.name));
    }
    if let Some(bound) = row.target {
        let at_least = matches!(row.figure, Figure::PerCpu | Figure::Rate);
        bench.report.goals.push(Goal { name: row.name.clone(), value, bound, at_least });
    }
    Ok(json!({
        "name": row.name, "median": value, "quartiles": [low, high], "all_turns": overall, "sides_us": us,
        "turn_s": length.as_secs_f64(), "warm": is_warm, "sides": Vec::from_iter(sides.iter().map(|side| side.to_json())),
    }))
}

#[cfg(test)]
mod tests {
    use super::Figure;

    #[test]
    fn ratios_have_their_direction() {
        assert_eq!((Figure::PerCpu.ratio(&[2.0, 8.0]), Figure::Cost.ratio(&[2.0, 8.0])), (4.0, 0.25));
    }
}
