//! The files of the console, as a server sends them.

use crate::harness::TestCluster;
use std::{
    fs,
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    path::{Path, PathBuf},
};

const BYTES_MAX: usize = 150_000;

/// The head of the answer in lower case, and its body.
fn get(server: SocketAddr, path: &str, host: &str, accept: &str) -> (String, String) {
    let mut stream = TcpStream::connect(server).unwrap();
    write!(stream, "GET {path} HTTP/1.1\r\nHost: {host}\r\nAccept: {accept}\r\nConnection: close\r\n\r\n")
        .unwrap();
    let mut text = String::new();
    stream.read_to_string(&mut text).unwrap();
    let (head, body) = text.split_once("\r\n\r\n").unwrap();
    (format!("{}\r\n", head.to_ascii_lowercase()), body.to_owned())
}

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
        let (head, body) = get(cluster.http(0), &path, "localhost", "*/*");
        let kind = match name.rsplit('.').next().unwrap() {
            "html" => "text/html; charset=utf-8",
            "js" => "text/javascript; charset=utf-8",
            "css" => "text/css; charset=utf-8",
            "svg" => "image/svg+xml",
            _ => {
                assert!(head.starts_with("http/1.1 404"), "{name} is only for development: {head}");
                continue;
            }
        };
        assert!(head.starts_with("http/1.1 200"), "{name} is missing in http/console.rs: {head}");
        assert!(body == fs::read_to_string(&file).unwrap(), "{name} differs");
        for part in [
            &format!("content-type: {kind}\r\n"),
            "x-content-type-options: nosniff",
            "cache-control: no-cache",
            "content-security-policy: default-src 'none'; script-src 'self'; style-src 'self';",
            "frame-ancestors 'none'",
            "require-trusted-types-for 'script'",
        ] {
            assert!(head.contains(part), "{name} lacks {part}: {head}");
        }
        assert!(!body.replace("http://www.w3.org/2000/svg", "").contains("://"), "{name} names another host");
        (files, bytes) = (files + 1, bytes + body.len());
    }
    assert!(files > 20 && bytes < BYTES_MAX, "{files} files of {bytes} bytes");
}

#[test]
fn only_browsers_are_led_to_the_console_and_only_under_the_servers_own_names() {
    let cluster = TestCluster::ready(1, &[]);
    let browser = "text/html,application/xhtml+xml,*/*;q=0.8";
    for (path, host, accept, status, part) in [
        ("/", "localhost", browser, 303, "location: ui\r\n"),
        ("/", "localhost", "*/*", 404, "there is nothing at /"),
        ("/ui/", "localhost", browser, 303, "location: ../ui\r\n"),
        ("/ui/missing.js", "localhost", browser, 404, "not_found"),
        ("/ui", "elsewhere.example", browser, 403, "host_not_allowed"),
    ] {
        let (head, body) = get(cluster.http(0), path, host, accept);
        let answer = head + &body;
        assert!(
            answer.starts_with(&format!("http/1.1 {status}")) && answer.contains(part),
            "{path}: {answer}"
        );
    }
}
