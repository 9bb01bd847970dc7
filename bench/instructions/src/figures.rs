//! The figures: instructions for a request, altogether and by function.

use crate::{
    callgrind::{self, Counts},
    case::Case,
};
use anyhow::{Context, Result};
use clap::ValueEnum;
use harness::machine::version;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, fs, path::Path};

/// With this many percent more instructions than the last time, a case is worse.
const WORSE_PERCENT: f64 = 3.0;
/// Functions with fewer instructions for a request are left out.
const LEAST: u64 = 20;
/// How many functions are named when a case is worse.
const NAMED: usize = 8;

/// All figures of a run.
#[derive(Serialize, Deserialize, Default)]
pub struct Figures {
    /// The compiler. Another one may need more or fewer instructions for the same code.
    compiler: String,
    cases: BTreeMap<String, Figure>,
}

/// Instructions for one request.
#[derive(Serialize, Deserialize, Default)]
struct Figure {
    /// On all servers together.
    all: u64,
    /// On each of the servers that the client does not talk to.
    replica: u64,
    /// By function, without those that it calls.
    functions: BTreeMap<String, u64>,
}

/// How figures compare with the last ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Verdict {
    /// About the same.
    Fine,
    /// A case needs far fewer instructions.
    Better,
    /// A case needs too many more.
    Worse,
}

impl Figure {
    fn new(case: Case, counts: &Counts) -> Figure {
        let replicas = counts.with_calls.iter().filter(|(name, _)| name.ends_with("::replicate"));
        let functions = counts.own.iter().map(|(name, own)| (name.clone(), own / case.requests()));
        Figure {
            all: counts.own.values().sum::<u64>() / case.requests(),
            replica: replicas.map(|(_, cost)| cost).sum::<u64>() / case.requests() / case.other_servers(),
            functions: functions.filter(|(_, own)| *own >= LEAST).collect(),
        }
    }

    /// How many percent more instructions it has than the last one.
    fn more_percent(&self, last: &Figure) -> f64 {
        (self.all as f64 - last.all as f64) * 100.0 / last.all.max(1) as f64
    }

    /// The functions that have grown most.
    fn grown(&self, last: &Figure) -> Vec<(&str, u64, u64)> {
        let before = |name: &String| last.functions.get(name).copied().unwrap_or_default();
        let mut grown: Vec<_> =
            self.functions.iter().map(|(name, own)| (name.as_str(), before(name), *own)).collect();
        grown.retain(|(_, before, now)| now > before);
        grown.sort_by_key(|(_, before, now)| before.wrapping_sub(*now) as i64);
        grown.truncate(NAMED);
        grown
    }
}

impl Figures {
    /// Counts these cases.
    pub fn measure(cases: &[Case]) -> Result<Figures> {
        let counts = callgrind::count(cases)?;
        let cases = cases.iter().zip(&counts);
        let cases = cases.map(|(case, counts)| (case.name(), Figure::new(*case, counts))).collect();
        Ok(Figures {
            compiler: version(Path::new("rustc")).unwrap_or_else(|| "an unknown compiler".to_owned()),
            cases,
        })
    }

    /// Reads the last figures.
    pub fn load(path: &Path) -> Result<Figures> {
        let text = fs::read_to_string(path).with_context(|| format!("read {}", path.display()))?;
        serde_json::from_str(&text).with_context(|| format!("read {}", path.display()))
    }

    /// Takes the figures of the cases that were counted again.
    pub fn replace(&mut self, now: Figures) {
        self.compiler = now.compiler;
        self.cases.extend(now.cases);
    }

    /// Writes them down.
    pub fn save(&self, path: &Path) -> Result<()> {
        let text = serde_json::to_string_pretty(self)? + "\n";
        fs::write(path, text).with_context(|| format!("write {}", path.display()))
    }

    /// Prints each case. If one is worse than the last time, also where the instructions are.
    pub fn print(&self, last: &Figures) {
        println!("instructions for a request, on the server that gets it + on the other servers");
        for case in Case::value_variants() {
            let Some(now) = self.cases.get(&case.name()) else { continue };
            let others = case.other_servers();
            let coordinator = now.all.saturating_sub(others * now.replica);
            let last = last.cases.get(&case.name());
            let more = last
                .map_or("  no last figure".to_owned(), |last| format!("  {:+.1} %", now.more_percent(last)));
            println!(
                "{:<14}{:>7} = {coordinator:>6} + {others} × {:>5}{more}",
                case.title(),
                now.all,
                now.replica
            );
            let Some(last) = last.filter(|last| now.more_percent(last) > WORSE_PERCENT) else { continue };
            for (name, before, own) in now.grown(last) {
                println!("    {before:>6} → {own:>6}  {name}");
            }
        }
        if last.compiler != self.compiler {
            println!("The last figures are from {}, these from {}.", last.compiler, self.compiler);
        }
    }

    /// Compares all cases with the last time.
    pub fn compare(&self, last: &Figures) -> Verdict {
        let judge =
            |(name, now): (&String, &Figure)| match last.cases.get(name).map(|last| now.more_percent(last)) {
                Some(more) if more.abs() <= WORSE_PERCENT => Verdict::Fine,
                Some(more) if more < 0.0 => Verdict::Better,
                _ => Verdict::Worse,
            };
        self.cases.iter().map(judge).max().unwrap_or(Verdict::Worse)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn figures(all: u64, digest: u64) -> Figures {
        let functions = [("digest".to_owned(), digest), ("memcpy".to_owned(), 100)].into();
        Figures {
            compiler: String::new(),
            cases: [("set".to_owned(), Figure { all, replica: 0, functions })].into(),
        }
    }

    #[test]
    fn more_than_three_percent_is_worse() {
        let last = figures(1_000, 300);
        assert_eq!(figures(1_030, 330).compare(&last), Verdict::Fine);
        assert_eq!(figures(1_031, 331).compare(&last), Verdict::Worse);
        assert_eq!(figures(900, 200).compare(&last), Verdict::Better);
        assert_eq!(figures(1_031, 331).cases["set"].grown(&last.cases["set"]), [("digest", 300, 331)]);
    }
}
