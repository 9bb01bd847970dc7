//! Checks that documents can be found, and stay short.

use crate::repository::{Finding, Repository};

const SUMMARY: &str = "docs/SUMMARY.md";
const README_WORDS: usize = 750;
const USER_PAGES_WORDS: usize = 60_000;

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

/// Checks the length of the README, and of all pages for users together. Words are counted as by `wc -w`.
pub fn length(repository: &Repository) -> Vec<Finding> {
    let words = |counts: fn(&str) -> bool| -> usize {
        let pages = repository.files.iter().filter(|(path, _)| counts(path));
        pages.map(|(_, text)| text.split_whitespace().count()).sum()
    };
    [
        ("README.md", words(|path| path == "README.md"), README_WORDS),
        ("docs", words(is_user_page), USER_PAGES_WORDS),
    ]
    .into_iter()
    .filter(|(_, words, limit)| words > limit)
    .map(|(path, words, limit)| Finding {
        path: path.to_owned(),
        line: 0,
        what: format!("has {words} words for users; the limit is {limit}"),
    })
    .collect()
}

fn is_user_page(path: &str) -> bool {
    let for_developers = path.starts_with("docs/internals/") || path.starts_with("docs/contributing/");
    path.starts_with("docs/") && path.ends_with(".md") && !for_developers
}

#[cfg(test)]
mod tests {
    use super::{README_WORDS, SUMMARY, USER_PAGES_WORDS, length, summary};
    use crate::found;

    #[test]
    fn one_word_too_many_is_seen() {
        let (readme, manual) = ("word ".repeat(README_WORDS), "word\n".repeat(USER_PAGES_WORDS));
        let with = |file| found(length, &[("README.md", &readme), ("docs/start/a.md", &manual), file]);
        for path in ["docs/internals/a.md", "docs/contributing/a.md", "docs/a.svg", "bench/README.md"] {
            assert_eq!(with((path, "word")), [], "{path}");
        }
        assert_eq!(with(("docs/new/a.md", "word")), [("docs".to_owned(), 0)]);
        assert_eq!(found(length, &[("README.md", &format!("{readme}word"))]), [("README.md".to_owned(), 0)]);
    }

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
