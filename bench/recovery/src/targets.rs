//! Prints figures beside their targets, and remembers the targets that are missed.

use crate::load::{Ending, Sample};

/// Prints a figure of speed beside its goal. The figure depends on the machine, so a miss fails no run.
pub fn print_goal(name: &str, figure: f64, most: f64) {
    println!("{name}: {figure:.2} (goal: at most {most}){}", if figure <= most { "" } else { "  not met" });
}

#[derive(Default)]
pub struct Targets {
    /// Names the cluster that is measured.
    scope: String,
    missed: Vec<String>,
}

impl Targets {
    pub fn begin(&mut self, scope: String) {
        println!("\n== {scope}");
        self.scope = scope;
    }

    pub fn require(&mut self, holds: bool, text: &str) {
        let is_missed = !holds;
        println!("{text}{}", if is_missed { "  MISSED" } else { "" });
        self.missed.extend(is_missed.then(|| format!("{}: {text}", self.scope)));
    }

    pub fn verdict(&self) -> anyhow::Result<()> {
        anyhow::ensure!(self.missed.is_empty(), "missed targets:\n{}", self.missed.join("\n"));
        Ok(())
    }

    pub fn at_most(&mut self, name: &str, figure: f64, most: f64) {
        self.require(figure <= most, &format!("{name}: {figure:.2} (at most {most})"));
    }

    /// No request of a phase may fail.
    pub fn all_answered<'a>(&mut self, phase: &str, samples: impl IntoIterator<Item = &'a Sample>) {
        let failures = Vec::from_iter(samples.into_iter().filter_map(|it| match &it.ending {
            Ending::Answered => None,
            Ending::Wrong(reply) => Some(&reply[..]),
            Ending::Disconnected => Some("no reply"),
        }));
        let first = failures.first().map(|it| format!(", first {it}")).unwrap_or_default();
        self.require(failures.is_empty(), &format!("{phase}: {} errors{first}", failures.len()));
    }
}

#[cfg(test)]
mod tests {
    use super::Targets;

    #[test]
    fn a_figure_beyond_its_bound_or_without_a_value_is_missed() {
        for (figure, missed) in [(3.0, 0), (3.1, 1), (f64::NAN, 1)] {
            let mut targets = Targets::default();
            targets.at_most("figure", figure, 3.0);
            assert_eq!(targets.missed.len(), missed, "{figure}");
        }
    }
}
