//! What a run leaves behind, and the verdict on it.

use super::{
    clients::TEAMS,
    history::{Answer, Command, History, Operation, Outcome},
    judge::Judge,
    run::Plan,
    schedule::CALM,
};
use std::{collections::BTreeMap, fmt::Write, time::Duration};

/// Histories that are printed for each workload and check.
const SHOWN: usize = 2;
/// The faults that began this long before a history are printed with it.
const LOOK_BACK: Duration = Duration::from_secs(8);
/// Each workload must write successfully at least once in this time, on average, while there are faults.
const SUCCESS_EVERY: Duration = Duration::from_secs(4);
/// The least share of all commands that must be answered without an error, in percent.
const DONE_PERCENT: usize = 50;

/// See the module.
#[derive(Debug)]
pub struct Record {
    pub plan: Plan,
    pub judge: Judge,
    pub histories: Vec<History>,
    /// How often each kind of fault and of layout change happened.
    pub faults: BTreeMap<&'static str, u64>,
    pub errors: BTreeMap<String, u64>,
    pub complaints: Vec<String>,
    pub events: Vec<(Duration, String)>,
}

impl Record {
    /// A report on the run. It is an error if a promise was broken, or if the run did too little to show that.
    pub fn verdict(&self) -> Result<String, String> {
        let mut text = self.figures();
        let complaints = [self.complaints.clone(), self.shortfalls()].concat();
        complaints.iter().take(20).for_each(|complaint| writeln!(text, "{complaint}").unwrap());
        let mut broken: BTreeMap<_, usize> = BTreeMap::new();
        for history in &self.histories {
            let Some(violation) = self.judge.check(history) else { continue };
            let count = broken.entry((history.workload, violation.check)).or_default();
            *count += 1;
            if *count <= SHOWN {
                writeln!(text, "\n{}faults: {}\n", violation.text, self.events_around(history)).unwrap();
            }
        }
        let violations = complaints.len() + broken.values().sum::<usize>();
        writeln!(text, "violations  {violations} {broken:?}").unwrap();
        if violations == 0 { Ok(text) } else { Err(text) }
    }

    fn operations(&self) -> impl Iterator<Item = &Operation> + Clone {
        self.histories.iter().flat_map(|history| &history.operations)
    }

    /// How many writes of each workload had an effect after the first fault.
    fn successes(&self) -> Vec<(String, usize)> {
        let is_success = |it: &&Operation| {
            let is_idle = matches!(it.outcome, Outcome::Done(Answer::Did(false)));
            it.sent > CALM && it.is_done() && it.command != Command::Get && !is_idle
        };
        let mut counts = TEAMS.map(|(workload, ..)| (workload, 0));
        for history in &self.histories {
            let (_, count) =
                counts.iter_mut().find(|(it, _)| *it == history.workload).expect("it has a team");
            *count += history.operations.iter().filter(is_success).count();
        }
        let is_commit = |it: &&Operation| matches!(it.command, Command::Commit { .. });
        let commits = ("EXEC".to_owned(), self.operations().filter(is_success).filter(is_commit).count());
        counts.iter().map(|(workload, count)| (format!("{workload:?}"), *count)).chain([commits]).collect()
    }

    fn shortfalls(&self) -> Vec<String> {
        let least =
            (self.plan.length.saturating_sub(CALM).as_secs() / SUCCESS_EVERY.as_secs()).max(1) as usize;
        let few = self.successes().into_iter().filter(|(_, count)| *count < least);
        let mut shortfalls: Vec<String> = few
            .map(|(name, count)| format!("[run] {name}: only {count} writes succeeded, not {least}"))
            .collect();
        let (all, done) = (self.operations().count(), self.operations().filter(|it| it.is_done()).count());
        if 100 * done < DONE_PERCENT * all {
            shortfalls.push(format!("[run] only {done} of {all} commands were answered without an error"));
        }
        shortfalls
    }

    fn figures(&self) -> String {
        let Plan { servers, flags, seed, .. } = self.plan;
        let seconds = self.operations().map(|it| it.ended.as_secs()).max().unwrap_or(0);
        let done = self.operations().filter(|it| it.is_done());
        let sets = done.clone().filter(|it| matches!(it.command, Command::Set(_)));
        let by_owners = sets.clone().filter(|set| self.judge.had_no_stand_ins(set)).count();
        let lines = [
            format!("outside     {servers} servers, settings {flags:?}, seed {seed}, {seconds} s"),
            format!(
                "commands    {} done on {} keys, errors {:?}",
                done.count(),
                self.histories.len(),
                self.errors
            ),
            format!("writes      {:?}", self.successes()),
            format!("SET         {by_owners} of {} certainly without stand-ins", sets.count()),
            format!("calm        for {:.1} s", self.judge.calm_until.as_secs_f64()),
            format!("faults      {:?}", self.faults),
        ];
        lines.join("\n") + "\n"
    }

    fn events_around(&self, history: &History) -> String {
        let first = history.operations.iter().map(|it| it.sent).min().unwrap_or_default();
        let last = history.operations.iter().map(|it| it.ended).max().unwrap_or_default();
        let near = self.events.iter().filter(|(at, _)| (first.saturating_sub(LOOK_BACK)..=last).contains(at));
        near.map(|(at, event)| format!("{:.2} {event}", at.as_secs_f64())).collect::<Vec<_>>().join("; ")
    }
}
