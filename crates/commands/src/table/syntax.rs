//! Turns the syntax text of a command into the tree of arguments in `COMMAND DOCS`, which `redis-cli` shows as hints.
//!
//! In a syntax text, words in capitals are literal, `|` separates alternatives, and brackets enclose optional
//! arguments. `[x ...]` after an `x` means that it may be repeated. In `WORD a|b`, the word precedes both alternatives.
//! Outside brackets, `LEFT|RIGHT` is one argument among the others.

use alloc::{
    string::{String, ToString},
    vec::Vec,
};
use clockwise_wire::resp::ReplyWriter;

/// One argument, or a group of arguments.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Argument {
    name: String,
    /// The name of the type in Redis.
    kind: &'static str,
    /// The literal word before the argument.
    token: Option<String>,
    optional: bool,
    multiple: bool,
    parts: Vec<Argument>,
}

/// Names of integer arguments. Every other name in lower case is a key, a pattern, a time or a string.
const INTEGERS: [&str; 25] = [
    "bit",
    "bytes",
    "count",
    "cursor",
    "db",
    "end",
    "epoch",
    "id",
    "index",
    "len",
    "milliseconds",
    "min-match-len",
    "ms",
    "n",
    "num-matches",
    "number",
    "offset",
    "protover",
    "rank",
    "replicas",
    "seconds",
    "slot",
    "start",
    "stop",
    "timeout-ms",
];

impl Argument {
    fn word(word: &str) -> Argument {
        let is_token = word.bytes().any(|byte| byte.is_ascii_uppercase());
        let kind = match word {
            _ if is_token => "pure-token",
            "destination" | "key" | "key1" | "key2" | "source" => "key",
            "pattern" => "pattern",
            "unix-seconds" | "unix-milliseconds" => "unix-time",
            word if INTEGERS.contains(&word) => "integer",
            _ => "string",
        };
        let token = is_token.then(|| word.to_string());
        Argument {
            name: word.to_ascii_lowercase(),
            kind,
            token,
            optional: false,
            multiple: false,
            parts: Vec::new(),
        }
    }

    /// A group of arguments.
    fn of(kind: &'static str, parts: Vec<Argument>) -> Argument {
        let names: Vec<&str> = parts.iter().map(|part| &part.name[..]).collect();
        let name = names.join("_");
        Argument { kind, parts, ..Argument::word(&name) }
    }

    fn write(&self, writer: &mut ReplyWriter<'_>) {
        let flags: Vec<&str> = [("optional", self.optional), ("multiple", self.multiple)]
            .into_iter()
            .filter_map(|(flag, on)| on.then_some(flag))
            .collect();
        let (is_key, has_parts) = (self.kind == "key", !self.parts.is_empty());
        let more = [is_key, self.token.is_some(), !flags.is_empty(), has_parts];
        writer.map(2 + more.into_iter().filter(|there| *there).count());
        let mut texts = alloc::vec![("name", &self.name[..]), ("type", self.kind)];
        texts.extend(self.token.as_deref().map(|token| ("token", token)));
        for (name, text) in texts {
            writer.bulk(name.as_bytes());
            writer.bulk(text.as_bytes());
        }
        if is_key {
            writer.bulk(b"key_spec_index");
            writer.integer(0);
        }
        if !flags.is_empty() {
            writer.bulk(b"flags");
            writer.set(flags.len());
            flags.iter().for_each(|flag| writer.simple(flag));
        }
        if has_parts {
            writer.bulk(b"arguments");
            write_all(&self.parts, writer);
        }
    }
}

fn write_all(arguments: &[Argument], writer: &mut ReplyWriter<'_>) {
    writer.array(arguments.len());
    arguments.iter().for_each(|argument| argument.write(writer));
}

/// Writes the argument tree for a non-empty syntax text.
pub(crate) fn write_arguments(syntax: &str, writer: &mut ReplyWriter<'_>) {
    write_all(&read(syntax), writer);
}

fn read(syntax: &str) -> Vec<Argument> {
    let (mut spaced, mut depth) = (String::new(), 0);
    for word in syntax.split(' ') {
        let is_choice = depth == 0 && word.bytes().all(|byte| byte.is_ascii_uppercase() || byte == b'|');
        for letter in word.chars() {
            depth += i32::from(letter == '[') - i32::from(letter == ']');
            let stands_alone = matches!(letter, '[' | ']' | '|') && !is_choice;
            if stands_alone {
                spaced.extend([' ', letter, ' ']);
            } else {
                spaced.push(letter);
            }
        }
        spaced.push(' ');
    }
    group(&mut spaced.split_whitespace())
}

