//! Prints figures beside their targets, and remembers those that are missed.

use crate::load::{Ending, Sample};

#[derive(Default)]
pub struct Targets {
    /// Names the cluster that is measured.
    scope: String,
    /// The figures of the older release are only printed.
    is_baseline: bool,
    missed: Vec<String>,
}

impl Targets {
    pub fn begin(&mut self, scope: String, is_baseline: bool) {
        println!("\n== {scope}");
        (self.scope, self.is_baseline) = (scope, is_baseline);
    }

    pub fn require(&mut self, holds: bool, text: &str) {
        let is_missed = !holds && !self.is_baseline;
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

    pub fn at_least(&mut self, name: &str, figure: f64, least: f64) {
        self.require(figure >= least, &format!("{name}: {figure:.2} (at least {least})"));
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
        for (figure, is_baseline, missed) in
            [(3.0, false, 0), (3.1, false, 1), (f64::NAN, false, 2), (9.0, true, 0)]
        {
            let mut targets = Targets { is_baseline, ..Targets::default() };
            targets.at_most("figure", figure, 3.0);
            targets.at_least("figure", figure, 3.0);
            assert_eq!(targets.missed.len(), missed, "{figure}");
        }
    }
}
