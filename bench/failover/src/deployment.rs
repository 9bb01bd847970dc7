//! A running system on three hosts, and the faults of a host. A fault of Redis hits the host's Sentinel too.

use crate::{
    network::{HOSTS, Network},
    system::{NAME, System, data_client, named_master, sentinel_client},
};
use anyhow::{Result, ensure};
use harness::{launcher::Servers, process};
use rustix::process::Signal;
use std::{
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

const POLL: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, Debug)]
pub enum Fault {
    Killed,
    Stopped,
    Frozen,
    CutOff,
}

impl Fault {
    pub const ALL: [Fault; 4] = [Fault::Killed, Fault::Stopped, Fault::Frozen, Fault::CutOff];

    pub fn label(self) -> &'static str {
        match self {
            Fault::Killed => "killed",
            Fault::Stopped => "stopped",
            Fault::Frozen => "frozen",
            Fault::CutOff => "cut off",
        }
    }
}

struct Host {
    servers: Servers,
    /// The arguments of each process.
    arguments: Vec<String>,
}

pub struct Deployment {
    system: System,
    network: Network,
    program: PathBuf,
    hosts: Vec<Host>,
}

impl Deployment {
    pub fn start(system: System, network: Network, program: &Path, folder: &Path) -> Result<Deployment> {
        let mut deployment = Deployment { system, network, program: program.to_owned(), hosts: Vec::new() };
        for host in 0..HOSTS {
            let folder = folder.join(host.to_string());
            let arguments = system.configure(network, host, &folder)?;
            deployment.hosts.push(Host { servers: Servers::new(&folder), arguments });
            deployment.start_host(host, "first")?;
        }
        if system == System::Clockwise {
            let servers = Vec::from_iter((0..HOSTS).map(|host| format!("{}:7001", network.address(host))));
            deployment.administer(&["init", "--server", &servers.join(",")])?;
            deployment.administer(&["namespace", "add", NAME, "--server", &servers[0]])?;
        }
        Ok(deployment)
    }

    fn administer(&mut self, arguments: &[&str]) -> Result<()> {
        self.hosts[0].servers.administer(Command::new(&self.program).args(arguments))
    }

    fn start_host(&mut self, host: usize, log: &str) -> Result<()> {
        let Host { servers, arguments } = &mut self.hosts[host];
        arguments.iter().enumerate().try_for_each(|(number, line)| {
            let mut command = self.network.command(host, &self.program);
            servers.spawn(command.args(line.split(' ')), &format!("{log}-{number}.log"))
        })
    }

    /// Waits until all hosts serve and agree on the master, and returns it.
    pub fn settle(&mut self) -> Result<usize> {
        let (system, network) = (self.system, self.network);
        self.hosts[0].servers.retry(POLL, || {
            let master = named_master(network, 0)?;
            for host in 0..HOSTS {
                ensure!(named_master(network, host)? == master, "the Sentinels disagree");
                data_client(network, host)?.must(&["GET", "probe"])?;
                if system != System::Clockwise {
                    let info = sentinel_client(network, host)?.must(&["INFO", "sentinel"])?;
                    ensure!(info.contains("slaves=2,sentinels=3"), "a Sentinel misses a host: {info}");
                }
            }
            if system != System::Clockwise {
                let info = data_client(network, master)?.must(&["INFO", "replication"])?;
                ensure!(info.matches("state=online").count() == 2, "a replica is missing: {info}");
            }
            Ok(master)
        })
    }

    pub fn inflict(&self, fault: Fault, host: usize) -> Result<()> {
        match fault {
            Fault::Killed => self.signal(host, Signal::KILL),
            Fault::Stopped => self.signal(host, Signal::TERM),
            Fault::Frozen => self.signal(host, Signal::STOP),
            Fault::CutOff => self.network.cut_off(host)?,
        }
        Ok(())
    }

    pub fn heal(&mut self, fault: Fault, host: usize) -> Result<()> {
        match fault {
            Fault::Killed | Fault::Stopped => {
                self.hosts[host].servers.kill()?;
                self.start_host(host, "second")?;
            }
            Fault::Frozen => self.signal(host, Signal::CONT),
            Fault::CutOff => self.network.heal()?,
        }
        Ok(())
    }

    fn signal(&self, host: usize, signal: Signal) {
        self.hosts[host].servers.pids().into_iter().for_each(|pid| process::signal(pid, signal));
    }
}
