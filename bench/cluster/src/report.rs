//! All results of a run: medians, ratios and goals, as tables and as JSON.

use crate::load::Stretch;
use harness::{process::Usage, stats::median};
use serde_json::{Value, json};

/// One measured stretch of one system.
pub struct Run {
    /// The measured requests, such as `SET depth 16`.
    pub case: String,
    /// The name of the system.
    pub system: &'static str,
    /// The round, counted from 1.
    pub round: u32,
    /// The measurements of the load generator.
    pub stretch: Stretch,
    /// The CPU time that the servers used.
    pub usage: Usage,
}

/// Medians over the rounds of one case and one system.
#[derive(Clone, Default)]
pub struct Medians {
    /// Operations per second.
    pub per_s: f64,
    /// Operations per second of server CPU.
    pub per_cpu_s: f64,
    /// Share of server CPU spent in the kernel.
    pub kernel_share: f64,
    /// Server cores kept busy.
    pub cores: f64,
    /// Cores that the load generator kept busy.
    pub generator_cores: f64,
    /// Latency of batches at 50, 99 and 99.9 % in microseconds.
    pub latency_us: [f64; 3],
}

/// A goal for speed or size, and the value that was reached.
pub struct Goal {
    /// A description of the goal.
    pub name: String,
    /// The value that was reached.
    pub value: f64,
    /// The bound.
    pub bound: f64,
    /// Whether `value` must be at least the bound. Otherwise it must be at most the bound.
    pub at_least: bool,
}

impl Goal {
    /// Whether the goal is met.
    pub fn is_met(&self) -> bool {
        if self.at_least { self.value >= self.bound } else { self.value <= self.bound }
    }
}

/// All results of a run.
#[derive(Default)]
pub struct Report {
    /// Measured stretches.
    pub runs: Vec<Run>,
    /// The results of comparisons.
    pub pairs: Vec<Value>,
    /// Goals.
    pub goals: Vec<Goal>,
    /// Descriptions of the operations that failed.
    pub failures: Vec<String>,
    /// Other results, by name.
    pub more: serde_json::Map<String, Value>,
}

impl Report {
    /// Medians of a case, if it was measured.
    pub fn medians(&self, case: &str, system: &str) -> Option<Medians> {
        let runs: Vec<&Run> =
            self.runs.iter().filter(|run| run.case == case && run.system == system).collect();
        if runs.is_empty() {
            return None;
        }
        let of = |figure: &dyn Fn(&Run) -> f64| median(runs.iter().map(|run| figure(run)).collect());
        let wall = |run: &Run| run.stretch.wall.as_secs_f64();
        let us = |quantile: f64| of(&|run: &Run| run.stretch.latency.quantile_us(quantile));
        Some(Medians {
            per_s: of(&|run| run.stretch.operations as f64 / wall(run)),
            per_cpu_s: of(&|run| run.stretch.operations as f64 / run.usage.total_s()),
            kernel_share: of(&|run| run.usage.system_s / run.usage.total_s()),
            cores: of(&|run| run.usage.total_s() / wall(run)),
            generator_cores: of(&|run| run.stretch.generator_cpu_s / wall(run)),
            latency_us: [us(0.5), us(0.99), us(0.999)],
        })
    }

    /// The results as tables.
    pub fn to_text(&self) -> String {
        let mut text = String::new();
        if !self.runs.is_empty() {
            text.push_str(
                "| case | system | op/s | op per server-CPU-s | kernel | server cores | generator cores | p50 us | p99 us | p99.9 us |\n\
                 |---|---|--:|--:|--:|--:|--:|--:|--:|--:|\n",
            );
        }
        for (case, system) in self.cases() {
            let Some(medians) = self.medians(&case, system) else { continue };
            let [p50, p99, p999] = medians.latency_us;
            text.push_str(&format!(
                "| {case} | {system} | {:.0} | {:.0} | {:.0} % | {:.2} | {:.2} | {p50:.0} | {p99:.0} | {p999:.0} |\n",
                medians.per_s,
                medians.per_cpu_s,
                medians.kernel_share * 100.0,
                medians.cores,
                medians.generator_cores,
            ));
        }
        if !self.goals.is_empty() {
            text.push_str("\n| goal | bound | measured | |\n|---|--:|--:|---|\n");
            for goal in &self.goals {
                let sign = if goal.at_least { ">=" } else { "<=" };
                let verdict = if goal.is_met() { "met" } else { "missed" };
                text.push_str(&format!(
                    "| {} | {sign} {} | {:.2} | {verdict} |\n",
                    goal.name, goal.bound, goal.value
                ));
            }
        }
        text
    }

    /// The results as JSON.
    pub fn to_json(&self) -> Value {
        let runs: Vec<Value> = self.runs.iter().map(run_json).collect();
        let medians = self.cases().into_iter().filter_map(|(case, system)| {
            let medians = self.medians(&case, system)?;
            let [p50, p99, p999] = medians.latency_us;
            Some(json!({
                "case": case, "system": system, "op_per_s": medians.per_s, "op_per_cpu_s": medians.per_cpu_s,
                "kernel_share": medians.kernel_share, "server_cores": medians.cores,
                "generator_cores": medians.generator_cores, "p50_us": p50, "p99_us": p99, "p999_us": p999,
            }))
        });
        let medians: Vec<Value> = medians.collect();
        let goals: Vec<Value> = self.goals.iter().map(|goal| {
            json!({ "goal": goal.name, "value": goal.value, "bound": goal.bound, "at_least": goal.at_least, "met": goal.is_met() })
        }).collect();
        let mut all = self.more.clone();
        all.insert("medians".into(), Value::Array(medians));
        all.insert("pairs".into(), json!(self.pairs));
        all.insert("goals".into(), Value::Array(goals));
        all.insert("failures".into(), json!(self.failures));
        all.insert("runs".into(), Value::Array(runs));
        Value::Object(all)
    }

    /// Cases and systems in the order in which they were first measured.
    fn cases(&self) -> Vec<(String, &'static str)> {
        let mut cases: Vec<(String, &'static str)> = Vec::new();
        for run in &self.runs {
            if !cases.iter().any(|(case, system)| *case == run.case && *system == run.system) {
                cases.push((run.case.clone(), run.system));
            }
        }
        cases.sort_by_key(|(case, _)| self.runs.iter().position(|run| run.case == *case));
        cases
    }
}

fn run_json(run: &Run) -> Value {
    let us = |quantile: f64| run.stretch.latency.quantile_us(quantile);
    json!({
        "case": run.case, "system": run.system, "round": run.round,
        "operations": run.stretch.operations, "wall_s": run.stretch.wall.as_secs_f64(),
        "server_user_s": run.usage.user_s, "server_system_s": run.usage.system_s,
        "server_threads_s": run.usage.threads, "generator_cpu_s": run.stretch.generator_cpu_s,
        "errors": run.stretch.faults.errors, "missing": run.stretch.faults.missing,
        "p50_us": us(0.5), "p99_us": us(0.99), "p999_us": us(0.999),
        "max_us": us(1.0),
    })
}

#[cfg(test)]
mod tests {
    use super::Goal;

    #[test]
    fn a_goal_that_was_not_measured_is_not_met() {
        let goal = |value, at_least| Goal { name: String::new(), value, bound: 1.0, at_least };
        assert!(goal(1.0, true).is_met() && goal(1.0, false).is_met());
        assert!(!goal(0.9, true).is_met() && !goal(1.1, false).is_met());
        assert!(!goal(f64::NAN, true).is_met() && !goal(f64::NAN, false).is_met());
    }
}
