//! The files of the repository, as text.

use std::{
    cell::OnceCell,
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

/// A violation of a rule.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Finding {
    /// The path from the root, with `/`.
    pub path: String,
    /// The line, from 1; 0 for the whole file.
    pub line: usize,
    /// What is wrong.
    pub what: String,
}

/// All text files except generated ones.
#[derive(Debug)]
pub struct Repository {
    /// By path from the root.
    pub files: BTreeMap<String, String>,
    test_modules: OnceCell<Vec<String>>,
}

/// The root of the repository.
pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

impl Repository {
    /// Reads the working tree.
    pub fn read() -> Repository {
        let mut files = BTreeMap::new();
        walk(&root(), "", &mut files);
        Repository::of(files)
    }

    /// A repository with these files.
    pub fn of(files: BTreeMap<String, String>) -> Repository {
        Repository { files, test_modules: OnceCell::new() }
    }

    /// The folder names of the crates.
    pub fn crates(&self) -> BTreeSet<&str> {
        self.files.keys().filter_map(|path| Some(path.strip_prefix("crates/")?.split_once('/')?.0)).collect()
    }

    /// The Rust files in the crates' `src` folders, without tests: path and text.
    pub fn sources(&self) -> impl Iterator<Item = (&str, &str)> {
        self.crate_sources("")
    }

    /// The same for one crate, named by its folder.
    pub fn crate_sources(&self, name: &str) -> impl Iterator<Item = (&str, &str)> {
        let folder = format!("crates/{name}");
        let tests = self.test_modules.get_or_init(|| self.find_test_modules());
        self.files.iter().filter_map(move |(path, text)| {
            let own = path.starts_with(&folder) && path.contains("/src/") && path.ends_with(".rs");
            let is_test =
                || tests.iter().any(|test| path.strip_prefix(test.as_str()).is_some_and(is_rest_of_module));
            (own && !is_test()).then_some((path.as_str(), text.as_str()))
        })
    }

    /// Modules that are declared behind `#[cfg(test)]`, as paths without `.rs`.
    fn find_test_modules(&self) -> Vec<String> {
        let mut modules = Vec::new();
        for (path, text) in &self.files {
            let Some(stem) = path.strip_suffix(".rs") else { continue };
            let folder = match stem.rsplit_once('/') {
                Some((folder, "lib" | "main" | "mod")) => folder,
                _ => stem,
            };
            let lines: Vec<&str> = text.lines().map(str::trim).collect();
            for pair in lines.windows(2).filter(|pair| pair[0] == "#[cfg(test)]") {
                let name = pair[1].trim_start_matches("pub(crate) ").strip_prefix("mod ");
                if let Some(name) = name.and_then(|rest| rest.strip_suffix(';')) {
                    modules.push(format!("{folder}/{name}"));
                }
            }
        }
        modules
    }
}

fn is_rest_of_module(rest: &str) -> bool {
    rest == ".rs" || rest.starts_with('/')
}

fn walk(folder: &Path, prefix: &str, files: &mut BTreeMap<String, String>) {
    let entries = fs::read_dir(folder).expect("the working tree can be listed");
    for entry in entries.map(|entry| entry.expect("the working tree can be listed")) {
        let name = entry.file_name().to_string_lossy().into_owned();
        let hidden = name.starts_with('.') && name != ".ci";
        if hidden || name == "target" || name.starts_with("clockwise-data") {
            continue;
        }
        let path = format!("{prefix}{name}");
        if entry.file_type().expect("a file has a type").is_dir() {
            walk(&entry.path(), &format!("{path}/"), files);
        } else if let Ok(text) = fs::read_to_string(entry.path()) {
            files.insert(path, text);
        } else if name.ends_with(".png") {
            // A picture has no text to check, but pages link to it.
            files.insert(path, String::new());
        }
    }
}
