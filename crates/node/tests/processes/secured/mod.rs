//! The command line, `dev` and automatic scaling against clusters with TLS and users.

mod certificates;
mod dev;
mod guide;
mod scaling;
mod users;

use super::harness::{Finished, clockwise, eventually, finish};
use clockwise_tls::{Authority, CertificateRequest};
use serde_json::Value;
use std::{fs, time::Duration};
use tempfile::TempDir;

const PATIENCE: Duration = Duration::from_secs(60);
/// The password of `default`. No output may contain it.
const PASSWORD: &str = "open-sesame";

/// A folder with `password`, `ca.crt`, and `server.crt` with `server.key` for 127.0.0.1.
struct Files {
    folder: TempDir,
    authority: Authority,
}

impl Files {
    fn new() -> Files {
        let files =
            Files { folder: tempfile::tempdir().unwrap(), authority: Authority::new("test CA").unwrap() };
        files.write("password", PASSWORD);
        files.write("ca.crt", &files.authority.certificate_pem());
        files.issue("server", &files.authority, &CertificateRequest::new("server", &["127.0.0.1"]));
        files
    }

    fn path(&self, name: &str) -> String {
        self.folder.path().join(name).to_str().unwrap().to_owned()
    }

    /// Returns the path.
    fn write(&self, name: &str, text: &str) -> String {
        fs::write(self.path(name), text).unwrap();
        self.path(name)
    }

    /// Writes `name.crt` and `name.key`.
    fn issue(&self, name: &str, authority: &Authority, request: &CertificateRequest) {
        let issued = authority.issue(request).unwrap();
        self.write(&format!("{name}.crt"), &issued.certificate_pem);
        self.write(&format!("{name}.key"), &issued.key_pem);
    }

    /// The flags of a server with TLS and a password.
    fn server_flags(&self) -> String {
        let [certificate, key, password] =
            ["server.crt", "server.key", "password"].map(|name| self.path(name));
        format!(
            "--tls-cert-file {certificate} --tls-key-file {key} --password-file {password} --disk-reserve 16MiB"
        )
    }
}

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

fn run(line: &str) -> Finished {
    let done = finish(words(line));
    assert!(!done.out.contains(PASSWORD) && !done.err.contains(PASSWORD), "{done:?}");
    done
}

#[track_caller]
fn succeeds(line: &str) -> Finished {
    let done = run(line);
    assert_eq!(done.code, Some(0), "{line}: {done:?}");
    done
}

/// The command must fail with exit code 1, and its error must contain each of `parts`.
#[track_caller]
fn fails(line: &str, parts: &[&str]) {
    let done = run(line);
    assert!(
        done.code == Some(1) && parts.iter().all(|part| done.err.contains(part)),
        "{line}: {parts:?}: {done:?}"
    );
}

/// Runs a command with `--json`. Repeats it after `TRYAGAIN`, which a busy machine may cause and which changes nothing.
#[track_caller]
fn json(line: &str) -> Value {
    let mut out = String::new();
    eventually(line, PATIENCE, || {
        let done = run(&format!("{line} --json"));
        assert!(done.code == Some(0) || done.err.contains("TRYAGAIN"), "{line}: {done:?}");
        out = done.out;
        done.code == Some(0)
    });
    serde_json::from_str(&out).unwrap_or_else(|error| panic!("{line}: {error}: {out}"))
}

/// Runs a command of `user`, and returns the password that it has generated.
#[track_caller]
fn generated(line: &str) -> String {
    json(line)["password"].as_str().unwrap().to_owned()
}

/// Runs a command with these variables, and returns its exit code.
fn with_variables(line: &str, variables: &[(&str, &str)]) -> Option<i32> {
    clockwise().args(words(line)).envs(variables.iter().copied()).output().unwrap().status.code()
}
