//! Rules for Rust source.

use crate::{
    code::{code, has_word},
    repository::{Finding, Repository},
};

/// Most lines of a file, tests not counted.
const LINES_MAX: usize = 600;
/// The median of all files may not be above this.
const LINES_MEDIAN: usize = 150;
/// Names that do not say what is inside.
const EMPTY_NAMES: [&str; 8] =
    ["util", "utils", "common", "helper", "helpers", "manager", "managers", "misc"];

fn finding(path: &str, line: usize, what: impl Into<String>) -> Finding {
    Finding { path: path.to_owned(), line, what: what.into() }
}

/// `core`, `wire` and `commands` are `no_std`; only their tests and the simulator's knobs may have the standard library.
pub fn std_in_no_std(repository: &Repository) -> Vec<Finding> {
    let mut findings = Vec::new();
    for name in ["core", "wire", "commands"] {
        let root = format!("crates/{name}/src/lib.rs");
        let text = repository.files.get(&root).map_or("", String::as_str);
        if !text.contains("#![no_std]") {
            findings.push(finding(&root, 0, "is not no_std"));
        }
        for (path, text) in repository.crate_sources(&format!("{name}/")) {
            let code = code(text);
            let all: Vec<&str> = code.lines().map(str::trim).collect();
            for (at, line) in all.iter().enumerate().filter(|(_, line)| has_word(line, "extern crate std")) {
                let before = at.checked_sub(1).map_or("", |at| all[at]);
                if before != "#[cfg(test)]" && !before.starts_with("#[cfg(any(test, feature = ") {
                    findings.push(finding(path, at + 1, format!("`{line}` outside tests")));
                }
            }
        }
    }
    findings
}

/// Limits the length of files, and the median of all files.
pub fn size(repository: &Repository) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut sizes = Vec::new();
    for (path, text) in repository.sources() {
        let tests = code(text).lines().zip(text.lines()).filter(|(code, line)| is_test(code, line)).count();
        let size = text.lines().count() - tests;
        sizes.push(size);
        if size > LINES_MAX {
            findings.push(finding(path, 0, format!("{size} lines without tests, more than {LINES_MAX}")));
        }
    }
    sizes.sort_unstable();
    if let Some(median) = sizes.get(sizes.len() / 2).filter(|median| **median > LINES_MEDIAN) {
        findings.push(finding("crates", 0, format!("the median file has {median} lines")));
    }
    findings
}

/// Whether a line belongs to a test module: it was blanked out although it is not a comment.
fn is_test(code: &str, line: &str) -> bool {
    code.trim().is_empty() && !line.trim().is_empty() && !line.trim_start().starts_with("//")
}

/// Names must say what is inside.
pub fn name(repository: &Repository) -> Vec<Finding> {
    let bad = |path: &&String| {
        path.split(['/', '.']).any(|part| EMPTY_NAMES.contains(&part.to_ascii_lowercase().as_str()))
    };
    repository.files.keys().filter(bad).map(|path| finding(path, 0, "a name that says nothing")).collect()
}

/// Every crate must forbid unsafe code.
pub fn forbid_unsafe(repository: &Repository) -> Vec<Finding> {
    let is_root = |path: &str| {
        path.starts_with("crates/")
            && (path.ends_with("/src/lib.rs") || path.ends_with("/src/main.rs") || path.contains("/src/bin/"))
    };
    let lacks =
        |(path, text): &(&String, &String)| is_root(path) && !text.contains("#![forbid(unsafe_code)]");
    repository
        .files
        .iter()
        .filter(lacks)
        .map(|(path, _)| finding(path, 0, "does not forbid unsafe code"))
        .collect()
}

/// Every module must begin with a comment that says what it is for.
pub fn module_docs(repository: &Repository) -> Vec<Finding> {
    let lacks = |(_, text): &(&str, &str)| !text.starts_with("//! ");
    repository
        .sources()
        .filter(lacks)
        .map(|(path, _)| finding(path, 1, "does not say what it owns"))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::found;

    const CORE: &str = "crates/core/src/x.rs";

    #[test]
    fn the_standard_library_in_core_is_seen() {
        let root = "crates/core/src/lib.rs";
        let wire = ("crates/wire/src/lib.rs", "#![no_std]\n");
        let commands = ("crates/commands/src/lib.rs", "#![no_std]\n");
        let fine = "#![no_std]\n#[cfg(test)]\nextern crate std;\n";
        assert!(found(std_in_no_std, &[(root, fine), wire, commands]).is_empty());
        assert_eq!(
            found(std_in_no_std, &[(root, "#![no_std]\nextern crate std;\n"), wire, commands]).len(),
            1
        );
        assert_eq!(found(std_in_no_std, &[(root, ""), wire, commands]).len(), 1);
    }

    #[test]
    fn long_files_and_empty_names_are_seen() {
        let long = "x();\n".repeat(601);
        assert_eq!(found(size, &[(CORE, &long)]).len(), 2, "the file, and the median of one file");
        let tests = format!("#[cfg(test)]\nmod tests {{\n{}}}\n", "x();\n".repeat(700));
        assert!(found(size, &[(CORE, &tests)]).is_empty());
        for path in ["crates/core/src/util.rs", "crates/node/src/helpers/mod.rs", "docs/misc.md"] {
            assert_eq!(found(name, &[(path, "")]).len(), 1, "{path}");
        }
        assert!(found(name, &[("crates/core/src/utility_poles.rs", "")]).is_empty());
    }

    #[test]
    fn missing_docs_and_attributes_are_seen_outside_tests_only() {
        assert_eq!(found(module_docs, &[(CORE, "fn f() {}\n")]).len(), 1);
        let separate = [
            ("crates/core/src/a/mod.rs", "//! A.\n#[cfg(test)]\nmod tests;\n"),
            ("crates/core/src/a/tests.rs", "fn f() {}\n"),
        ];
        assert!(found(module_docs, &separate).is_empty());
        assert_eq!(found(forbid_unsafe, &[("crates/sim/src/main.rs", "fn main() {}\n")]).len(), 1);
    }
}
