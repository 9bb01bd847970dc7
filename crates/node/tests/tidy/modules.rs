//! Checks that the top-level modules of every crate form layers: there are no circular imports.

use crate::{
    code::code,
    repository::{Finding, Repository},
};
use std::collections::{BTreeMap, BTreeSet};

/// The top-level modules of a crate, each a file or a folder, with the modules that they import.
type Graph = BTreeMap<String, BTreeSet<String>>;

/// Finds modules that import each other.
pub fn circles(repository: &Repository) -> Vec<Finding> {
    let mut findings = Vec::new();
    for name in repository.crates() {
        let graph = graph(repository, name);
        for module in graph.keys().filter(|module| reached(&graph, module).contains(*module)) {
            let in_circle = |other: &String| other != module && reached(&graph, other).contains(module);
            let others: Vec<String> = reached(&graph, module).into_iter().filter(in_circle).collect();
            let what = format!("{module} is in a circle of imports with {}", others.join(", "));
            findings.push(Finding { path: format!("crates/{name}/src/{module}"), line: 0, what });
        }
    }
    findings
}

/// The table in the documentation of `server` lists its modules from the bottom up. Finds modules that the table lacks,
/// and imports of a module in a later row.
pub fn layers(repository: &Repository) -> Vec<Finding> {
    let root = repository.files.get("crates/server/src/lib.rs").map_or("", String::as_str);
    let first_cells = root.lines().filter_map(|line| line.strip_prefix("//! |")?.split('|').next());
    let rows: Vec<Vec<&str>> = first_cells.map(|cell| cell.split('`').skip(1).step_by(2).collect()).collect();
    let row_of = |module: &str| rows.iter().position(|row| row.contains(&module));
    let mut findings = Vec::new();
    for (module, imports) in graph(repository, "server") {
        let finding = |what| Finding { path: format!("crates/server/src/{module}"), line: 0, what };
        let Some(row) = row_of(&module) else {
            findings.push(finding("is not in the table of lib.rs".to_owned()));
            continue;
        };
        let above = imports.iter().filter(|import| row_of(import).is_some_and(|other| other > row));
        findings.extend(above.map(|import| finding(format!("imports {import}, which is above it"))));
    }
    findings
}

fn graph(repository: &Repository, name: &str) -> Graph {
    let folder = format!("crates/{name}/src/");
    let exported = exported(repository.files.get(&format!("{folder}lib.rs")).map_or("", String::as_str));
    let mut graph = Graph::new();
    for (path, text) in repository.crate_sources(&format!("{name}/")) {
        let path = path.strip_prefix(&folder).unwrap_or(path);
        let module = path.split(['/', '.']).next().unwrap_or_default();
        if module == "lib" || module == "main" {
            continue;
        }
        // Enough `super::` reach the root of the crate too.
        let depth = path.trim_end_matches("/mod.rs").split('/').count();
        let code = code(text).replace(&"super::".repeat(depth), "crate::");
        let homes = imports(&code).into_iter().map(|name| exported.get(&name).cloned().unwrap_or(name));
        graph.entry(module.to_owned()).or_default().extend(homes.filter(|home| home != module));
    }
    graph
}

/// The names that the root of a crate takes from its modules, each with its module.
fn exported(root: &str) -> BTreeMap<String, String> {
    let root = code(root);
    let is_module = |name: &str| root.contains(&format!("mod {name};"));
    let mut exported = BTreeMap::new();
    for path in root.split("use ").skip(1).filter_map(|rest| rest.split(';').next()) {
        let mut names =
            path.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|name| *name != "crate");
        if let Some(module) = names.find(|name| !name.is_empty()).filter(|name| is_module(name)) {
            exported.extend(names.filter(|name| !is_module(name)).map(|name| (name.into(), module.into())));
        }
    }
    exported
}

/// The modules that the code names after `crate::`, alone or as the first part of each item of a list.
fn imports(code: &str) -> Vec<String> {
    let mut names = Vec::new();
    for rest in code.split("crate::").skip(1) {
        let Some(list) = rest.strip_prefix('{') else {
            names.push(word(rest));
            continue;
        };
        let (mut depth, mut starts) = (0, true);
        for (at, character) in list.char_indices() {
            match character {
                '{' => depth += 1,
                '}' if depth == 0 => break,
                '}' => depth -= 1,
                ',' if depth == 0 => starts = true,
                _ if starts && !character.is_whitespace() => {
                    names.push(word(&list[at..]));
                    starts = false;
                }
                _ => {}
            }
        }
    }
    names
}

/// The identifier at the beginning of a text.
pub fn word(text: &str) -> String {
    text.chars().take_while(|character| character.is_alphanumeric() || *character == '_').collect()
}

/// All modules that a module imports, directly and indirectly.
fn reached(graph: &Graph, from: &str) -> BTreeSet<String> {
    let mut reached = BTreeSet::new();
    let mut open = vec![from.to_owned()];
    while let Some(module) = open.pop() {
        for import in graph.get(&module).into_iter().flatten() {
            if reached.insert(import.clone()) {
                open.push(import.clone());
            }
        }
    }
    reached
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::found;

    #[test]
    fn circles_are_seen_however_long() {
        let a = ("crates/core/src/a/mod.rs", "use crate::{\n    b::{X, Y},\n    d,\n};\n");
        let b = ("crates/core/src/b.rs", "//! See crate::a.\nfn f(x: crate::c::Z) {}\n");
        let line = ("crates/core/src/c/deep.rs", "use super::Other;\n");
        assert!(found(circles, &[a, b, line]).is_empty());
        let back = ("crates/core/src/c/deep.rs", "use crate::a;\n");
        assert_eq!(found(circles, &[a, b, back]).len(), 3);
    }

    #[test]
    fn circles_are_seen_through_the_root_of_any_crate() {
        let root = ("crates/store/src/lib.rs", "mod a;\nmod b;\npub use a::{Other, Thing};\n");
        let a = ("crates/store/src/a/deep.rs", "use super::super::b::Part;\n");
        assert!(found(circles, &[root, a, ("crates/store/src/b.rs", "use std::fmt;\n")]).is_empty());
        assert_eq!(found(circles, &[root, a, ("crates/store/src/b.rs", "use crate::Thing;\n")]).len(), 2);
    }

    #[test]
    fn an_import_from_a_higher_layer_is_seen() {
        let root = ("crates/server/src/lib.rs", "//! | [`low`] | x |\n//! | `high`, `beside` | `low` |\n");
        let (low, high) = ("crates/server/src/low.rs", "crates/server/src/high.rs");
        assert!(found(layers, &[root, (low, ""), (high, "use crate::low::A;\n")]).is_empty());
        assert_eq!(found(layers, &[root, (low, "use crate::high::A;\n"), (high, "")]).len(), 1);
        assert_eq!(found(layers, &[root, ("crates/server/src/new.rs", "")]).len(), 1);
    }
}
