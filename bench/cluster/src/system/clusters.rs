//! Starts the clusters of a [`Topology`], and gives each client the keys that belong to its server.

use super::{REPLY_TIMEOUT, System, relay::Relay, slots};
use crate::{
    load::{Dialect, Kind, Load, Socket, plain_key},
    options::Options,
    topology::{Access, COPIES, Slowness, Software, Topology},
};
use anyhow::{Context, Result, ensure};
use harness::{
    client::Client,
    launcher::{PEER_PORT_OFFSET, PLAIN_PORT_OFFSET, PORT_OFFSETS, free_ports, server_command, succeed},
};
use std::{collections::BTreeMap, fs, net::Ipv4Addr, path::Path, process::Command, rc::Rc, time::Duration};

const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// Where a server listens for peers while a relay has its advertised address.
pub(super) const BEHIND_RELAY: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);

/// A port that gets load, and the keys that it is asked for.
pub type Route = (u16, Rc<[u64]>);

fn ask(port: u16, command: &str) -> Result<String> {
    Client::connect(port, REPLY_TIMEOUT)?.must(&Vec::from_iter(command.split(' ')))
}

pub(super) fn peer_port(port: u16) -> u16 {
    port.saturating_add_signed(PEER_PORT_OFFSET)
}

/// Makes a cluster of running servers, `step` of them at a time.
pub(super) fn create_cluster(program: &Path, ports: &[u16], step: usize) -> Result<()> {
    let addresses = Vec::from_iter(ports.iter().map(|port| format!("127.0.0.1:{port}")));
    for (index, servers) in addresses.chunks(step).enumerate() {
        let line = match index {
            0 => format!("init --timeout-ms 60000 --server {}", servers.join(",")),
            _ => format!(
                "cluster plan --server {} --commit --wait --add {}",
                addresses[0],
                servers.join(" --add ")
            ),
        };
        succeed(Command::new(program).args(line.split(' ')))?;
    }
    Ok(())
}

impl System {
    pub(super) fn start_clusters(
        &mut self,
        topology: Topology,
        program: &Path,
        options: &Options,
    ) -> Result<()> {
        let count = topology.clusters * topology.size.servers;
        let first = free_ports(options.port, count, &PORT_OFFSETS)?;
        self.ports = (first..first + count).collect();
        if topology.software == Software::Redis {
            return self.start_redis_cluster(program);
        }
        if topology.software == Software::Synced(Some(Slowness::Link)) {
            let port = peer_port(first + count - 1);
            self.relay = Some(Relay::start((Ipv4Addr::LOCALHOST, port).into(), (BEHIND_RELAY, port).into())?);
        }
        let mut nodes = self.start_members(topology, program)?;
        // Only the server with the highest id dials no link, so that its relay carries all of them. Ids are random.
        while self.relay.is_some() && nodes.last() != nodes.iter().max() {
            self.servers.kill()?;
            self.ports.iter().try_for_each(|port| fs::remove_dir_all(self.folder.join(port.to_string())))?;
            nodes = self.start_members(topology, program)?;
        }
        for ports in self.ports.chunks(topology.size.servers.into()) {
            create_cluster(program, ports, if options.grown { COPIES.into() } else { ports.len() })?;
        }
        self.ports.iter().try_for_each(|&port| self.servers.wait_until_ready(port, |_| Ok(())))
    }

    /// Starts a server on each port. Returns their node ids.
    fn start_members(&mut self, topology: Topology, program: &Path) -> Result<Vec<String>> {
        let durability = self.durability();
        for &port in &self.ports {
            let mut command = server_command(program, "KILL");
            let shards = topology.size.shards;
            command.args(
                format!("start --port {port} --data {port} --shards {shards} --durability {durability}")
                    .split(' '),
            );
            if self.relay.is_some() && self.ports.last() == Some(&port) {
                command.args([
                    "--advertise-host=127.0.0.1",
                    &format!("--listen-peer={BEHIND_RELAY}:{}", peer_port(port)),
                ]);
            }
            self.servers.spawn(&mut command, &format!("{port}.log"))?;
        }
        let node = |&port: &u16| {
            let info = self.servers.retry(RETRY_PAUSE, || ask(port, "INFO clockwise"))?;
            Ok(info.lines().find(|line| line.contains("node_id:")).context("no node id")?.to_owned())
        };
        self.ports.iter().map(node).collect()
    }