/// Parses up to the closing bracket or the end.
fn group(words: &mut dyn Iterator<Item = &str>) -> Vec<Argument> {
    let mut alternatives: Vec<Vec<Argument>> = Vec::new();
    let mut row: Vec<Argument> = Vec::new();
    while let Some(word) = words.next() {
        match word {
            "]" => break,
            "|" => alternatives.push(core::mem::take(&mut row)),
            "[" => {
                let mut inner = group(words);
                if inner.pop_if(|last| last.name == "...").is_some() {
                    let repeated = row.split_off(row.len().saturating_sub(inner.len()));
                    row.push(Argument { multiple: true, ..one(repeated) });
                } else {
                    row.push(Argument { optional: true, ..one(inner) });
                }
            }
            word if word.contains('|') => {
                row.push(Argument::of("oneof", word.split('|').map(Argument::word).collect()));
            }
            word => row.push(Argument::word(word)),
        }
    }
    if alternatives.is_empty() {
        return attach_token(row);
    }
    alternatives.push(row);
    let longer = alternatives[0].len() > alternatives[1].len();
    let word = longer.then(|| alternatives[0].remove(0));
    let either = alternatives.into_iter().map(|row| one(attach_token(row))).collect();
    let either = Argument::of("oneof", either);
    alloc::vec![Argument { token: word.and_then(|word| word.token), ..either }]
}

/// Attaches a leading literal word: `WORD a` becomes an argument with a token, `WORD a b` a block with a token.
fn attach_token(mut row: Vec<Argument>) -> Vec<Argument> {
    if row.len() < 2 || row[0].kind != "pure-token" {
        return row;
    }
    let word = row.remove(0);
    let rest =
        if row.iter().all(|part| part.token.is_none()) { one(row) } else { Argument::of("block", row) };
    alloc::vec![Argument { token: word.token, ..rest }]
}

fn one(mut row: Vec<Argument>) -> Argument {
    if row.len() == 1 { row.remove(0) } else { Argument::of("block", row) }
}

/// Random arguments that follow a syntax text. `value` gets the name of each argument that is no literal word.
#[cfg(test)]
pub(crate) fn sample(
    syntax: &str,
    rng: &mut fastrand::Rng,
    value: &mut dyn FnMut(&str) -> String,
) -> Vec<String> {
    let (mut words, mut open) = (Vec::new(), Vec::from_iter(read(syntax).into_iter().rev()));
    while let Some(mut argument) = open.pop() {
        if argument.optional && rng.u8(..3) != 0 {
            continue;
        }
        words.extend(argument.token);
        match argument.kind {
            "pure-token" => {}
            "oneof" => open.push(argument.parts.swap_remove(rng.usize(..argument.parts.len()))),
            "block" => open.extend(argument.parts.into_iter().rev()),
            _ => words.push(value(&argument.name)),
        }
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::all_specs;
    use alloc::format;

    /// The syntax text of a tree, as `redis-cli` prints it.
    fn print(arguments: &[Argument]) -> String {
        let print_one = |argument: &Argument| {
            let parts: Vec<String> =
                argument.parts.iter().map(|part| print(core::slice::from_ref(part))).collect();
            let body = match argument.kind {
                "pure-token" => String::new(),
                "oneof" => parts.join("|"),
                "block" => parts.join(" "),
                _ => argument.name.clone(),
            };
            let token = argument.token.as_deref().unwrap_or_default();
            let repeated = if argument.multiple { format!(" [{body} ...]") } else { String::new() };
            let text = format!("{token} {body}{repeated}").trim().to_string();
            if argument.optional { format!("[{text}]") } else { text }
        };
        arguments.iter().map(print_one).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn every_syntax_can_be_printed_from_its_tree() {
        for row in all_specs() {
            assert_eq!(print(&read(row.syntax)), row.syntax, "{}", row.name);
        }
    }

    #[test]
    fn words_become_tokens_of_the_next_argument() {
        let [kind, ids] = &read("[TYPE NORMAL|MASTER] [ID id [id ...]]")[..] else { panic!() };
        assert_eq!((kind.kind, kind.token.as_deref(), kind.parts.len()), ("oneof", Some("TYPE"), 2));
        assert_eq!((ids.kind, ids.token.as_deref()), ("integer", Some("ID")));
        assert!(ids.optional && ids.multiple && kind.optional && !kind.multiple);
        let [expiry] = &read("[EX seconds|PXAT unix-milliseconds]")[..] else { panic!() };
        assert_eq!((expiry.token.as_deref(), expiry.parts[1].kind), (None, "unix-time"));
        let [_, pairs] = &read("numkeys key value [key value ...]")[..] else { panic!() };
        assert_eq!((pairs.kind, &pairs.name[..], pairs.multiple), ("block", "key_value", true));
    }
}
