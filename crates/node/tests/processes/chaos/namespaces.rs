//! Runs each server in its own network namespace, joined by a bridge, with packet filters instead of the proxy: the
//! kernel drops packets, as a broken switch would.
//!
//! Needs root, `ip` and `nft`, and `tc` for narrow links. Filters can only drop packets, not delay or throttle them.

use super::proxy::Direction;
use crate::harness::lock_interfaces;
use std::{
    net::Ipv4Addr,
    process::{Command, Stdio},
    sync::{
        Mutex,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
};

/// Namespaces and a bridge, which are removed when this is dropped.
#[derive(Debug)]
pub struct Namespaces {
    /// The namespace of each server.
    pub names: Vec<String>,
    pub hosts: Vec<Ipv4Addr>,
    bridge: String,
    /// The end of each server's link that the bridge holds.
    outside: Vec<String>,
    /// Which senders each receiver drops.
    dropped: Mutex<Vec<Vec<bool>>>,
}

impl Namespaces {
    /// Creates the namespaces and the bridge. The error says why that is not possible here.
    pub fn new(count: usize) -> Result<Namespaces, String> {
        static MADE: AtomicU32 = AtomicU32::new(0);
        // A network of its own for each test in each run of this program. Runs that begin together have nearby ids.
        let tag = (std::process::id() + 1_237 * MADE.fetch_add(1, Relaxed)) % 10_000;
        let net = |host: usize| Ipv4Addr::new(10, 100 + (tag % 100) as u8, (tag / 100) as u8, host as u8);
        let made = Namespaces {
            names: (0..count).map(|server| format!("cw{tag}n{server}")).collect(),
            hosts: (1..=count).map(net).collect(),
            bridge: format!("cw{tag}br"),
            outside: (0..count).map(|server| format!("cw{tag}v{server}")).collect(),
            dropped: Mutex::new(vec![vec![false; count]; count]),
        };
        // Declared after `made`, so that an error frees the lock before `drop` takes it.
        let _interfaces = lock_interfaces();
        run("ip", &["link", "add", &made.bridge, "type", "bridge"])?;
        run("ip", &["addr", "add", &format!("{}/24", net(254)), "dev", &made.bridge])?;
        run("ip", &["link", "set", &made.bridge, "up"])?;
        for (server, name) in made.names.iter().enumerate() {
            let outside = &made.outside[server];
            run("ip", &["netns", "add", name])?;
            run("ip", &["link", "add", outside, "type", "veth", "peer", "name", "eth0", "netns", name])?;
            run("ip", &["link", "set", outside, "master", &made.bridge, "up"])?;
            let address = format!("{}/24", made.hosts[server]);
            run("ip", &["-n", name, "addr", "add", &address, "dev", "eth0"])?;
            run("ip", &["-n", name, "link", "set", "eth0", "up"])?;
            run("ip", &["-n", name, "link", "set", "lo", "up"])?;
            made.nft(server, &["add", "table", "ip", "chaos"])?;
            let chain = "{ type filter hook input priority 0 ; }";
            made.nft(server, &["add", "chain", "ip", "chaos", "in", chain])?;
        }
        Ok(made)
    }

    fn nft(&self, server: usize, words: &[&str]) -> Result<(), String> {
        let name = &self.names[server];
        let mut all = vec!["netns", "exec", name, "nft"];
        all.extend(words);
        run("ip", &all)
    }

    /// Changes one direction. For a filter, silent and cut are the same, and other faults are ignored.
    pub fn set(&self, from: usize, to: usize, change: impl FnOnce(&mut Direction)) {
        let mut dropped = self.dropped.lock().expect("nobody panics with it");
        let mut direction = Direction { silent: dropped[to][from], ..Direction::default() };
        change(&mut direction);
        dropped[to][from] = direction.silent || direction.cut;
        self.filter(to, &dropped[to]);
    }

    /// Drops a share of the packets that a server gets from the other servers, until its directions are set or healed.
    pub fn lose(&self, to: usize, percent: u8) {
        for sender in self.hosts.iter().filter(|host| **host != self.hosts[to]) {
            let rule =
                format!("add rule ip chaos in ip saddr {sender} numgen random mod 100 < {percent} drop");
            self.nft(to, &[&rule]).expect("the chain is there");
        }
    }

    /// Opens all directions again.
    pub fn heal(&self) {
        let mut dropped = self.dropped.lock().expect("nobody panics with it");
        for (to, senders) in dropped.iter_mut().enumerate() {
            senders.fill(false);
            self.filter(to, senders);
        }
    }

    /// Limits what goes to and from each server, such as `100mbit`.
    pub fn narrow(&self, rate: &str) {
        let limit = ["root", "tbf", "rate", rate, "burst", "64kb", "latency", "50ms"];
        self.shape("add", &limit);
    }

    /// Undoes `narrow`.
    pub fn widen(&self) {
        self.shape("del", &["root"]);
    }

    fn shape(&self, change: &str, words: &[&str]) {
        for (name, outside) in self.names.iter().zip(&self.outside) {
            let inner = ["-n", name, "qdisc", change, "dev", "eth0"];
            run("tc", &[&inner[..], words].concat()).expect("the interface is there");
            let outer = ["qdisc", change, "dev", outside];
            run("tc", &[&outer[..], words].concat()).expect("the interface is there");
        }
    }

    fn filter(&self, to: usize, senders: &[bool]) {
        self.nft(to, &["flush", "chain", "ip", "chaos", "in"]).expect("the chain is there");
        for (from, _) in senders.iter().enumerate().filter(|(_, dropped)| **dropped) {
            let address = self.hosts[from].to_string();
            let rule = ["add", "rule", "ip", "chaos", "in", "ip", "saddr", &address, "drop"];
            self.nft(to, &rule).expect("the chain is there");
        }
    }
}

impl Drop for Namespaces {
    fn drop(&mut self) {
        let _interfaces = lock_interfaces();
        for name in &self.names {
            let _ = run("ip", &["netns", "del", name]);
        }
        let _ = run("ip", &["link", "del", &self.bridge]);
    }
}

fn run(program: &str, words: &[&str]) -> Result<(), String> {
    let output = Command::new(program)
        .args(words)
        .stdin(Stdio::null())
        .output()
        .map_err(|error| format!("{program}: {error}"))?;
    match output.status.success() {
        true => Ok(()),
        false => {
            let why = String::from_utf8_lossy(&output.stderr).trim().to_owned();
            Err(format!("{program} {}: {why}", words.join(" ")))
        }
    }
}
