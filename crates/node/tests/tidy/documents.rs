//! Checks that documents can be found.

use crate::repository::{Finding, Repository};

const SUMMARY: &str = "docs/SUMMARY.md";

/// Checks that the table of contents lists every page of the manual. mdBook leaves other pages out of the site.
pub fn summary(repository: &Repository) -> Vec<Finding> {
    let summary = repository.files.get(SUMMARY).map_or("", String::as_str);
    let is_unlisted = |page: &str| page.ends_with(".md") && !summary.contains(&format!("]({page})"));
    repository
        .files
        .keys()
        .filter(|path| *path != SUMMARY && path.strip_prefix("docs/").is_some_and(is_unlisted))
        .map(|path| Finding { path: path.clone(), line: 0, what: format!("is not listed in {SUMMARY}") })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::{SUMMARY, summary};
    use crate::found;

    #[test]
    fn unlisted_pages_are_seen() {
        let files = [
            (SUMMARY, "- [A](start/a.md)"),
            ("docs/start/a.md", ""),
            ("docs/a.md", ""),
            ("docs/a.svg", ""),
            ("README.md", ""),
        ];
        assert_eq!(found(summary, &files), [("docs/a.md".to_owned(), 0)]);
        assert_eq!(found(summary, &files[1..]).len(), 2);
    }
}
