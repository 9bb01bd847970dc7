//! In the crates that the simulator runs, a numeric constant is a knob, or `fixed-limits.txt` says why not.

use crate::{
    code::code,
    repository::{Finding, Repository},
};
use std::collections::BTreeSet;

const LIST: &str = "fixed-limits.txt";
const CRATES: [&str; 6] = ["commands/", "core/", "pubsub/", "script/", "store/", "wire/"];
/// Without `u8`, the type of tags and of numbers of tries.
const TYPES: [&str; 7] = ["usize", "u16", "u32", "u64", "i32", "i64", "PageLimit"];
/// The last words in the names of times and of parts of formats.
const NO_SIZES: [&str; 8] = ["MS", "US", "BITS", "SHIFT", "MASK", "CODE", "VERSION", "FORMAT"];

/// The line, module and name of each entry that stands below a reason.
fn entries(text: &str) -> Vec<(usize, &str, &str)> {
    let (mut entries, mut has_reason) = (Vec::new(), false);
    for (at, line) in text.lines().enumerate() {
        let mut words = line.split_whitespace();
        match words.next() {
            None => has_reason = false,
            Some("#") => has_reason = true,
            Some(module) if has_reason => entries.extend(words.map(|name| (at + 1, module, name))),
            Some(_) => {}
        }
    }
    entries
}

/// The line, name, first word of the type, and value of each constant.
fn constants(code: &str) -> impl Iterator<Item = (usize, &str, &str, &str)> {
    code.match_indices("const ").filter_map(|(at, word)| {
        let (name, rest) = code[at + word.len()..].split_once(": ")?;
        let is_parameter = code[..at].trim_end().ends_with(['<', ',']);
        if is_parameter || name.contains(char::is_lowercase) {
            return None;
        }
        let kind = rest.trim_start_matches('(').split([' ', ',', '<']).next()?;
        Some((code[..at].matches('\n').count() + 1, name, kind, rest.split(';').next()?))
    })
}

pub fn check(repository: &Repository) -> Vec<Finding> {
    let entries = entries(repository.files.get(LIST).map_or("", String::as_str));
    let (mut findings, mut used) = (Vec::new(), BTreeSet::new());
    for (path, text) in CRATES.iter().flat_map(|name| repository.crate_sources(name)) {
        let module = path.trim_start_matches("crates/").trim_end_matches(".rs").replacen("/src", "", 1);
        for (line, name, kind, value) in constants(&code(text)) {
            let mut report = |what| findings.push(Finding { path: path.to_owned(), line, what });
            if kind == "Knob" && !value.replace([' ', '\n'], "").contains(&format!("knob!({name},")) {
                report(format!("the knob of {name} has another name"));
            }
            if !TYPES.contains(&kind) || name.rsplit('_').next().is_some_and(|it| NO_SIZES.contains(&it)) {
                continue;
            }
            let covers = |(_, place, listed): &&(usize, &str, &str)| match *listed {
                "*" => module.starts_with(place),
                _ => module == *place && name == *listed,
            };
            match entries.iter().find(covers) {
                Some(entry) => _ = used.insert(entry),
                None => {
                    report(format!("make {name} a knob, or add `{module} {name}` below a reason in {LIST}"))
                }
            }
        }
    }
    for (line, module, name) in entries.iter().filter(|entry| !used.contains(entry)) {
        let what = format!("`{module} {name}` is not needed");
        findings.push(Finding { path: LIST.to_owned(), line: *line, what });
    }
    findings
}

#[test]
fn a_limit_is_a_knob_or_has_a_reason() {
    let count = |source, list| crate::found(check, &[("crates/core/src/a.rs", source), (LIST, list)]).len();
    let fixed = "pub const KEYS: usize = 512;";
    assert_eq!(count(fixed, ""), 1);
    assert_eq!(count(fixed, "# A format.\ncore/a KEYS"), 0);
    assert_eq!(count(fixed, "# A format.\ncore/ *"), 0);
    assert_eq!(count(fixed, "# A format.\n\ncore/a KEYS"), 1, "no reason");
    assert_eq!(count(fixed, "# A format.\ncore/b KEYS"), 2, "missing, and not needed");
    assert_eq!(count("const KEYS: Knob = knob!(KEYS, 512, 1..=4);", ""), 0);
    assert_eq!(count("const KEYS: Knob<u64> = knob!(ROWS, 512, 1..=4);", ""), 1);
    assert_eq!(count("const WAIT_MS: u64 = 5; const fn f<const N: usize, T>(a: u64) {}", ""), 0);
}
