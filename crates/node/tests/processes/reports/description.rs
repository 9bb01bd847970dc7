//! `/v1/openapi.json` against the router, and against requests that schemathesis makes up.

use super::{FLAGS, login, schema::DESCRIPTION, send, until};
use crate::harness::{TestCluster, ok, skipped};
use std::{
    collections::BTreeSet,
    fs,
    path::Path,
    process::{Command, Stdio},
};

/// The paths that the sources in a folder give to the router, in the syntax of OpenAPI.
fn routed_paths(folder: &Path) -> BTreeSet<String> {
    let mut paths = BTreeSet::new();
    for file in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        if file.is_dir() {
            paths.extend(routed_paths(&file));
        } else if file.extension().is_some_and(|extension| extension == "rs") {
            let text = fs::read_to_string(&file).unwrap();
            assert!(!text.contains(".nest(") && !text.contains(".route_service("), "{file:?}");
            for call in text.split(".route(").skip(1) {
                let literal = call
                    .trim_start()
                    .strip_prefix('"')
                    .unwrap_or_else(|| panic!("{file:?}: write the path as a literal"));
                paths.insert(literal.split('"').next().unwrap().replace("{*", "{"));
            }
        }
    }
    paths
}

#[test]
fn the_description_has_the_paths_and_methods_of_the_router() {
    let mut routed = routed_paths(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../server/src/http"));
    // This route only explains that the key is missing.
    assert!(routed.remove("/v1/kv/"));
    let paths = DESCRIPTION["paths"].as_object().unwrap();
    assert_eq!(routed, paths.keys().cloned().collect());
    let cluster = TestCluster::ready(1, &FLAGS);
    let request = |request: &str, headers: &[&str]| send(cluster.http(0), request, headers);
    assert_eq!(request("GET /v1/openapi.json", &[]).json, *DESCRIPTION);
    for (path, operations) in paths {
        for method in ["PUT", "GET", "HEAD", "DELETE", "POST", "PATCH", "OPTIONS"] {
            let described = operations.get(method.replace("HEAD", "GET").to_ascii_lowercase()).is_some();
            let answer = request(&format!("{method} {}", path.replace(['{', '}'], "")), &[]);
            assert_eq!(answer.status != 405, described, "{method} {path}: {answer:?}");
        }
    }
    // The forms of the released routes. Each answer is compared with its schema.
    let json = "Accept: application/json";
    let context =
        format!("X-Clockwise-Context: {}", request("GET /v1/kv/k", &[]).json["context"].as_str().unwrap());
    for (line, headers, status) in [
        ("PUT /v1/kv/k?ttl_ms=600000", &[json, &context][..], 200),
        ("PUT /v1/kv/k", &[&context], 204),
        ("GET /v1/kv/k", &[], 409),
        ("GET /v1/kv/k", &[json], 200),
        ("DELETE /v1/kv/k", &[json], 200),
        ("GET /v1/kv/k", &[], 404),
        ("GET /v1/kv/k?r=2", &[], 400),
        (&format!("GET /v1/kv/{}", "k".repeat(5_000)), &[], 413),
        ("GET /metrics", &["Accept: text/plain"], 200),
    ] {
        assert_eq!(request(line, headers).status, status, "{line:.40}");
    }
}

#[test]
#[ignore = "long: needs schemathesis"]
fn schemathesis_finds_nothing() {
    let python = std::env::var("CLOCKWISE_TEST_PYTHON").unwrap_or_else(|_| "python3".to_owned());
    let find = "import importlib.util, sys; sys.exit(importlib.util.find_spec('schemathesis') is None)";
    if !Command::new(&python).args(["-c", find]).status().is_ok_and(|status| status.success()) {
        return skipped("schemathesis_finds_nothing", "python with schemathesis is not installed");
    }
    let cluster = TestCluster::ready(3, &FLAGS);
    assert_eq!(cluster.call_when_able(0, &["ACL", "SETUSER", "default", ">password"]), ok());
    until(
        || send(cluster.http(0), "GET /v1/cluster", &[&login("", "password")]),
        |it| it["grade"] == "healthy",
    );
    let output = Command::new(&python)
        .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/processes/reports/fuzz.py"))
        .args([&format!("http://{}/v1/openapi.json", cluster.http(0)), "default:password"])
        .args(std::env::var("CLOCKWISE_SCHEMATHESIS_EXAMPLES").ok())
        .current_dir(cluster.folder.path())
        .envs([("NO_PROXY", "*"), ("no_proxy", "*")])
        .stdin(Stdio::null())
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    let operations = DESCRIPTION["paths"].as_object().unwrap().values();
    let operations =
        operations.flat_map(|path| path.as_object().unwrap().values()).filter(|it| it.is_object()).count();
    // schemathesis leaves out the route from which it has loaded the description.
    assert!(output.status.success() && text.contains(&format!("Tested: {}\n", operations - 1)), "{text}");
}
