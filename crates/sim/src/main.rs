//! `clockwise-sim` runs seeds of the simulator and prints the results.
#![forbid(unsafe_code)]

use clockwise_core::bug::Bug;
use clockwise_sim::{
    Profile, RunOptions, RunReport,
    catch::{BY_SCENARIO, Catch, catch_often, median, profile_against},
    knobs::KnobChoice,
    probes::ProbeStats,
    run::run_with_knobs,
};
use std::{process::ExitCode, time::Instant};

const USAGE: &str = "\
usage: cargo run -p clockwise-sim --example sim --
                     [--seeds N] [--seed S] [--profile NAME] [--bug NAME] [--operations N]
                     [--knobs LIST] [--trace] [--catch TIMES]

  --seeds N      how many seeds to run, from --seed on (default 20)
  --seed S       the first seed (default 1)
  --profile NAME calm, network, crash, clock, layout, members, data-centres, everything, stand-in, decide, long,
                 deletes, rot, storm, apps-three, apps-five, apps-healthy, apps-restarts;
                 defaults-healthy, defaults-faults, defaults-clocks, defaults-layout, defaults-storm
                 or defaults-races;
                 batches-healthy, batches-three, batches-five, batches-layout, batches-deletes, batches-storm
                 or batches-members;
                 commands-healthy, commands-three, commands-five, commands-slow, commands-members
                 or commands-across;
                 namespaces-healthy, namespaces-three, namespaces-five, namespaces-members,
                 namespaces-moves, namespaces-calm-moves, namespaces-storm,
                 namespaces-leases or namespaces-frozen;
                 `defaults`, `apps`, `batches`, `commands` and `namespaces` run the profiles that begin so in turn
                 (default: all, with namespaces in a third of the seeds)
  --bug NAME     switch on a known bug; `all` runs the same seeds with each of them
  --operations N more client operations in each seed than the thousand that it has by itself
  --knobs LIST   override the limits that the seed chooses, with commas between: NAME=NUMBER, NAME=real, NAME=LOW-HIGH
                 for other tiny values, and `real` for all other knobs.
                 NAME is the end of a knob's path, such as EXCHANGE_KEYS or limits::ROUNDS
  --trace        print what happens
  --catch TIMES  instead of that: how long each known bug stays hidden, caught so many times from different seeds on";

struct Arguments {
    seeds: u64,
    first: u64,
    /// Consecutive seeds cycle through these profiles.
    profiles: Vec<Profile>,
    bugs: Vec<Bug>,
    operations: u64,
    knobs: String,
    trace: bool,
    catch: Option<u64>,
}