    /// `redis-cli --cluster create` refuses fewer than three primaries.
    fn start_redis_cluster(&mut self, program: &Path) -> Result<()> {
        for (index, &port) in self.ports.iter().enumerate() {
            // A rewrite would run in a child process, during the turns of the other side too.
            let flags = format!(
                "--cluster-enabled yes --cluster-port {} --auto-aof-rewrite-percentage 0",
                peer_port(port)
            );
            let flags = Vec::from_iter(flags.split(' ').chain(self.redis_durability()));
            self.servers.start_redis(program, port, None, &flags)?;
            self.servers
                .retry(RETRY_PAUSE, || ask(port, &format!("CLUSTER SET-CONFIG-EPOCH {}", index + 1)))?;
            let (copies, count) = (usize::from(COPIES), self.ports.len());
            if index % copies == 0 {
                let [first, end] = [index, index + copies].map(|at| at * slots::SLOTS / count);
                ask(port, &format!("CLUSTER ADDSLOTSRANGE {first} {}", end - 1))?;
            }
            for &other in &self.ports[..index] {
                ask(port, &format!("CLUSTER MEET 127.0.0.1 {other} {}", peer_port(other)))?;
            }
        }
        for group in self.ports.chunks(COPIES.into()) {
            let follow = format!("CLUSTER REPLICATE {}", ask(group[0], "CLUSTER MYID")?);
            for &replica in &group[1..] {
                self.servers.retry(RETRY_PAUSE, || ask(replica, &follow))?;
            }
        }
        self.ports.chunks(COPIES.into()).try_for_each(|group| {
            self.servers.retry(RETRY_PAUSE, || {
                ensure!(ask(group[0], "CLUSTER INFO")?.contains("cluster_state:ok"), "the cluster is down");
                let online = ask(group[0], "INFO replication")?.matches("state=online").count();
                ensure!(online == group.len() - 1, "{online} replicas are online");
                Ok(())
            })
        })
    }

    /// The ports that get load. Plain ports are in the order of the servers.
    pub fn routes(&self, access: Access) -> Result<Vec<Route>> {
        let topology = self.setup.topology().context("the system has no routes")?;
        let mut routes = Vec::new();
        for (cluster, ports) in self.ports.chunks(topology.size.servers.into()).enumerate() {
            let keys = (cluster as u64..self.data.keys).step_by(topology.clusters.into());
            if access == Access::Plain {
                let keys: Rc<[u64]> = keys.collect();
                ensure!(!keys.is_empty(), "a cluster gets no key: raise --keys");
                routes.extend(
                    ports
                        .iter()
                        .map(|port| (port.saturating_add_signed(PLAIN_PORT_OFFSET), Rc::clone(&keys))),
                );
                continue;
            }
            let masters = slots::masters(Client::connect(ports[0], REPLY_TIMEOUT)?)?;
            let mut by_port = BTreeMap::<u16, Vec<u64>>::new();
            keys.for_each(|key| {
                by_port.entry(masters[slots::slot_of(&plain_key(key))]).or_default().push(key)
            });
            routes.extend(by_port.into_iter().map(|(port, keys)| (port, keys.into())));
        }
        Ok(routes)
    }

    /// Connects clients for requests of this kind, spread over the routes.
    pub fn load_along(&self, routes: &[Route], connections: usize, kind: Kind) -> Result<Load> {
        let is_redis = self.setup.topology().is_some_and(|topology| topology.software == Software::Redis);
        let dialect = if is_redis && kind != Kind::Get { Dialect::RespThenWait } else { Dialect::Resp };
        let connect = |(port, keys): &Route| {
            Ok((Socket::Plain(Client::connect(*port, REPLY_TIMEOUT)?.into_stream()), Rc::clone(keys)))
        };
        let (sockets, keys) = routes.iter().cycle().take(connections).map(connect).collect::<Result<_>>()?;
        Ok(Load::new(sockets, dialect, self.data.keys, self.data.value_bytes)?.with_keys(keys))
    }
}
