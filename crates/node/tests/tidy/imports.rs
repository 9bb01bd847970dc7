//! Finds which modules of a crate each file uses, also through `super::`, aliases and re-exports.

use crate::{code::code, repository::Repository};
use std::collections::BTreeMap;

/// The segments of a path. For a module they begin at the root of its crate.
pub type Segments = Vec<String>;

/// Ends the search for a name that seems to be imported from itself, as in `use time::time`.
const REEXPORTS_MAX: usize = 8;

/// A use of one module by another.
pub struct Import {
    pub from: Segments,
    pub to: Segments,
    /// The file, the line and the path as it is written.
    pub place: String,
}

/// A path in the code.
struct Mention {
    segments: Segments,
    line: usize,
    /// The name that `use` gives it.
    binds: Option<String>,
}

/// The modules of a crate, each with its file and its paths.
struct ModuleTree<'a>(BTreeMap<Segments, (&'a str, Vec<Mention>)>);

/// All imports within a crate, without those of tests.
pub fn imports(repository: &Repository, name: &str) -> Vec<Import> {
    let folder = format!("crates/{name}/src/");
    let mut tree = ModuleTree(BTreeMap::new());
    for (path, text) in repository.crate_sources(&format!("{name}/")) {
        let file = path.strip_prefix(&folder).unwrap_or(path);
        // The first file counts: `main.rs` beside `lib.rs` is a crate of its own.
        tree.0.entry(module_of(file)).or_insert_with(|| (file, mentions(&code(text))));
    }
    let mut imports = Vec::new();
    for (module, (file, mentions)) in &tree.0 {
        for Mention { segments, line, .. } in mentions {
            let mut visited = Vec::new();
            tree.resolve(module.clone(), segments, 0, &mut visited);
            let place = || format!("{file}:{line} uses {}", segments.join("::"));
            imports.extend(visited.into_iter().map(|to| Import { from: module.clone(), to, place: place() }));
        }
    }
    imports
}

/// The module of a file, which is named from `src`.
pub fn module_of(file: &str) -> Segments {
    match file.trim_end_matches(".rs").trim_end_matches("/mod") {
        "lib" | "main" => Vec::new(),
        path => path.split('/').map(str::to_owned).collect(),
    }
}

impl ModuleTree<'_> {
    /// Follows a path from a module, and notes the modules that it enters. Returns its end, if that is a module.
    fn resolve(
        &self,
        mut at: Segments,
        path: &[String],
        depth: usize,
        visited: &mut Vec<Segments>,
    ) -> Option<Segments> {
        for segment in path {
            match segment.as_str() {
                "crate" => at.clear(),
                "super" => drop(at.pop()),
                "self" => {}
                _ if self.has_child(&at, segment) => {
                    at.push(segment.clone());
                    visited.push(at.clone());
                }
                _ if depth == REEXPORTS_MAX => return None,
                _ => {
                    let (_, mentions) = self.0.get(&at)?;
                    let source = mentions.iter().find(|mention| mention.binds.as_ref() == Some(segment))?;
                    at = self.resolve(at, &source.segments, depth + 1, visited)?;
                }
            }
        }
        Some(at)
    }

    fn has_child(&self, parent: &[String], name: &str) -> bool {
        let child = [parent, &[name.to_owned()]].concat();
        self.0.range(child.clone()..).next().is_some_and(|(module, _)| module.starts_with(&child))
    }
}

/// A word, `::` or another character, with its line.
type Token<'a> = (&'a str, usize);

fn is_word(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

fn tokens(code: &str) -> Vec<Token<'_>> {
    let mut tokens = Vec::new();
    for (line, text) in (1..).zip(code.lines()) {
        let mut rest = text.trim();
        while let Some(first) = rest.chars().next() {
            let length = match first {
                _ if is_word(first) => rest.find(|character| !is_word(character)).unwrap_or(rest.len()),
                _ if rest.starts_with("::") => 2,
                _ => first.len_utf8(),
            };
            tokens.push((&rest[..length], line));
            rest = rest[length..].trim_start();
        }
    }
    tokens
}

/// The paths of `use`, and all others with several segments.
fn mentions(code: &str) -> Vec<Mention> {
    let tokens = tokens(code);
    let mut rest = &tokens[..];
    let mut found = Vec::new();
    loop {
        rest = match rest {
            [] => return found,
            [("use", _), tree @ ..] => read_tree(tree, Vec::new(), true, &mut found),
            [(word, _), ("::", _), ..] if word.starts_with(is_word) => {
                read_tree(rest, Vec::new(), false, &mut found)
            }
            [_, rest @ ..] => rest,
        };
    }
}

/// Reads a path, which may end in a list of paths. Returns the tokens after it.
fn read_tree<'a>(
    tokens: &'a [Token<'a>],
    mut segments: Segments,
    is_use: bool,
    found: &mut Vec<Mention>,
) -> &'a [Token<'a>] {
    match tokens {
        [("{", _), ..] => {
            let mut rest = tokens;
            while let [("{" | ",", _), item @ ..] = rest {
                rest = read_tree(item, segments.clone(), is_use, found);
            }
            rest.get(1..).unwrap_or_default()
        }
        [(word, line), rest @ ..] if word.starts_with(is_word) => {
            segments.extend((*word != "self").then(|| (*word).to_owned()));
            let (name, rest) = match rest {
                [("::", _), (next, _), ..] if *next != "<" => {
                    return read_tree(&rest[1..], segments, is_use, found);
                }
                [("as", _), (alias, _), rest @ ..] if is_use => (Some((*alias).to_owned()), rest),
                _ => (segments.last().cloned(), rest),
            };
            found.push(Mention { segments, line: *line, binds: name.filter(|_| is_use) });
            rest
        }
        _ => tokens,
    }
}
