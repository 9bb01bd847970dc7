//! The files of the console, as a server sends them.

use crate::harness::{TestCluster, http};
use std::{
    fs,
    path::{Path, PathBuf},
};

const BYTES_MAX: usize = 150_000;

fn files_below(folder: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] }).collect()
}

#[test]
fn every_file_is_served_under_a_strict_policy_and_all_are_small() {
    let cluster = TestCluster::ready(1, &[]);
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../server/console");
    let (mut files, mut bytes) = (0, 0);
    for file in files_below(&folder) {
        let name = file.strip_prefix(&folder).unwrap().to_str().unwrap();
        let path = if name == "index.html" { "/ui".to_owned() } else { format!("/ui/{name}") };
        let answer = http::get(cluster.http(0), &path, &["Accept: */*"]);
        let body = &answer.body;
        let kind = match name.rsplit('.').next().unwrap() {
            "html" => "text/html; charset=utf-8",
            "js" => "text/javascript; charset=utf-8",
            "css" => "text/css; charset=utf-8",
            "svg" => "image/svg+xml",
            _ => {
                assert_eq!(answer.status, 404, "{name} is only for development");
                continue;
            }
        };
        assert_eq!(answer.status, 200, "{name} is missing in http/console.rs");
        assert!(*body == fs::read_to_string(&file).unwrap(), "{name} differs");
        for (header, value) in
            [("content-type", kind), ("x-content-type-options", "nosniff"), ("cache-control", "no-cache")]
        {
            assert_eq!(answer.header(header), Some(value), "{name}");
        }
        let policy = answer.header("content-security-policy").unwrap();
        for part in [
            "default-src 'none'; script-src 'self'; style-src 'self';",
            "frame-ancestors 'none'",
            "require-trusted-types-for 'script'",
        ] {
            assert!(policy.contains(part), "{name} lacks {part}: {policy}");
        }
        assert!(!body.replace("http://www.w3.org/2000/svg", "").contains("://"), "{name} names another host");
        (files, bytes) = (files + 1, bytes + body.len());
    }
    assert!(files > 20 && bytes < BYTES_MAX, "{files} files of {bytes} bytes");
}

#[test]
fn the_root_leads_to_the_console_which_answers_only_under_the_servers_own_names() {
    let cluster = TestCluster::ready(1, &[]);
    let browser = "text/html,application/xhtml+xml,*/*;q=0.8";
    for (path, host, accept, status, part) in [
        ("/", "localhost", browser, 303, "ui"),
        ("/", "localhost", "*/*", 303, "ui"),
        ("/ui/", "localhost", browser, 303, "../ui"),
        ("/ui/missing.js", "localhost", browser, 404, "not_found"),
        ("/ui", "elsewhere.example", browser, 403, "host_not_allowed"),
    ] {
        let answer =
            http::get(cluster.http(0), path, &[&format!("Host: {host}"), &format!("Accept: {accept}")]);
        let has_part =
            if status == 303 { answer.header("location") == Some(part) } else { answer.body.contains(part) };
        assert!(answer.status == status && has_part, "{path}: {answer:?}");
    }
}
