//! Limits the methods of a type. The limit on the size of files alone lets a type grow without end.

use crate::{
    code::code,
    repository::{Finding, Repository},
};
use std::collections::BTreeMap;

/// The most methods of a type, with those of its traits.
const METHODS_MAX: usize = 100;
/// The types that have more, each with its crate. Their counts may only fall: lower a number when you can, and never raise one.
const LARGEST: [(&str, &str, usize); 5] = [
    ("core", "Context", 114),
    ("core", "Coordinator", 103),
    ("server", "Handler", 107),
    ("sim", "World", 109),
    ("store", "Engine", 110),
];

/// Finds types with more methods than they may have.
pub fn check(repository: &Repository) -> Vec<Finding> {
    let mut findings = Vec::new();
    for name in repository.crates() {
        let mut counts: BTreeMap<String, usize> = BTreeMap::new();
        for (_, text) in repository.crate_sources(&format!("{name}/")) {
            for (type_name, methods) in implementations(&code(text)) {
                *counts.entry(type_name).or_default() += methods;
            }
        }
        for (type_name, count) in counts {
            let listed = LARGEST.iter().find(|(of, listed, _)| *of == name && *listed == type_name);
            let most = listed.map_or(METHODS_MAX, |(.., most)| *most);
            if count > most {
                let what =
                    format!("has {count} methods, more than {most}: give the new job a type of its own");
                findings.push(Finding { path: format!("crates/{name}::{type_name}"), line: 0, what });
            }
        }
    }
    findings
}

/// The type of each `impl` block, without its path and its arguments, and the number of functions in the block.
fn implementations(code: &str) -> Vec<(String, usize)> {
    let blocks = code.split("\nimpl").skip(1).filter(|rest| rest.starts_with([' ', '<']));
    let count = |rest: &str| {
        let (header, body) = rest.split_once('{')?;
        let header = without_arguments(header);
        let path = header.split_whitespace().take_while(|word| *word != "where").last()?;
        let body = if body.starts_with('}') { "" } else { body.split("\n}").next()? };
        Some((path.trim_start_matches('&').rsplit("::").next()?.to_owned(), body.matches(" fn ").count()))
    };
    blocks.filter_map(count).collect()
}

/// Removes everything in angle brackets.
fn without_arguments(text: &str) -> String {
    let mut depth = 0;
    let is_outside = |character: &char| {
        let before = depth;
        depth += i32::from(*character == '<') - i32::from(*character == '>' && depth > 0);
        before == 0 && depth == 0
    };
    text.replace("->", "").chars().filter(is_outside).collect()
}

#[test]
fn a_method_too_many_is_seen_and_fewer_are_fine() {
    for (name, type_name, most) in [("core", "Other", METHODS_MAX), LARGEST[0]] {
        let paths = ["a", "b"].map(|file| format!("crates/{name}/src/{file}.rs"));
        let of_trait = format!(
            "\nimpl<S> From<Vec<S>>\n    for {type_name}<S>\nwhere\n    S: Storage,\n{{\n    fn from() {{}}\n}}\n"
        );
        for (count, wrong) in [(most - 1, 0), (most, 0), (most + 1, 1)] {
            let methods = "    pub fn f() {}\n".repeat(count - 1);
            let own = format!(
                "\nimpl<F: Fn() -> u8> super::{type_name}<F> {{\n{methods}}}\n\npub fn free() {{}}\n"
            );
            assert_eq!(
                crate::found(check, &[(&paths[0], &own), (&paths[1], &of_trait)]).len(),
                wrong,
                "{count}"
            );
        }
    }
}
