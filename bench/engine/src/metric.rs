//! The figures that are shown for each row, and their goals.

use crate::{measure::Figures, row::Row, setup::Case};

/// One figure.
pub struct Metric {
    /// The name.
    pub name: &'static str,
    /// The unit.
    pub unit: &'static str,
    /// Whether more is better.
    pub more_is_better: bool,
    /// The goal for the Clockwise engine.
    pub goal: Goal,
    /// Computes the figure from the measurements; `NaN` if that is impossible.
    pub of: fn(&Figures, &Case) -> f64,
}

/// The goal for a figure of the Clockwise engine.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Goal {
    /// No goal: the figure is only shown.
    Shown,
    /// At most this many times RocksDB's figure.
    AtMost(f64),
    /// At least this many times RocksDB's figure.
    AtLeast(f64),
    /// Not much worse than RocksDB's figure, and not worse on average over all figures with this goal; see `report`.
    Cell,
    /// At most this value, whatever the other engines reach.
    Within(f64),
}

/// Memory that a process may take in addition to the budget, in bytes: stacks, the load generator, and memory that the
/// allocator keeps.
const MEMORY_ALLOWANCE: f64 = 8.0 * 1024.0 * 1024.0;

const fn less(name: &'static str, unit: &'static str, goal: Goal, of: fn(&Figures, &Case) -> f64) -> Metric {
    Metric { name, unit, more_is_better: false, goal, of }
}

const fn more(name: &'static str, unit: &'static str, goal: Goal, of: fn(&Figures, &Case) -> f64) -> Metric {
    Metric { name, unit, more_is_better: true, goal, of }
}

const fn cpu(goal: Goal) -> Metric {
    less("CPU", "us/op", goal, |figures, _| per_operation(figures.cpu_ns, figures) / 1e3)
}

const fn wall(goal: Goal) -> Metric {
    less("wall", "us/op", goal, |figures, _| per_operation(figures.wall_ns, figures) / 1e3)
}

const fn rate(goal: Goal) -> Metric {
    more("rate", "op/s", goal, |figures, _| 1e9 / per_operation(figures.wall_ns, figures))
}

const fn cpu_rate(goal: Goal) -> Metric {
    more("per CPU second", "op", goal, |figures, _| 1e9 / per_operation(figures.cpu_ns, figures))
}

const fn written(goal: Goal) -> Metric {
    let of = |figures: &Figures, _: &Case| figures.written_bytes as f64 / figures.user_bytes as f64;
    less("write amplification", "x", goal, of)
}

const fn on_disk() -> Metric {
    let of = |figures: &Figures, _: &Case| figures.disk_bytes as f64 / figures.user_bytes as f64;
    less("disk / data", "x", Goal::Cell, of)
}

const fn memory() -> Metric {
    less("peak memory / budget", "x", Goal::Within(1.0), |figures, case| {
        let grown = figures.peak_rss_bytes.saturating_sub(figures.base_rss_bytes) as f64;
        (grown - MEMORY_ALLOWANCE).max(0.0) / case.memory_bytes() as f64
    })
}

fn per_operation(of: u64, figures: &Figures) -> f64 {
    of as f64 / figures.operations as f64
}

/// The figures of a row.
pub fn metrics(row: Row) -> Vec<Metric> {
    use Goal::{AtLeast, AtMost, Cell, Shown};
    match row {
        Row::PutRandom => vec![cpu(AtMost(0.5)), wall(Shown), written(Cell), on_disk(), memory()],
        Row::PutTogether | Row::PutSequential => vec![cpu(AtMost(0.5)), wall(Shown), written(Shown)],
        Row::Uncompressed => vec![on_disk()],
        Row::Durable | Row::DurableThreads => vec![rate(AtLeast(1.5)), cpu(Shown)],
        Row::HotGet => vec![cpu(AtMost(0.5)), wall(Shown), memory()],
        Row::ReadModifyWrite => vec![cpu_rate(AtLeast(2.0)), rate(Shown), written(Shown), memory()],
        Row::OverwriteCold => vec![cpu(Shown), wall(Shown), memory()],
        Row::ColdGet => vec![cpu(Cell), wall(Cell), memory()],
        Row::Absent | Row::ScanFull | Row::ScanRange => vec![cpu(Cell), wall(Shown)],
        Row::Reopen => vec![
            less("wall", "ms", Cell, |figures, _| figures.wall_ns as f64 / 1e6),
            less("CPU", "ms", Shown, |figures, _| figures.cpu_ns as f64 / 1e6),
            memory(),
        ],
    }
}
