//! Words that must not appear in any file of the repository.

use crate::repository::{Finding, Repository};

/// Split in two, so that this file does not contain them itself.
const WORDS: [(&str, &str, &str); 5] = [
    ("TO", "DO", "an unfinished thought: do it, or file an issue"),
    ("FIX", "ME", "an unfinished thought: do it, or file an issue"),
    ("XX", "X:", "an unfinished thought: do it, or file an issue"),
    ("to", "do!(", "a gap in the program"),
    ("unimple", "mented!(", "a gap in the program"),
];

/// Checks all text files.
pub fn check(repository: &Repository) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (path, text) in &repository.files {
        for (number, line) in (1..).zip(text.lines()) {
            for (head, tail, what) in WORDS {
                let word = format!("{head}{tail}");
                if line.contains(&word) {
                    findings.push(Finding {
                        path: path.clone(),
                        line: number,
                        what: format!("`{word}`: {what}"),
                    });
                }
            }
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::{WORDS, check};
    use crate::found;

    #[test]
    fn each_is_seen() {
        for (head, tail, _) in WORDS {
            let text = format!("fine\nnot {head}{tail} fine\n");
            assert_eq!(found(check, &[("docs/a.md", &text)]), [("docs/a.md".to_owned(), 2)], "{head}{tail}");
        }
    }
}
