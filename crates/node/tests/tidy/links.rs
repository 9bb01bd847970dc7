//! Links between documents lead somewhere, and the rules and pages that comments name exist.

use crate::repository::{Finding, Repository};
use std::collections::BTreeSet;

/// The folder of the pages with the numbered rules of replication.
const RULES: &str = "docs/internals/";

/// Checks that the file of every relative link exists, and the heading that the link names.
pub fn links(repository: &Repository) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (path, text) in repository.files.iter().filter(|(path, _)| path.ends_with(".md")) {
        for (number, line) in (1..).zip(text.lines()) {
            for target in
                targets(line).filter(|target| !target.contains("://") && !target.starts_with("mailto:"))
            {
                if !leads_somewhere(repository, path, target) {
                    findings.push(Finding {
                        path: path.clone(),
                        line: number,
                        what: format!("`{target}` is not there"),
                    });
                }
            }
        }
    }
    findings
}

/// Checks that the pages and rules that comments cite exist.
pub fn citations(repository: &Repository) -> Vec<Finding> {
    let pages = repository.files.iter().filter(|(path, _)| path.starts_with(RULES));
    let rules: BTreeSet<&str> = pages.flat_map(|(_, text)| text.lines()).filter_map(rule).collect();
    let mut findings = Vec::new();
    for (path, text) in repository.files.iter().filter(|(path, _)| path.ends_with(".rs")) {
        for (number, line) in (1..).zip(text.lines()) {
            let Some((_, comment)) = line.split_once("//") else { continue };
            let words =
                || comment.split(|letter: char| !letter.is_ascii_alphanumeric() && !"/-_.".contains(letter));
            let pages = words().map(|word| word.trim_end_matches('.'));
            let lost_pages = pages.filter(|word| word.starts_with("docs/") && word.ends_with(".md"));
            let lost_pages = lost_pages.filter(|page| !repository.files.contains_key(*page));
            let cited = words().map(|word| word.trim_end_matches('.')).filter(|word| is_rule(word));
            let lost_rules = cited.filter(|word| path.starts_with("crates/core/") && !rules.contains(word));
            for lost in lost_pages.chain(lost_rules) {
                findings.push(Finding {
                    path: path.clone(),
                    line: number,
                    what: format!("`{lost}` is not there"),
                });
            }
        }
    }
    findings
}

/// The number of a rule in its heading: `## R4: A write that arrives`.
fn rule(line: &str) -> Option<&str> {
    line.trim_start_matches('#')
        .trim_start()
        .split_once(':')
        .map(|(name, _)| name)
        .filter(|name| is_rule(name))
}

fn is_rule(word: &str) -> bool {
    word.strip_prefix('R')
        .is_some_and(|rest| !rest.is_empty() && rest.bytes().all(|byte| byte.is_ascii_digit()))
}

/// The targets of the links in a line.
fn targets(line: &str) -> impl Iterator<Item = &str> {
    line.split("](").skip(1).filter_map(|rest| rest.split_once(')')).map(|(target, _)| target)
}

fn leads_somewhere(repository: &Repository, from: &str, target: &str) -> bool {
    let (file, heading) =
        target.split_once('#').map_or((target, None), |(file, heading)| (file, Some(heading)));
    let path = if file.is_empty() { from.to_owned() } else { join(from, file) };
    match (repository.files.get(&path), heading) {
        (Some(text), Some(heading)) => headings(text).any(|found| found == heading),
        (found, None) => {
            found.is_some() || repository.files.keys().any(|other| other.starts_with(&format!("{path}/")))
        }
        (None, Some(_)) => false,
    }
}

/// Resolves a link in the file `from`. The result is a path from the root of the repository.
fn join(from: &str, file: &str) -> String {
    let mut parts: Vec<&str> = from.split('/').collect();
    parts.pop();
    for part in file.split('/').filter(|part| !part.is_empty() && *part != ".") {
        if part == ".." {
            parts.pop();
        } else {
            parts.push(part);
        }
    }
    parts.join("/")
}

/// The anchors of all headings: in lower case, with dashes for spaces and without punctuation.
fn headings(text: &str) -> impl Iterator<Item = String> + '_ {
    let titles = text.lines().filter(|line| line.starts_with('#'));
    titles.map(|title| {
        let title = title.trim_start_matches('#').trim();
        let kept = title.chars().filter(|sign| sign.is_alphanumeric() || " -_".contains(*sign));
        kept.map(|sign| if sign == ' ' { '-' } else { sign.to_ascii_lowercase() }).collect()
    })
}

#[cfg(test)]
mod tests {
    use super::{citations, links};
    use crate::found;

    #[test]
    fn links_that_lead_nowhere_are_seen() {
        let page = ("docs/formats/b.md", "# B\n## `clockwise status`, and more\n");
        let good = "[b](formats/b.md) [c](formats/b.md#clockwise-status-and-more) [d](../README.md) [e](https://a.b)";
        let files = [page, ("README.md", "# A\n[b](#a) [f](docs/formats)"), ("docs/a.md", good)];
        assert!(found(links, &files).is_empty());
        for bad in ["[b](b.md)", "text\n[b](formats/b.md#c)", "[b](#c)"] {
            let line = bad.lines().count();
            assert_eq!(found(links, &[page, ("docs/a.md", bad)]), [("docs/a.md".to_owned(), line)], "{bad}");
        }
    }

    #[test]
    fn citations_of_lost_rules_and_pages_are_seen() {
        let rules = ("docs/internals/quorums.md", "## R4: A write that arrives\n");
        let source = |text| found(citations, &[rules, ("crates/core/src/a.rs", text)]);
        assert!(source("let r9 = R9; // Rule R4, see `docs/internals/quorums.md`.").is_empty());
        assert_eq!(source("//! Rule R5.").len(), 1);
        assert_eq!(source(concat!("/// See docs", "/lost.md.")).len(), 1);
    }
}
