//! All results of a run: ratios and goals, as a table and as JSON.

use serde_json::{Value, json};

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
    /// The goals as a table.
    pub fn to_text(&self) -> String {
        let mut text = String::new();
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
        let goals: Vec<Value> = self.goals.iter().map(|goal| {
            json!({ "goal": goal.name, "value": goal.value, "bound": goal.bound, "at_least": goal.at_least, "met": goal.is_met() })
        }).collect();
        let mut all = self.more.clone();
        all.insert("pairs".into(), json!(self.pairs));
        all.insert("goals".into(), Value::Array(goals));
        all.insert("failures".into(), json!(self.failures));
        Value::Object(all)
    }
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
