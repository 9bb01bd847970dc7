//! Words of the commands that `dev` prints for a shell.

use std::path::Path;

/// How to call this binary from any folder: by its name if `PATH` leads to it, otherwise by its path.
pub(super) fn command_name(program: &Path) -> String {
    let name = program.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
    let search = std::env::var_os("PATH").unwrap_or_default();
    if std::env::split_paths(&search).any(|folder| folder.join(&name) == program) {
        return name;
    }
    quoted(&program.to_string_lossy())
}

/// Quotes a word for a shell if that is necessary.
pub(super) fn quoted(word: &str) -> String {
    let plain = |c: char| c.is_alphanumeric() || "_@%+=:,./-".contains(c);
    if !word.is_empty() && word.chars().all(plain) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', "'\\''"))
}

#[test]
fn words_reach_a_shell_as_they_are() {
    assert_eq!(quoted("/a/b-c_1.2"), "/a/b-c_1.2");
    assert_eq!(quoted("$HOME (it's)"), "'$HOME (it'\\''s)'");
    assert_eq!(quoted(""), "''");
}
