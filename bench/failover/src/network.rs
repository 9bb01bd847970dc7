//! Hosts as network namespaces on a bridge, with packet filters between them.

use anyhow::{Context, Result, ensure};
use harness::launcher::server_command;
use std::{env, net::Ipv4Addr, path::Path, process::Command};

/// The number of hosts in a network.
pub const HOSTS: usize = 3;

/// Starts this program again, with one more argument, in namespaces of its own. It has no route to other machines there, and all its
/// servers and networks end with it. Returns only in the new process.
pub fn isolate(argument: Option<String>) -> Result<()> {
    const MARK: &str = "FAILOVER_BENCH_ISOLATED";
    if env::var_os(MARK).is_some() && std::process::id() == 1 {
        return run("mount -t tmpfs none /run");
    }
    ensure!(rustix::process::geteuid().is_root(), "network namespaces need root");
    // Process 1 ignores Ctrl-C, and so does `unshare`. This process does not, and takes both with it.
    let mut command = server_command(Path::new("unshare"), "KILL");
    command.args(["--net", "--pid", "--mount-proc", "--kill-child"]).arg(env::current_exe()?);
    let status = command.args(env::args_os().skip(1)).args(argument).env(MARK, "1").status();
    std::process::exit(status.context("run unshare")?.code().unwrap_or(1))
}

/// Three hosts. This process reaches all of them at all times.
#[derive(Clone, Copy)]
pub struct Network(u8);

impl Network {
    /// Each network needs another number.
    pub fn create(number: u8) -> Result<Network> {
        let network = Network(number);
        run(&format!("ip link add bridge{number} up type bridge"))?;
        run(&format!("ip address add 10.0.{number}.254/24 dev bridge{number}"))?;
        for host in 0..HOSTS {
            let name = network.name(host);
            run(&format!("ip netns add {name}"))?;
            run(&format!(
                "ip link add {name} up master bridge{number} type veth peer name eth0 netns {name}"
            ))?;
            run(&format!("ip -n {name} address add {}/24 dev eth0", network.address(host)))?;
            run(&format!("ip -n {name} link set eth0 up"))?;
            run(&format!("ip -n {name} link set lo up"))?;
            network.nft(
                host,
                "add table ip faults ; add chain ip faults in { type filter hook input priority 0 ; }",
            )?;
        }
        Ok(network)
    }

    pub fn address(self, host: usize) -> Ipv4Addr {
        Ipv4Addr::new(10, 0, self.0, host as u8 + 1)
    }

    /// A command that runs on the host.
    pub fn command(self, host: usize, program: &Path) -> Command {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &self.name(host)]).arg(program);
        command
    }

    /// Drops all packets between this host and the others.
    pub fn cut_off(self, host: usize) -> Result<()> {
        let peers = || (0..HOSTS).filter(|peer| *peer != host);
        let rule = |from| format!("add rule ip faults in ip saddr {} drop ; ", self.address(from));
        self.nft(host, &String::from_iter(peers().map(rule)))?;
        peers().try_for_each(|peer| self.nft(peer, &rule(host)))
    }

    pub fn heal(self) -> Result<()> {
        (0..HOSTS).try_for_each(|host| self.nft(host, "flush chain ip faults in"))
    }

    fn name(self, host: usize) -> String {
        format!("net{}host{host}", self.0)
    }

    fn nft(self, host: usize, rules: &str) -> Result<()> {
        run(&format!("ip netns exec {} nft {rules}", self.name(host)))
    }
}

fn run(line: &str) -> Result<()> {
    let words = Vec::from_iter(line.split_whitespace());
    let output = Command::new(words[0]).args(&words[1..]).output().with_context(|| format!("run {line}"))?;
    ensure!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(())
}
