//! A real Redis on the loopback, without data. `CLOCKWISE_TEST_REDIS` names another binary, such as Valkey's.

use super::{HANG_GUARD, Pipe, Ports, Process, skipped, wait_until};
use std::{net::SocketAddr, process::Command};

pub struct RedisServer {
    pub address: SocketAddr,
    _process: Process,
    _folder: tempfile::TempDir,
    _ports: Option<Ports>,
}

/// A Redis with a connection that fills it.
pub struct SourceRedis {
    pub address: SocketAddr,
    pub pipe: Pipe,
    _server: RedisServer,
}

impl RedisServer {
    /// Starts `redis-server` itself, because comparisons know its replies. `None`: it is not installed, and `test` was
    /// reported as skipped.
    pub fn start(test: &str) -> Option<RedisServer> {
        let ports = Ports::reserve();
        let server = RedisServer::run("redis-server", test, ports.of(0)[0], &[])?;
        Some(RedisServer { _ports: Some(ports), ..server })
    }

    /// Starts a source of data at an address that the caller has reserved.
    pub fn source(test: &str, address: SocketAddr, flags: &[&str]) -> Option<SourceRedis> {
        let binary = std::env::var("CLOCKWISE_TEST_REDIS").unwrap_or_else(|_| "redis-server".to_owned());
        let server = RedisServer::run(&binary, test, address, flags)?;
        let pipe = Pipe::with_patience(address, HANG_GUARD).unwrap();
        Some(SourceRedis { address, pipe, _server: server })
    }

    fn run(binary: &str, test: &str, address: SocketAddr, flags: &[&str]) -> Option<RedisServer> {
        if Command::new(binary).arg("--version").output().is_err() {
            skipped(test, "redis-server is not installed");
            return None;
        }
        let (folder, mut command) = (tempfile::tempdir().unwrap(), Command::new(binary));
        // `SORT … ALPHA` follows the locale.
        command.env("LC_ALL", "C");
        command.args(["--bind", "127.0.0.1", "--save", "", "--port", &address.port().to_string(), "--dir"]);
        let process = Process::start(command.arg(folder.path()).args(flags), &folder.path().join("log"));
        wait_until("Redis listens", || Pipe::connect(address).is_ok());
        Some(RedisServer { address, _process: process, _folder: folder, _ports: None })
    }
}
