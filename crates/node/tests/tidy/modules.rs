//! Checks that the children of every folder of a crate form layers: there are no circular imports.

use crate::{
    imports::{Import, Segments, imports, module_of},
    repository::{Finding, Repository},
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The children of one folder, each a file or a folder, with the siblings that they import and a place where they do.
type Graph = BTreeMap<String, BTreeMap<String, String>>;

/// Finds siblings that import each other. A finding names them, as `folder/{a,b}`, and the imports of their shortest circle.
pub fn circles(repository: &Repository) -> Vec<Finding> {
    let mut findings = Vec::new();
    for name in repository.crates() {
        for (folder, graph) in graphs(repository, name) {
            let path = [vec![format!("crates/{name}/src")], folder].concat().join("/");
            findings.extend(describe_circles(&graph).into_iter().map(|(group, what)| Finding {
                path: format!("{path}/{{{group}}}"),
                line: 0,
                what,
            }));
        }
    }
    findings
}

/// The names and a text for each group of modules that all reach each other.
fn describe_circles(graph: &Graph) -> Vec<(String, String)> {
    let routes: BTreeMap<_, _> =
        graph.keys().map(|module| (module.as_str(), routes(graph, module))).collect();
    let group_of = |module: &str| -> Vec<&str> {
        let is_mutual =
            |other: &&str| routes[module].contains_key(other) && routes[other].contains_key(module);
        routes.keys().copied().filter(is_mutual).collect()
    };
    let groups: BTreeSet<_> = routes.keys().copied().map(group_of).collect();
    let describe = |group: Vec<&str>| {
        let shortest = group.iter().map(|module| &routes[module][module]).min_by_key(|route| route.len())?;
        Some((group.join(","), format!("these import each other in a circle: {}", shortest.join("; "))))
    };
    groups.into_iter().filter_map(describe).collect()
}

/// The tables in the documentation of `core` and `server` list their modules from the bottom up. Finds modules that a table lacks,
/// and imports of a module in a later row.
pub fn layers(repository: &Repository) -> Vec<Finding> {
    ["core", "server"].into_iter().flat_map(|name| layers_of(repository, name)).collect()
}

fn layers_of(repository: &Repository, name: &str) -> Vec<Finding> {
    let folder = format!("crates/{name}/src/");
    let root = repository.files.get(&format!("{folder}lib.rs")).map_or("", String::as_str);
    let first_cells = root.lines().filter_map(|line| line.strip_prefix("//! |")?.split('|').next());
    let rows: Vec<Vec<&str>> = first_cells.map(|cell| cell.split('`').skip(1).step_by(2).collect()).collect();
    let row_of = |module: &str| rows.iter().position(|row| row.contains(&module));
    let mut findings = Vec::new();
    let mut graph = graphs(repository, name).remove(&Vec::new()).unwrap_or_default();
    let files = repository.crate_sources(name).filter_map(|(path, _)| path.strip_prefix(&folder));
    for module in BTreeSet::from_iter(files.filter_map(|file| module_of(file).into_iter().next())) {
        let imports = graph.remove(&module).unwrap_or_default();
        let finding = |what| Finding { path: format!("{folder}{module}"), line: 0, what };
        let Some(row) = row_of(&module) else {
            findings.push(finding("is not in the table of lib.rs".to_owned()));
            continue;
        };
        let above = imports.iter().filter(|(import, _)| row_of(import).is_some_and(|other| other > row));
        findings.extend(
            above.map(|(import, place)| finding(format!("imports {import}, which is above it: {place}"))),
        );
    }
    findings
}

/// The graph of each folder. What a folder's own `mod.rs` declares or uses belongs to none of its children.
fn graphs(repository: &Repository, name: &str) -> BTreeMap<Segments, Graph> {
    let mut graphs: BTreeMap<Segments, Graph> = BTreeMap::new();
    for Import { from, to, place } in imports(repository, name) {
        if let Some(fork) = from.iter().zip(&to).position(|(from, to)| from != to) {
            let graph = graphs.entry(from[..fork].to_vec()).or_default();
            graph.entry(from[fork].clone()).or_default().entry(to[fork].clone()).or_insert(place);
        }
    }
    graphs
}

/// All modules that a module imports, directly and indirectly, each with the shortest chain of imports that leads there.
fn routes<'a>(graph: &'a Graph, from: &'a str) -> BTreeMap<&'a str, Vec<&'a str>> {
    let mut routes = BTreeMap::new();
    let mut open = VecDeque::from([(from, Vec::new())]);
    while let Some((module, route)) = open.pop_front() {
        for (import, place) in graph.get(module).into_iter().flatten() {
            routes.entry(import.as_str()).or_insert_with(|| {
                let longer = [&route[..], &[place.as_str()]].concat();
                open.push_back((import, longer.clone()));
                longer
            });
        }
    }
    routes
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
        let text = "these import each other in a circle: a/mod.rs:2 uses crate::b::X; b.rs:2 uses crate::c::Z; \
                    c/deep.rs:1 uses crate::a";
        let files = [a, b, back].map(|(path, text)| (path.to_owned(), text.to_owned())).into();
        let finding = Finding { path: "crates/core/src/{a,b,c}".to_owned(), line: 0, what: text.to_owned() };
        assert_eq!(circles(&Repository::of(files)), [finding]);
    }

    #[test]
    fn circles_are_seen_through_the_root_of_any_crate() {
        let root = ("crates/store/src/lib.rs", "mod a;\nmod b;\npub use a::{Other, Thing};\n");
        let a = ("crates/store/src/a/deep.rs", "use super::super::b::Part;\n");
        assert!(found(circles, &[root, a, ("crates/store/src/b.rs", "use std::fmt;\n")]).is_empty());
        assert_eq!(found(circles, &[root, a, ("crates/store/src/b.rs", "use crate::Thing;\n")]).len(), 1);
    }

    #[test]
    fn circles_are_seen_in_nested_folders() {
        let with = |text| {
            let files = [
                ("crates/core/src/lib.rs", "pub use x::y::Thing as Exported;"),
                (
                    "crates/core/src/x/y/mod.rs",
                    "pub use self::a::Thing;\nuse {a::Private, time::time};\nstruct Own;",
                ),
                ("crates/core/src/x/y/a/deep.rs", "use super::super::b::Part;"),
                ("crates/core/src/x/y/b.rs", text),
            ];
            found(circles, &files)
        };
        for text in [
            "use super::a::Thing;",
            "use super::{c::{A, B,}, Thing,};",
            "use super::Private;",
            "use crate::Exported;",
            "fn f() { crate::x::y::a::make::<u8>() }",
            "use crate::x::{self as top};\nfn f(_: top::y::Thing) {}",
        ] {
            assert_eq!(with(text), [("crates/core/src/x/y/{a,b}".to_owned(), 0)], "{text}");
        }
        for text in [
            "use super::{Own, time};",
            "use other::a::Thing;",
            "pub(in crate::x::y) fn f(a: u8) {} // super::a",
            "#[cfg(test)]\nmod tests {\n use crate::Exported;\n}\n",
        ] {
            assert_eq!(with(text), [], "{text}");
        }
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
