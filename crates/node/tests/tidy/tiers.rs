//! Checks that no test is left out by mistake, that each is in the right tier, and that none hides that it did not run.

use crate::repository::{Finding, Repository};

/// `cargo test-long` leaves out ignored tests with one of these in their name.
const LEFT_OUT: [&str; 2] = ["by_hand", "child_process"];

/// `cargo test-timed` runs the tests with this in their path alone, and `cargo test-long` leaves them out.
const TIMED: &str = "timed_";

fn is_code(path: &str) -> bool {
    path.starts_with("crates/") && path.ends_with(".rs") && path != file!()
}

/// The lines of all Rust files of the crates but this one: path, number, and the line with those after it.
fn lines(repository: &Repository, mut each: impl FnMut(&str, usize, &[&str])) {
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

/// Where a folder of tests is a package, cargo runs only the programs that the manifest lists.
pub fn unlisted(repository: &Repository) -> Vec<Finding> {
    let mut findings = Vec::new();
    for path in repository.files.keys().filter(|path| is_code(path)) {
        if let Some((folder, file)) = path.split_once("/tests/")
            && let Some(manifest) = repository.files.get(&format!("{folder}/tests/Cargo.toml"))
            && !file.trim_end_matches("/main.rs").contains('/')
            && !manifest.contains(&format!("path = \"{file}\""))
        {
            findings.push(Finding {
                path: path.clone(),
                line: 0,
                what: "is not in tests/Cargo.toml".to_owned(),
            });
        }
    }
    findings
}

#[test]
fn an_unlisted_program_is_seen() {
    let manifest = ("crates/a/tests/Cargo.toml", "path = \"x.rs\"");
    for (file, count) in [("x.rs", 0), ("y.rs", 1), ("y/main.rs", 1), ("y/part.rs", 0)] {
        assert_eq!(crate::found(unlisted, &[manifest, (&format!("crates/a/tests/{file}"), "")]).len(), count);
    }
}

/// A test function, as `rustfmt` lays it out.
struct Test<'a> {
    path: &'a str,
    name: &'a str,
    attributes: &'a [&'a str],
    body: &'a [&'a str],
}

/// Reports each test about which `judge` has a complaint.
fn judge_tests(repository: &Repository, judge: fn(&Test<'_>) -> Option<&'static str>) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (path, text) in repository.files.iter().filter(|(path, _)| is_code(path)) {
        let lines: Vec<&str> = text.lines().collect();
        for (at, line) in lines.iter().enumerate() {
            let Some((indent, _)) = line.split_once("#[test]").or_else(|| line.split_once("#[tokio::test"))
            else {
                continue;
            };
            let mut signatures =
                (at..lines.len()).filter_map(|at| Some((at, lines[at].split_once("fn ")?.1)));
            let Some((first, signature)) = signatures.next() else { continue };
            let length =
                lines[first..].iter().take_while(|line| line.strip_prefix(indent) != Some("}")).count();
            let name = signature.split('(').next().unwrap_or_default();
            let test =
                Test { path, name, attributes: &lines[at..first], body: &lines[first..first + length] };
            findings.extend(judge(&test).map(|what| Finding {
                path: path.clone(),
                line: first + 1,
                what: what.to_owned(),
            }));
        }
    }
    findings
}

/// Checks that the filter `timed_` selects only long tests whose names begin with it.
pub fn timed(repository: &Repository) -> Vec<Finding> {
    judge_tests(repository, |test| {
        if test.name.starts_with(TIMED) {
            let is_long = test.attributes.iter().any(|line| line.contains("#[ignore = \"long: "));
            (!is_long).then_some("a `timed_` test must be marked as long")
        } else {
            let is_selected = test.name.contains(TIMED) || test.path.contains(TIMED);
            is_selected.then_some("`timed_` may stand only at the start of a test's name")
        }
    })
}

/// Checks that no quick test sleeps or reads a stopwatch in its own body.
pub fn stopwatches(repository: &Repository) -> Vec<Finding> {
    judge_tests(repository, |test| {
        let is_quick = !test.attributes.iter().any(|line| line.contains("#[ignore"));
        let uses_time = test.body.iter().any(|line| line.contains("sleep(") || line.contains("elapsed()"));
        (is_quick && uses_time)
            .then_some("a quick test depends on time: wait for a condition, or mark it as long")
    })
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
    use super::{LEFT_OUT, TIMED, hidden_skips, ignored, stopwatches, timed};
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
    fn tests_that_depend_on_time_in_the_wrong_tier_are_seen() {
        let long = "#[ignore = \"long: latency\"]\n";
        for (mark, name, body, wrong) in [
            (long, "timed_a", "began.elapsed();", [0, 0]),
            ("", "timed_a", "", [1, 0]),
            (long, "a_timed_out", "", [1, 0]),
            ("", "a", "began.elapsed();", [0, 1]),
            ("", "a", "if a {\n    }\n    sleep(TIME);", [0, 1]),
            ("", "a", "", [0, 0]),
        ] {
            let text = format!("#[test]\n{mark}fn {name}() {{\n    {body}\n}}\nfn b() {{ sleep(TIME) }}\n");
            let files = [("crates/a/tests/a.rs", text.as_str())];
            assert_eq!([found(timed, &files).len(), found(stopwatches, &files).len()], wrong, "{text}");
        }
    }

    #[test]
    fn the_long_tier_leaves_out_these_names() {
        let skips = LEFT_OUT.map(|word| format!("--skip {word}")).join(" ");
        assert!(
            include_str!("../../../../.cargo/config.toml")
                .contains(&format!("--ignored --skip {TIMED} --skip soak_ {skips}\""))
        );
    }
}
