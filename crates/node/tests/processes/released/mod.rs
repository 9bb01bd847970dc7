//! The current binary reads what releases have stored, and replaces their servers under load.

mod fixtures;
mod folders;
mod load;
mod upgrade;

use crate::harness::{Pipe, finish, ok, wait_until};
use clockwise_wire::resp::Reply;
use std::{fs, io, net::SocketAddr, path::Path, process::Command};

/// The releases whose archives `fixtures/make` wrote, the oldest first.
const RELEASES: [&str; 4] = ["0.3", "0.4", "0.5", "0.6"];

fn password_of(namespace: &str) -> String {
    format!("password-of-{namespace}")
}

/// A connection to a namespace, or to the sharded keyspace.
fn connect(address: SocketAddr, namespace: Option<&str>) -> io::Result<Pipe> {
    let mut pipe = Pipe::connect(address)?;
    match namespace
        .map(|name| pipe.call(&[b"AUTH", name.as_bytes(), password_of(name).as_bytes()]))
        .transpose()?
    {
        Some(reply) if reply != ok() => Err(io::Error::other(format!("{reply:?}"))),
        _ => Ok(pipe),
    }
}

/// The reply to a command there, as soon as it is not refused for the moment.
fn call(address: SocketAddr, namespace: Option<&str>, command: &str) -> Reply {
    let (words, mut reply) = (Vec::from_iter(command.split(' ').map(str::as_bytes)), Reply::Null);
    wait_until("the server takes the command", || {
        let Ok(mut pipe) = connect(address, namespace) else { return false };
        reply = pipe.call(&words).unwrap();
        !matches!(&reply, Reply::Error(text) if text.starts_with(b"TRYAGAIN"))
    });
    reply
}

fn unpack(release: &str, folder: &Path) {
    fs::create_dir_all(folder).unwrap();
    let archive = format!("{}/tests/fixtures/data-{release}.tar.gz", env!("CARGO_MANIFEST_DIR"));
    let done = Command::new("tar").args(["-xzf", &archive, "-C"]).arg(folder).status();
    assert!(done.expect("there is a tar command").success());
}

/// The standard output of a subcommand that must succeed.
#[track_caller]
fn succeed(arguments: &[&str]) -> String {
    finish(arguments).assert_ok()
}

#[track_caller]
fn assert_undamaged(data: &Path) {
    succeed(&["check", data.to_str().unwrap()]);
}
