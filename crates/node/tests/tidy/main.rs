//! Tests of the repository itself: dependencies between crates, sizes, names, words, licences.
//!
//! Exceptions are listed in `tidy-exceptions.txt`, each with its reason. An exception that is no longer needed is
//! reported too.

mod code;
mod dependencies;
mod documents;
mod exceptions;
mod imports;
mod licences;
mod limits;
mod links;
mod methods;
mod modules;
mod repository;
mod sources;
mod tiers;
mod words;

use repository::{Finding, Repository};

/// A rule, which returns its violations.
type Rule = fn(&Repository) -> Vec<Finding>;

/// Every rule, by name.
const RULES: [(&str, Rule); 19] = [
    ("dependencies", dependencies::check),
    ("circles", modules::circles),
    ("layers", modules::layers),
    ("methods", methods::check),
    ("std-in-no-std", sources::std_in_no_std),
    ("limits", limits::check),
    ("size", sources::size),
    ("name", sources::name),
    ("unsafe", sources::forbid_unsafe),
    ("module-docs", sources::module_docs),
    ("words", words::check),
    ("tiers", tiers::ignored),
    ("unlisted", tiers::unlisted),
    ("timed", tiers::timed),
    ("stopwatches", tiers::stopwatches),
    ("skips", tiers::hidden_skips),
    ("summary", documents::summary),
    ("links", links::links),
    ("citations", links::citations),
];

#[test]
fn the_repository_keeps_its_rules() {
    let repository = Repository::read();
    assert!(repository.files.len() > 50, "the repository was not found");
    let mut findings: Vec<(&str, Finding)> = Vec::new();
    for (rule, check) in RULES {
        findings.extend(check(&repository).into_iter().map(|finding| (rule, finding)));
    }
    let text = repository.files.get("tidy-exceptions.txt").map_or("", String::as_str);
    let left = exceptions::apply(text, findings);
    assert!(left.is_empty(), "\n{}\n", left.join("\n"));
}

#[test]
fn dependencies_have_known_licences() {
    let findings = licences::check();
    assert!(findings.is_empty(), "\n{}\n", findings.join("\n"));
}

/// The violations that a rule finds in a repository with these files.
#[cfg(test)]
fn found(check: Rule, files: &[(&str, &str)]) -> Vec<(String, usize)> {
    let files = files.iter().map(|(path, text)| ((*path).to_owned(), (*text).to_owned())).collect();
    check(&Repository::of(files)).into_iter().map(|finding| (finding.path, finding.line)).collect()
}
