//! Cost follows the request (rule R94): every command on keys runs in a namespace at one size and at ten times that size.

mod background;
mod cases;
mod data;
mod exceptions;
mod meter;
mod removals;

use cases::{CONSTANT, LINEAR, LISTING, UNMEASURED};
use clockwise_commands::{Category, CommandSpec, Flag, all_specs, find};
use data::{Dimension, FilledNamespace, Sending};
use exceptions::EXCEPTIONS;
use meter::{COUNTED, Counted};
use std::collections::BTreeMap;

const FACTOR: usize = 10;

fn all_cases() -> impl Iterator<Item = &'static str> {
    [CONSTANT, LINEAR, LISTING].into_iter().flatten().copied()
}

fn spec_of(case: &str) -> &'static CommandSpec {
    let mut words = case.rsplit(';').next().unwrap().trim_start_matches('}').split_whitespace();
    let spec = find(words.next().unwrap().as_bytes()).unwrap();
    words.next().and_then(|word| spec.subcommand(word.as_bytes())).unwrap_or(spec)
}

/// The case with its keys for a dimension. `None`: the dimension does not apply.
fn within(case: &str, dimension: Dimension) -> Option<String> {
    let key = if dimension == Dimension::Collection { 'l' } else { 's' };
    let case = case.replace("$k", &format!("${key}")).replace("!k", &format!("!{key}"));
    let mut keys = case.split(['$', '!']).skip(1);
    let applies = match dimension {
        Dimension::Value => keys.any(|key| key.starts_with('s')),
        Dimension::Collection => keys.any(|key| !key.starts_with('s')),
        Dimension::Named => case.contains('{') || case.contains("<n>"),
        Dimension::OtherKeys | Dimension::DeletedKeys => true,
    };
    applies.then_some(case)
}

/// The most that a count may be at the larger size. It leaves room for another level of a tree, and for a page that is cut.
fn allowed(case: &str, dimension: Dimension, counted: Counted, small: u64) -> u64 {
    let is_bytes = matches!(counted, Counted::Read | Counted::Logged);
    let is_linear = match dimension {
        Dimension::Value | Dimension::Collection => LINEAR.contains(&case),
        Dimension::Named => is_bytes,
        Dimension::OtherKeys => LISTING.contains(&case),
        Dimension::DeletedKeys => false,
    };
    3 * small * if is_linear { FACTOR as u64 } else { 1 } + if is_bytes { 16 * 1024 } else { 2 }
}

fn check(dimension: Dimension) {
    let mut namespaces = [1, FACTOR].map(|factor| FilledNamespace::new(dimension, factor));
    let mut excesses = BTreeMap::<_, String>::new();
    for case in all_cases() {
        let (Some(text), spec) = (within(case, dimension), spec_of(case)) else { continue };
        let in_script = (!spec.has_flag(Flag::NoScript)).then_some(Sending::InScript);
        for sending in [Sending::Alone, Sending::Pipelined].into_iter().chain(in_script) {
            let [small, mut large] = namespaces.each_mut().map(|namespace| namespace.measure(&text, sending));
            // The same writes may take several times the bytes, depending on the state of the log, and the scrub may have read a page.
            for counted in [Counted::Logged, Counted::Logged, Counted::Read] {
                let at = counted as usize;
                if large[at] > allowed(case, dimension, counted, small[at]) {
                    large[at] = namespaces[1].measure(&text, sending)[at];
                }
            }
            println!("{dimension:?}, {text}, {sending:?}: {small:?} to {large:?}");
            assert!(small[Counted::Rounds as usize] > 0, "{text} reaches no shard");
            for (counted, (small, large)) in COUNTED.into_iter().zip(small.into_iter().zip(large)) {
                if large > allowed(case, dimension, counted, small) {
                    *excesses.entry((counted, spec.name)).or_default() +=
                        &format!(" {sending:?} {small} to {large}");
                }
            }
        }
    }
    let mut faults = Vec::new();
    for (_, counts, names, reason) in EXCEPTIONS.iter().filter(|exception| exception.0 == dimension) {
        for excess in counts.iter().flat_map(|counted| names.split(' ').map(|name| (*counted, name))) {
            if excesses.remove(&excess).is_none() {
                faults.push(format!("{dimension:?} {excess:?} needs no exception: {reason}"));
            }
        }
    }
    faults.extend(excesses.iter().map(|(excess, how)| format!("{dimension:?} {excess:?} grows:{how}")));
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
fn every_command_on_keys_has_a_case() {
    let uses_keys = |spec: &&CommandSpec| {
        let names_keys = spec.first > 0 && !spec.names_channels() || spec.counted_keys.is_some();
        names_keys || [Category::Read, Category::Write].into_iter().any(|it| spec.is_in(it))
    };
    let lacks_case = |name: &&str| all_cases().all(|case| spec_of(case).name != *name);
    let mut lacking = Vec::from_iter(all_specs().filter(uses_keys).map(|spec| spec.name).filter(lacks_case));
    let mut excused = Vec::from_iter(UNMEASURED.iter().flat_map(|(names, _)| names.split(' ')));
    lacking.sort_unstable();
    excused.sort_unstable();
    assert_eq!(lacking, excused);
}

#[test]
fn with_the_value() {
    check(Dimension::Value);
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_with_the_collection() {
    check(Dimension::Collection);
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_with_the_keys_and_items_named() {
    check(Dimension::Named);
}

#[test]
fn with_the_other_keys() {
    check(Dimension::OtherKeys);
}

#[test]
fn with_the_deleted_keys() {
    check(Dimension::DeletedKeys);
}
