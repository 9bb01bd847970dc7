//! Reserves ports for tests: blocks below the range from which the system assigns ports. A lock on a file protects each
//! block, so that tests of several programs do not use the same ports.

use std::{
    fs::{File, OpenOptions},
    net::{Ipv4Addr, SocketAddr, TcpListener},
};

/// Number of servers in a block.
const BLOCK: u16 = 10;
/// First cluster port of each group. The plain ports are 1000 below, the HTTP ports 1000 above and the peer ports 2000
/// above.
const GROUPS: [u16; 4] = [12_000, 16_000, 20_000, 24_000];

/// A block of ports, which is reserved until this is dropped.
#[derive(Debug)]
pub struct Ports {
    /// Cluster port of the first server.
    pub base: u16,
    /// The address of each server. Those without one use the loopback.
    pub hosts: Vec<Ipv4Addr>,
    _lock: File,
}

impl Ports {
    /// Reserves a block with no port in use.
    pub fn reserve() -> Ports {
        // Each process begins with a different block.
        let blocks = u32::from(1_000 / BLOCK) * GROUPS.len() as u32;
        let start = std::process::id() % blocks;
        for at in (start..start + blocks).map(|at| at % blocks) {
            let group = GROUPS[at as usize % GROUPS.len()];
            let base = group + BLOCK * u16::try_from(at / GROUPS.len() as u32).unwrap();
            let path = std::env::temp_dir().join(format!("clockwise-test-ports-{base}"));
            let Ok(lock) = OpenOptions::new().create(true).truncate(false).write(true).open(path) else {
                continue;
            };
            if lock.try_lock().is_ok() && is_free(base) {
                return Ports { base, hosts: Vec::new(), _lock: lock };
            }
        }
        panic!("no free ports");
    }

    /// A block for `dev --namespace`, which also listens 2000 and 3000 below. Only below the first group are there no other blocks.
    pub fn reserve_with_namespace() -> Ports {
        let mut others = Vec::new();
        loop {
            match Ports::reserve() {
                ports if ports.base < GROUPS[1] => return ports,
                ports => others.push(ports),
            }
        }
    }

    /// Cluster, plain, HTTP and peer port of a server, from 0.
    pub fn of(&self, server: usize) -> [SocketAddr; 4] {
        let port = self.base + u16::try_from(server).unwrap();
        let host = self.hosts.get(server).copied().unwrap_or(Ipv4Addr::LOCALHOST);
        [port, port - 1_000, port + 1_000, port + 2_000].map(|port| SocketAddr::from((host, port)))
    }
}

fn is_free(base: u16) -> bool {
    [base, base - 1_000, base + 1_000, base + 2_000]
        .iter()
        .flat_map(|first| *first..first + BLOCK)
        .all(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok())
}
