//! Rules for types: a reader can find all methods of a type, and a search for its name finds few others.

use crate::{
    code::code,
    repository::{Finding, Repository},
};
use std::collections::{BTreeMap, BTreeSet};

/// The most files in which one type has methods. The limit on the size of files alone lets a type grow without end.
const FILES_MAX: usize = 12;
/// The most types of one name, in all crates together.
const NAMESAKES_MAX: usize = 4;

/// Finds types that have methods in too many files. Methods of traits count too, and so does a free function whose first
/// argument is a type of its crate.
pub fn spread(repository: &Repository) -> Vec<Finding> {
    let mut findings = Vec::new();
    for name in repository.crates() {
        let folder = format!("{name}/");
        let sources =
            Vec::from_iter(repository.crate_sources(&folder).map(|(path, text)| (path, code(text))));
        let own: BTreeSet<String> =
            sources.iter().flat_map(|(_, code)| code.lines().filter_map(declared)).collect();
        let mut files: BTreeMap<String, BTreeSet<&str>> = BTreeMap::new();
        for (path, code) in &sources {
            let taken = first_arguments(code).into_iter().filter(|type_name| own.contains(type_name));
            for type_name in taken.chain(implemented(code)) {
                files.entry(type_name).or_default().insert(path);
            }
        }
        for (type_name, files) in files.into_iter().filter(|(_, files)| files.len() > FILES_MAX) {
            let what = format!(
                "{type_name} has methods or free functions in {} files, more than {FILES_MAX}",
                files.len()
            );
            findings.push(Finding { path: format!("crates/{name}::{type_name}"), line: 0, what });
        }
    }
    findings
}

/// The type of each `impl` block, without its path and its arguments.
fn implemented(code: &str) -> Vec<String> {
    let blocks = code.split("\nimpl").skip(1).filter(|rest| rest.starts_with([' ', '<']));
    let type_of = |rest: &str| {
        let header = without_arguments(rest.split('{').next()?);
        let words: Vec<&str> = header.split_whitespace().take_while(|word| *word != "where").collect();
        Some(word(words.last()?.trim_start_matches('&').rsplit("::").next()?))
    };
    blocks.filter_map(type_of).collect()
}

/// The type of the first argument of each function that is not indented.
fn first_arguments(code: &str) -> Vec<String> {
    let type_of = |(at, _): (usize, &str)| {
        let qualifiers = code[..at].rsplit('\n').next()?;
        if qualifiers.starts_with(' ') {
            return None;
        }
        // A pointer to a type stands for the type.
        let signature =
            code[at..].split(" {\n").next()?.replace("Arc<", "").replace("Rc<", "").replace("Box<", "");
        let signature = without_arguments(&signature);
        let (_, rest) = signature.split_once('(')?.1.split(')').next()?.split_once(": ")?;
        let path = rest.split(',').next()?.split_whitespace().last()?;
        Some(word(path.trim_start_matches('&').rsplit("::").next()?))
    };
    code.match_indices("fn ").filter_map(type_of).collect()
}

/// The identifier at the beginning of a text.
fn word(text: &str) -> String {
    text.chars().take_while(|character| character.is_alphanumeric() || *character == '_').collect()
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

/// Finds names that too many types share.
pub fn namesakes(repository: &Repository) -> Vec<Finding> {
    let mut homes: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (path, text) in repository.sources() {
        for name in code(text).lines().filter_map(declared) {
            homes.entry(name).or_default().push(path);
        }
    }
    let finding = |(name, paths): (String, Vec<&str>)| {
        let what = format!("{} types are called {name}: {}", paths.len(), paths.join(", "));
        Finding { path: "crates".to_owned(), line: 0, what }
    };
    homes.into_iter().filter(|(_, paths)| paths.len() > NAMESAKES_MAX).map(finding).collect()
}

/// The name of the type that a line declares. An indented `type` belongs to a trait.
fn declared(line: &str) -> Option<String> {
    let mut words = line.split_whitespace().skip_while(|word| word.starts_with("pub") || word.ends_with(')'));
    let declares = match words.next()? {
        "struct" | "enum" | "trait" => true,
        "type" => !line.starts_with(' '),
        _ => false,
    };
    Some(word(words.next()?)).filter(|name| declares && !name.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::found;

    /// The findings of a rule in as many files with each of these texts in turn.
    fn found_in(rule: crate::Rule, texts: &[&str], files: usize) -> usize {
        let paths: Vec<String> = (0..files).map(|number| format!("crates/core/src/f{number}.rs")).collect();
        let files: Vec<_> = paths.iter().map(String::as_str).zip(texts.iter().copied().cycle()).collect();
        found(rule, &files).len()
    }

    #[test]
    fn a_type_in_too_many_files_is_seen() {
        let texts = [
            "\nimpl Big {}",
            "\nimpl<'a, F: Fn() -> u8> super::Big<'a, F> {}",
            "\nimpl<S> From<Vec<S>>\n    for Big<S>\nwhere\n    S: Storage,\n{}",
        ];
        assert_eq!(found_in(spread, &texts, FILES_MAX), 0);
        assert_eq!(found_in(spread, &texts, FILES_MAX + 1), 1);
    }

    #[test]
    fn a_free_function_counts_for_the_type_of_its_first_argument() {
        let with =
            |function: &str, files| found_in(spread, &[&format!("struct Big;\n{function} {{\n}}\n")], files);
        for function in [
            "fn f(big: Big)",
            "pub(super) fn f<'a, F: Fn(u8) -> u8>(\n    big: &'a mut super::Big<'a, F>,\n    other: u8,\n)",
            "pub async fn f(big: &Arc<Big>, other: Vec<u8>) -> u8",
            "const fn f(Big { a, b }: &Big)",
        ] {
            assert_eq!([FILES_MAX, FILES_MAX + 1].map(|files| with(function, files)), [0, 1], "{function}");
        }
        for function in
            ["fn f(other: u8, big: Big)", "fn f() -> Big", "fn f(foreign: &Bytes)", "    fn new(big: Big)"]
        {
            assert_eq!(with(function, FILES_MAX + 1), 0, "{function}");
        }
    }

    #[test]
    fn too_many_types_of_one_name_are_seen() {
        let texts = ["pub(crate) struct Held<T>(T);", "enum Held {}", "pub type Held = u8;"];
        assert_eq!(found_in(namesakes, &texts, NAMESAKES_MAX), 0);
        assert_eq!(found_in(namesakes, &texts, NAMESAKES_MAX + 1), 1);
        assert_eq!(found_in(namesakes, &["    type Item = u8;"], NAMESAKES_MAX + 1), 0);
    }
}
