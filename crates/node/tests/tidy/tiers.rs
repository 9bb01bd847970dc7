//! Checks that no test is left out by mistake, and that none hides that it did not run.

use crate::repository::{Finding, Repository};

/// `cargo test-long` leaves out ignored tests with one of these in their name.
const LEFT_OUT: [&str; 2] = ["by_hand", "child_process"];

/// The lines of all Rust files of the crates but this one: path, number, and the line with those after it.
fn lines(repository: &Repository, mut each: impl FnMut(&str, usize, &[&str])) {
    let is_code = |path: &str| path.starts_with("crates/") && path.ends_with(".rs") && path != file!();
    for (path, text) in repository.files.iter().filter(|(path, _)| is_code(path)) {
        let lines: Vec<&str> = text.lines().map(str::trim).collect();
        (0..lines.len()).for_each(|at| each(path, at + 1, &lines[at..]));
    }
}

/// Checks that each ignored test is either marked as long, or has a name that keeps it out of the long tier.
pub fn ignored(repository: &Repository) -> Vec<Finding> {
    let mut findings = Vec::new();
    lines(repository, |path, line, rest| {
        if !rest[0].starts_with("#[ignore") {
            return;
        }
        let function = rest.iter().find(|line| line.starts_with("fn ")).unwrap_or(&"");
        let is_left_out = LEFT_OUT.iter().any(|word| function.contains(word) || path.contains(word));
        let what = match (rest[0].starts_with("#[ignore = \"long: "), is_left_out) {
            (true, true) => "is marked as long, but its name keeps it out of the long tier",
            (false, false) => {
                "an ignored test needs a reason that begins with `long: `, or `by_hand` in its name"
            }
            _ => return,
        };
        findings.push(Finding { path: path.to_owned(), line, what: what.to_owned() });
    });
    findings
}

/// Checks that no skip is reported by a macro whose output the test runner hides.
pub fn hidden_skips(repository: &Repository) -> Vec<Finding> {
    let mut findings = Vec::new();
    lines(repository, |path, line, rest| {
        if rest[0].contains("println!(") && rest[0].to_lowercase().contains("\"skip") {
            let what = "nobody sees what a passing test prints: write the skip to `io::stderr()`".to_owned();
            findings.push(Finding { path: path.to_owned(), line, what });
        }
    });
    findings
}

#[cfg(test)]
mod tests {
    use super::{LEFT_OUT, hidden_skips, ignored};
    use crate::found;

    #[test]
    fn tests_in_no_tier_are_seen() {
        for (mark, name, wrong) in [
            ("#[ignore = \"long: a minute\"]", "a", 0),
            ("#[ignore = \"an hour\"]", "by_hand_a", 0),
            ("#[ignore = \"an hour\"]", "a", 1),
            ("#[ignore]", "a", 1),
            ("#[ignore = \"long: a minute\"]", "a_restart_by_hand", 1),
        ] {
            let text = format!("#[test]\n{mark}\nfn {name}() {{}}\n");
            assert_eq!(found(ignored, &[("crates/a/tests/a.rs", &text)]).len(), wrong, "{text}");
        }
    }

    #[test]
    fn hidden_skips_are_seen() {
        let text = "eprintln!(\"SKIPPED a\");\nwriteln!(io::stderr(), \"SKIPPED a\");\n";
        assert_eq!(
            found(hidden_skips, &[("crates/a/tests/a.rs", text)]),
            [("crates/a/tests/a.rs".into(), 1)]
        );
    }

    #[test]
    fn the_long_tier_and_ci_leave_out_the_same_names() {
        let skips = LEFT_OUT.map(|word| format!("--skip {word}")).join(" ");
        assert!(include_str!("../../../../.cargo/config.toml").contains(&format!("--ignored {skips}\"")));
        assert!(include_str!("../../../../.ci/run").contains(&format!("--include-ignored {skips})")));
    }
}
