//! Output of the commands. If the reader closes the pipe early, as `head` does, the command has not failed; if the disk
//! is full, it has.

use clockwise::stderr;
use std::{
    borrow::Cow,
    io::{self, IsTerminal, Write},
};

/// Prints text to standard output. On a terminal, control characters in stored values and names are escaped.
pub fn print(text: &str) -> io::Result<()> {
    let text = if io::stdout().is_terminal() { visible(text) } else { Cow::Borrowed(text) };
    raw(text.as_bytes())
}

/// Prints text and a line feed.
pub fn line(text: impl AsRef<str>) -> io::Result<()> {
    print(&format!("{}\n", text.as_ref()))
}

/// Prints bytes as they are.
pub fn raw(bytes: &[u8]) -> io::Result<()> {
    let mut out = io::stdout().lock();
    match out.write_all(bytes).and_then(|()| out.flush()) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        Err(error) => Err(io::Error::new(error.kind(), format!("the answer could not be written: {error}"))),
        Ok(()) => Ok(()),
    }
}

/// Says on standard error what went wrong.
pub fn complain(why: &str) {
    let why = if io::stderr().is_terminal() { visible(why) } else { Cow::Borrowed(why) };
    stderr::say(&format!("clockwise: {why}"));
}

/// Escapes control characters, and those that change the direction of text, like `\u001b`. Line feeds stay.
fn visible(text: &str) -> Cow<'_, str> {
    let acts = |c: char| {
        (c.is_control() && c != '\n')
            || matches!(c, '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
    };
    if !text.contains(acts) {
        return Cow::Borrowed(text);
    }
    let shown = |c: char| if acts(c) { format!("\\u{:04x}", u32::from(c)) } else { c.to_string() };
    Cow::Owned(text.chars().map(shown).collect())
}

#[cfg(test)]
mod tests {
    use super::visible;

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(visible("\u{1b}[32mgreen\u{1b}[0m\n"), "\\u001b[32mgreen\\u001b[0m\n");
        assert_eq!(visible("a\u{9b}2J\u{202e}b\t"), "a\\u009b2J\\u202eb\\u0009");
        assert_eq!(visible("Zürich 東京\n"), "Zürich 東京\n");
    }
}