fn main() -> ExitCode {
    let arguments = match parse(std::env::args().skip(1)) {
        Ok(arguments) => arguments,
        Err(why) => {
            eprintln!("{why}\n\n{USAGE}");
            return ExitCode::from(2);
        }
    };
    if let Some(times) = arguments.catch {
        return if show_catches(&arguments.bugs, times) { ExitCode::SUCCESS } else { ExitCode::FAILURE };
    }
    let mut clean = true;
    for bug in &arguments.bugs {
        clean &= run_seeds(&arguments, *bug);
    }
    if clean { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn parse(mut words: impl Iterator<Item = String>) -> Result<Arguments, String> {
    let mut arguments = Arguments {
        seeds: 20,
        first: 1,
        profiles: Profile::mix(),
        bugs: vec![Bug::None],
        operations: 0,
        knobs: String::new(),
        trace: false,
        catch: None,
    };
    while let Some(flag) = words.next() {
        let mut value = || words.next().ok_or(format!("{flag} needs a value"));
        let number = |text: String| text.parse().map_err(|_| format!("{text} is not a number"));
        match flag.as_str() {
            "--seeds" => arguments.seeds = number(value()?)?,
            "--seed" => arguments.first = number(value()?)?,
            "--profile" | "--mix" => {
                let name = value()?;
                arguments.profiles = match name.as_str() {
                    "defaults" | "apps" | "batches" | "commands" | "namespaces" => {
                        Profile::ALL.into_iter().filter(|profile| profile.name().starts_with(&name)).collect()
                    }
                    _ => vec![Profile::parse(&name).ok_or(format!("there is no profile {name}"))?],
                };
            }
            "--bug" | "--canary" => {
                let name = value()?;
                arguments.bugs = bugs(&name).ok_or(format!("there is no bug {name}"))?;
            }
            "--operations" => arguments.operations = number(value()?)?,
            "--knobs" => {
                arguments.knobs = value()?;
                KnobChoice::of(0).overridden(&arguments.knobs)?;
            }
            "--trace" => arguments.trace = true,
            "--catch" => arguments.catch = Some(number(value()?)?.max(1)),
            _ => return Err(format!("{flag} is not known")),
        }
    }
    Ok(arguments)
}

fn bugs(name: &str) -> Option<Vec<Bug>> {
    if name == "all" {
        return Some(Bug::ALL.to_vec());
    }
    Bug::named(name).map(|bug| vec![bug])
}

/// Catches each injected bug several times and prints the medians. True if every bug was caught each time.
fn show_catches(bugs: &[Bug], times: u64) -> bool {
    let in_seeds =
        Bug::ALL.into_iter().chain(Bug::OF_DEFAULTS).filter(|bug| !BY_SCENARIO.contains(bug)).collect();
    let bugs: Vec<Bug> = if bugs == [Bug::None] { in_seeds } else { bugs.to_vec() };
    println!("| bug | profile | seeds | operations | simulated s | caught |\n|---|---|--:|--:|--:|--:|");
    let (mut all, mut everyone) = (Vec::new(), true);
    let text = |figure: Option<u64>| figure.map_or("never".to_owned(), |figure| figure.to_string());
    for bug in bugs {
        let catches = catch_often(bug, times);
        let caught = catches.iter().flatten().count();
        everyone &= caught as u64 == times;
        let middle =
            |figure: fn(&Catch) -> u64| median(catches.iter().map(|catch| catch.as_ref().map(figure)));
        let operations = middle(|catch| catch.operations);
        let simulated_s = middle(|catch| catch.simulated_ms / 1_000);
        let seeds = text(middle(|catch| catch.seeds));
        println!(
            "| {bug:?} | {} | {seeds} | {} | {} | {caught} of {times} |",
            profile_against(bug).name(),
            text(operations),
            text(simulated_s)
        );
        all.push((operations, simulated_s));
    }
    let operations = median(all.iter().map(|(operations, _)| *operations));
    let simulated_s = median(all.iter().map(|(_, simulated_s)| *simulated_s));
    println!("| median | | | {} | {} | |", text(operations), text(simulated_s));
    everyone
}

#[derive(Default)]
struct Totals {
    /// Fewest and most servers in a seed.
    servers: Option<(usize, usize)>,
    operations: u64,
    outcomes: [u64; 3],
    faults: u64,
    syncs_failed: u64,
    frames: u64,
    batches: u64,
    large_frames: u64,
    fast_replies: u64,
    local_reads: u64,
    attached: [u64; 2],
    declined_offers: u64,
    read_repairs: u64,
    hints: u64,
    hints_refused: u64,
    collected: u64,
    rounds: [u64; 2],
    downs: u64,
    amnesia: u64,
    probes: ProbeStats,
    simulated_us: u64,
    violations: usize,
    failed: u64,
}

/// Runs the requested seeds. True if the checkers found no broken promise.
fn run_seeds(arguments: &Arguments, bug: Bug) -> bool {
    let began = Instant::now();
    let mut totals = Totals::default();
    for seed in arguments.first..arguments.first.saturating_add(arguments.seeds) {
        let profile = Profile::in_turn(&arguments.profiles, seed);
        let options =
            RunOptions { profile, seed, bug, operations: arguments.operations, trace: arguments.trace };
        let knobs = KnobChoice::of(seed).overridden(&arguments.knobs).expect("the list was checked");
        let report = run_with_knobs(options, knobs);
        totals.add(&report);
        show(&report, &arguments.knobs);
    }
    let seconds = began.elapsed().as_secs_f64();
    let Totals { operations, outcomes: [done, rejected, unknown], faults, frames, .. } = totals;
    println!("bug      {bug:?}");
    println!("seeds       {}, {} of them with a violation", arguments.seeds, totals.failed);
    let (fewest, most) = totals.servers.unwrap_or_default();
    println!("servers     {fewest} to {most}");
    println!("operations  {operations}: {done} done, {rejected} rejected, {unknown} unknown");
    println!("faults      {faults}, {} failed syncs among them", totals.syncs_failed);
    println!("violations  {}", totals.violations);
    println!(
        "inside      {frames} frames, {} declined offers, {} read repairs, {} hints delivered, {} times declared down, {} times amnesia",
        totals.declined_offers, totals.read_repairs, totals.hints, totals.downs, totals.amnesia
    );
    let [done, void] = totals.rounds;
    println!(
        "            {} hints refused for want of room, {} records collected, {done} rounds, {void} void",
        totals.hints_refused, totals.collected
    );
    println!(
        "            {} batches, {} large frames, {} replies on a fast path",
        totals.batches, totals.large_frames, totals.fast_replies
    );
    println!(
        "            {} attached proposals, {} of them declined, {} reads under a lease",
        totals.attached[0], totals.attached[1], totals.local_reads
    );
    let ProbeStats { outages, longest_us, snapshots, at_limit, .. } = totals.probes;
    println!(
        "probes      {outages} outages, longest wait {} ms, {snapshots} snapshots, {at_limit} writes at a size limit",
        longest_us / 1_000
    );
    println!("simulated   {:.1} s in {seconds:.1} s", totals.simulated_us as f64 / 1e6);
    println!("speed       {:.0} operations a second", operations as f64 / seconds);
    totals.violations == 0
}

impl Totals {
    fn add(&mut self, report: &RunReport) {
        let (fewest, most) = self.servers.unwrap_or((report.servers, report.servers));
        self.servers = Some((fewest.min(report.servers), most.max(report.servers)));
        self.operations += report.operations;
        self.faults += report.faults;
        self.syncs_failed += report.syncs_failed;
        self.frames += report.frames;
        self.batches += report.batches;
        self.large_frames += report.large_frames;
        self.fast_replies += report.fast_replies;
        self.local_reads += report.local_reads;
        self.attached[0] += report.attached[0];
        self.attached[1] += report.attached[1];
        self.declined_offers += report.declined_offers;
        self.read_repairs += report.read_repairs;
        self.hints += report.hints;
        self.hints_refused += report.hints_refused;
        self.downs += report.downs;
        self.amnesia += report.amnesia;
        self.collected += report.collected;
        self.rounds[0] += report.rounds[0];
        self.rounds[1] += report.rounds[1];
        self.probes.add(report.probes);
        self.simulated_us += report.simulated_us;
        self.violations += report.violations.len();
        self.failed += u64::from(!report.violations.is_empty());
        for (total, outcome) in self.outcomes.iter_mut().zip(report.outcomes) {
            *total += outcome;
        }
    }
}

fn show(report: &RunReport, overrides: &str) {
    for line in &report.text {
        println!("{line}");
    }
    if report.violations.is_empty() {
        return;
    }
    println!(
        "seed {} of profile {}: {} servers, {} operations, {} faults, {} violations",
        report.seed,
        report.profile.name(),
        report.servers,
        report.operations,
        report.faults,
        report.violations.len()
    );
    for violation in report.violations.iter().take(12) {
        println!("  {}: key {}: {}", violation.checker, violation.key, violation.what);
    }
    let knobs: String = report.knobs.iter().map(|(name, value)| format!(",{name}={value}")).collect();
    println!("  knobs: real{knobs}");
    let flag = if overrides.is_empty() { "" } else { " --knobs " };
    println!("  again: {}{flag}{overrides}", report.command());
}
