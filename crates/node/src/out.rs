//! Output of the commands. A reader that closes the pipe early, as `head` does, is not an error. A full disk is an error.

use clockwise::system::stderr;
use std::{
    borrow::Cow,
    error::Error,
    io::{self, IsTerminal, Write},
    process::ExitCode,
};

/// The result of a subcommand. The error is shown to the user on one line.
pub type CommandResult<T = ExitCode> = Result<T, Box<dyn Error>>;

/// Prints text to standard output. On a terminal, control characters in stored values and names are escaped.
pub fn print(text: &str) -> io::Result<()> {
    let text = if io::stdout().is_terminal() { visible(text) } else { Cow::Borrowed(text) };
    raw(text.as_bytes())
}

/// Prints text and a line feed.
pub fn line(text: impl AsRef<str>) -> io::Result<()> {
    print(&format!("{}\n", text.as_ref()))
}

/// Prints the last line of a command that has succeeded.
pub fn done(text: impl AsRef<str>) -> CommandResult {
    line(text)?;
    Ok(ExitCode::SUCCESS)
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

/// Prints an error or a warning to standard error.
pub fn complain(why: &str) {
    let why = if io::stderr().is_terminal() { visible(why) } else { Cow::Borrowed(why) };
    stderr::write_line(&format!("clockwise: {why}"));
}

/// Escapes control characters and bidirectional text controls in the form `\u001b`. Line feeds are kept.
fn visible(text: &str) -> Cow<'_, str> {
    let is_hidden = |c: char| {
        (c.is_control() && c != '\n')
            || matches!(c, '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
    };
    if !text.contains(is_hidden) {
        return Cow::Borrowed(text);
    }
    let shown = |c: char| if is_hidden(c) { format!("\\u{:04x}", u32::from(c)) } else { c.to_string() };
    Cow::Owned(text.chars().map(shown).collect())
}

/// Bytes as text that is safe on a terminal and stays on its line. Unless the text is one plain word, it is in the quotes that `redis-cli` reads.
pub fn quoted(bytes: &[u8]) -> String {
    let mut text = String::new();
    let escape =
        |text: &mut String, bytes: &[u8]| text.extend(bytes.iter().map(|byte| format!("\\x{byte:02x}")));
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            match c {
                '"' | '\\' => text.extend(['\\', c]),
                // `escape_debug` leaves alone what is printable by itself: no control or formatting character, and no odd space.
                c if c == '\'' || c.escape_debug().len() == 1 => text.push(c),
                c => escape(&mut text, c.encode_utf8(&mut [0; 4]).as_bytes()),
            }
        }
        escape(&mut text, chunk.invalid());
    }
    if text.is_empty() || text.contains([' ', '\\', '\'']) { format!("\"{text}\"") } else { text }
}

/// Formats rows as aligned columns, two spaces apart, without trailing spaces.
pub fn columns(rows: &[Vec<String>]) -> String {
    let count = rows.iter().map(Vec::len).max().unwrap_or(0);
    let width = |at: usize| rows.iter().filter_map(|row| row.get(at)).map(|cell| cell.chars().count()).max();
    let widths: Vec<usize> = (0..count).map(|at| width(at).unwrap_or(0)).collect();
    let mut text = String::new();
    for row in rows {
        let mut line = String::new();
        for (cell, width) in row.iter().zip(&widths) {
            // `format!` panics for a width above 65,535, which a value may have.
            line.push_str(cell);
            line.push_str(&" ".repeat(width - cell.chars().count() + 2));
        }
        text.push_str(line.trim_end());
        text.push('\n');
    }
    text
}

/// Like [`columns`], below a row of headings.
pub fn table(headings: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let headings = headings.iter().map(|heading| (*heading).to_owned()).collect();
    columns(&Vec::from_iter(std::iter::once(headings).chain(rows)))
}

/// A number with its noun, such as `1 key` or `2 keys`.
pub fn counted(number: u64, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// Prints a warning for each member that a command did not reach.
pub fn not_told(failures: &[String]) {
    failures.iter().for_each(|why| complain(&format!("not told: {why}")));
}
#[cfg(test)]
mod tests {
    use super::{columns, quoted, visible};

    #[test]
    fn odd_names_are_quoted_and_escaped() {
        for (name, shown) in [
            (&b"cart:{7}"[..], "cart:{7}"),
            ("Zürich/東京".as_bytes(), "Zürich/東京"),
            (b"", r#""""#),
            (b"it's ", r#""it's ""#),
            (b"a\"\\x41", r#""a\"\\x41""#),
            (b"\x1b[2J\r\n\xff", r#""\x1b[2J\x0d\x0a\xff""#),
            ("\u{202e}\u{9b}\u{200b}".as_bytes(), r#""\xe2\x80\xae\xc2\x9b\xe2\x80\x8b""#),
        ] {
            assert_eq!(quoted(name), shown);
        }
    }

    #[test]
    fn columns_line_up() {
        assert_eq!(columns(&[vec!["x".repeat(70_000)]]).len(), 70_001);
        let rows = [vec!["a".to_owned(), "bbb".to_owned()], vec!["cccc".to_owned(), "d".to_owned()]];
        assert_eq!(columns(&rows), "a     bbb\ncccc  d\n");
        assert_eq!(columns(&[]), "");
    }

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(visible("\u{1b}[32mgreen\u{1b}[0m\n"), "\\u001b[32mgreen\\u001b[0m\n");
        assert_eq!(visible("a\u{9b}2J\u{202e}b\t"), "a\\u009b2J\\u202eb\\u0009");
        assert_eq!(visible("Zürich 東京\n"), "Zürich 東京\n");
    }
}
