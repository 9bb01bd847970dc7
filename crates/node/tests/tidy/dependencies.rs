//! Which crates may depend on which.

use crate::{
    code::{code, has_word},
    repository::{Finding, Repository},
};

/// What only the crates with a runtime and sockets may use.
const NETWORK: &[&str] = &["tokio", "mio", "socket2", "hyper", "axum"];

/// Each crate, the crates of the workspace that it may use, and the outside ones. Dev-dependencies do not count.
const ALLOWED: [(&str, &[&str], Outside); 16] = [
    ("kernel", &[], Outside::Only(&["bytes", "io-uring", "libc"])),
    ("heap", &[], Outside::Only(&[])),
    ("tls", &[], Outside::Except(NETWORK)),
    (
        "core",
        &[],
        Outside::Only(&[
            "bytes",
            "hashbrown",
            "hex",
            "memchr",
            "safe_arch",
            "siphasher",
            "smallvec",
            "xxhash-rust",
        ]),
    ),
    ("wire", &["core"], Outside::Only(&["base64", "bytes", "crc32c", "memchr", "smallvec"])),
    (
        "commands",
        &["core", "wire"],
        Outside::Only(&[
            "base64",
            "bytes",
            "hashbrown",
            "hex",
            "memchr",
            "serde",
            "serde_json",
            "slab",
            "smallvec",
        ]),
    ),
    ("store", &["core", "kernel"], Outside::Except(NETWORK)),
    ("script", &["core", "wire", "commands", "policy"], Outside::Except(NETWORK)),
    ("policy", &["core", "wire", "commands"], Outside::Except(NETWORK)),
    ("pubsub", &["core", "wire", "commands"], Outside::Only(&["bytes", "xxhash-rust"])),
    ("sim", &["core", "wire", "commands", "script", "store"], Outside::Except(NETWORK)),
    ("settings", &["core", "wire", "store", "tls", "admin"], Outside::Except(NETWORK)),
    ("admin", &["core", "wire", "tls"], Outside::Except(&["tokio", "clap"])),
    (
        "transfer",
        &["core", "wire", "commands", "policy", "tls", "admin"],
        Outside::Except(&["tokio", "clap"]),
    ),
    (
        "server",
        &[
            "core", "wire", "commands", "store", "script", "policy", "tls", "admin", "settings", "heap",
            "kernel", "pubsub",
        ],
        Outside::Except(&[]),
    ),
    (
        "node",
        &["core", "wire", "store", "policy", "tls", "admin", "transfer", "server"],
        Outside::Except(&[]),
    ),
];

/// The crates from outside the workspace that a crate may use.
enum Outside {
    Only(&'static [&'static str]),
    Except(&'static [&'static str]),
}

/// Words that must not appear in a crate's code.
const FORBIDDEN_WORDS: [(&str, &[&str]); 3] = [
    ("policy", &["std::net", "std::thread", "std::fs", "Instant", "SystemTime"]),
    ("store", &["std::net", "std::thread", "thread::spawn", "Instant", "SystemTime"]),
    ("sim", &["std::net", "Instant::now", "SystemTime"]),
];

/// Checks the dependencies of every crate, and the forbidden words of some.
pub fn check(repository: &Repository) -> Vec<Finding> {
    let mut findings = Vec::new();
    for name in repository.crates() {
        let path = format!("crates/{name}/Cargo.toml");
        let Some(text) = repository.files.get(&path) else { continue };
        let Some((_, own, outside)) = ALLOWED.iter().find(|(listed, ..)| *listed == name) else {
            findings.push(Finding { path, line: 0, what: "is not in the list of crates".to_owned() });
            continue;
        };
        let manifest: toml::Table = text.parse().expect("cargo reads it too");
        for dependency in dependencies(&manifest) {
            let is_allowed = match (dependency.strip_prefix("clockwise-"), outside) {
                (Some(other), _) => own.contains(&other),
                (None, Outside::Only(names)) => names.contains(&dependency.as_str()),
                (None, Outside::Except(names)) => !names.contains(&dependency.as_str()),
            };
            if !is_allowed {
                let what = format!("{name} may not depend on {dependency}");
                findings.push(Finding { path: path.clone(), line: 0, what });
            }
        }
    }
    for (name, words) in FORBIDDEN_WORDS {
        for (path, text) in repository.crate_sources(&format!("{name}/")) {
            for (number, line) in (1..).zip(code(text).lines()) {
                if let Some(word) = words.iter().find(|word| has_word(line, word)) {
                    findings.push(Finding {
                        path: path.to_owned(),
                        line: number,
                        what: format!("`{word}` in {name}"),
                    });
                }
            }
        }
    }
    findings
}

/// The dependencies of the library, on all platforms.
fn dependencies(manifest: &toml::Table) -> Vec<String> {
    let names = |table: Option<&toml::Value>| -> Vec<String> {
        table.and_then(toml::Value::as_table).map(|table| table.keys().cloned().collect()).unwrap_or_default()
    };
    let mut all = names(manifest.get("dependencies"));
    all.extend(names(manifest.get("build-dependencies")));
    if let Some(targets) = manifest.get("target").and_then(toml::Value::as_table) {
        targets.values().for_each(|target| all.extend(names(target.get("dependencies"))));
    }
    all
}

#[cfg(test)]
mod tests {
    use super::check;
    use crate::found;

    #[test]
    fn wrong_directions_are_seen() {
        let core =
            "[dependencies]\nbytes.workspace = true\nrand = \"1\"\n[dev-dependencies]\nproptest = \"1\"\n";
        assert_eq!(found(check, &[("crates/core/Cargo.toml", core)]).len(), 1);
        let store = "[target.'cfg(unix)'.dependencies]\ntokio = \"1\"\n[dependencies]\nlz4_flex = \"1\"\n";
        assert_eq!(found(check, &[("crates/store/Cargo.toml", store)]).len(), 1);
        let admin = "[dependencies]\nclockwise-server.workspace = true\nclockwise-core.workspace = true\n";
        assert_eq!(found(check, &[("crates/admin/Cargo.toml", admin)]).len(), 1);
        assert_eq!(found(check, &[("crates/store/src/a.rs", "//! A.\nuse std::net::TcpStream;\n")]).len(), 1);
    }
}
