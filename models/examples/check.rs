//! Runs the searches that take too long for the tests.

use std::process::ExitCode;
use std::time::Instant;

use clockwise_models::catalog::{long_scopes, random_batches, random_chains, random_one_key, small_scopes};
use clockwise_models::scope::Scope;
use clockwise_models::search::{Coverage, explore, walk};
use clockwise_models::{lease, offer, transaction};

const USAGE: &str = "usage: check scopes [PART_OF_NAME] | check walks batches|chains|one-key COUNT FIRST_SEED | check leases|offers|transactions [PART_OF_NAME]";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let result = match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["scopes"] => scopes(""),
        ["scopes", filter] => scopes(filter),
        ["walks", "batches", count, seed] => walks(random_batches, count, seed),
        ["walks", "chains", count, seed] => walks(random_chains, count, seed),
        ["walks", "one-key", count, seed] => walks(random_one_key, count, seed),
        ["leases"] => leases(""),
        ["leases", filter] => leases(filter),
        ["offers"] => offers(""),
        ["offers", filter] => offers(filter),
        ["transactions"] => transactions(""),
        ["transactions", filter] => transactions(filter),
        _ => Err(USAGE.into()),
    };
    if let Err(message) = result {
        eprintln!("{message}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

/// The scopes with `filter` in their name.
fn chosen<S>(lists: [Vec<(&'static str, S)>; 2], filter: &str) -> Result<Vec<(&'static str, S)>, String> {
    let scopes = Vec::from_iter(lists.into_iter().flatten().filter(|(name, _)| name.contains(filter)));
    if scopes.is_empty() {
        return Err(format!("no scope has {filter:?} in its name"));
    }
    Ok(scopes)
}

fn scopes(filter: &str) -> Result<(), String> {
    for (name, scope) in chosen([small_scopes(), long_scopes()], filter)? {
        let began = Instant::now();
        let coverage = explore(&scope).map_err(|found| format!("{name}: {found}"))?;
        println!("{name}: {coverage:?} in {:.1?}", began.elapsed());
    }
    Ok(())
}

fn leases(filter: &str) -> Result<(), String> {
    for (name, scope) in chosen([lease::catalog::small_scopes(), lease::catalog::long_scopes()], filter)? {
        let began = Instant::now();
        let coverage = lease::explore(&scope).map_err(|found| format!("{name}: {found}"))?;
        println!("{name}: {coverage:?} in {:.1?}", began.elapsed());
        if coverage.confirmed_at_end == 0 || scope.leases && coverage.with_lease == 0 {
            return Err(format!("{name}: the scope checks nothing"));
        }
    }
    Ok(())
}

fn offers(filter: &str) -> Result<(), String> {
    for (name, scope) in chosen([offer::catalog::small_scopes(), offer::catalog::long_scopes()], filter)? {
        let began = Instant::now();
        let coverage = offer::explore(&scope).map_err(|found| format!("{name}: {found}"))?;
        println!("{name}: {coverage:?} in {:.1?}", began.elapsed());
        if coverage.answered_sets == 0 {
            return Err(format!("{name}: the scope checks nothing"));
        }
    }
    Ok(())
}

fn transactions(filter: &str) -> Result<(), String> {
    use transaction::catalog::{families, long_scopes, small_scopes};
    let singles = small_scopes().into_iter().chain(long_scopes()).map(|(name, scope)| (name, vec![scope]));
    for (name, family) in chosen([singles.collect(), families()], filter)? {
        let (began, mut states) = (Instant::now(), 0);
        for scope in &family {
            let coverage =
                transaction::explore(scope).map_err(|found| format!("{name}: {scope:?}: {found}"))?;
            if !coverage.has_all_successes(scope) {
                return Err(format!("{name}: a job never succeeds in {scope:?}"));
            }
            states += coverage.states;
        }
        println!("{name}: {states} states in {:.1?}", began.elapsed());
    }
    Ok(())
}

fn walks(scope_of: fn(u64) -> Scope, count: &str, first_seed: &str) -> Result<(), String> {
    let (Ok(count), Ok(first_seed)) = (count.parse(), first_seed.parse::<u64>()) else {
        return Err(USAGE.into());
    };
    let (began, mut coverage) = (Instant::now(), Coverage::default());
    for seed in (0..count).map(|index| first_seed.wrapping_add(index)) {
        walk(&scope_of(seed), seed, &mut coverage).map_err(|found| format!("seed {seed}: {found}"))?;
    }
    println!("{count} walks: {coverage:?} in {:.1?}", began.elapsed());
    Ok(())
}
