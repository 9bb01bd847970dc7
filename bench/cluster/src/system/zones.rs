//! Three servers as in three zones of a cloud region: links between them and their syncs are slow. Clients have no delay.

use super::{
    NAMESPACE_PORT_OFFSET, REPLY_TIMEOUT, SERVERS,
    clusters::{BEHIND_RELAY, create_cluster, peer_port},
    relay::Relay,
};
use anyhow::{Context, Result, ensure};
use harness::{
    client::Client,
    launcher::{PLAIN_PORT_OFFSET, PORT_OFFSETS, Servers, free_ports, server_command},
};
use std::{net::Ipv4Addr, path::Path, process::Command, time::Duration};

/// What a round trip between two servers, and a sync, take more.
const DELAY: Duration = Duration::from_millis(1);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// The distance from a cluster port to the Sentinel port.
const SENTINEL_PORT_OFFSET: i16 = 3_000;

/// What runs in the zones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Zoned {
    /// Clockwise with its defaults, on the plain ports.
    Sharded,
    /// The same, on the ports of a namespace.
    Namespace,
    /// The same with Sentinel ports. Each client connects to the master that a Sentinel names.
    Master,
    /// The same with `--reads local`.
    LocalReads,
    /// A namespace after one server was killed.
    OwnerDown,
    /// A Redis primary with two replicas, and `appendfsync always`.
    Redis,
}

/// The links between the servers of a running system.
pub struct Zones {
    /// The ports that get load.
    pub ports: Vec<u16>,
    /// The port that names the master, if clients ask for one.
    sentinel: Option<u16>,
    relays: Vec<Relay>,
}

impl Zones {
    /// Starts the servers, and waits until they take writes.
    pub fn start(
        zoned: Zoned,
        program: &Path,
        servers: &mut Servers,
        folder: &Path,
        first_port: u16,
    ) -> Result<Zones> {
        let library = folder.join("slow_sync.so");
        let compiler = Command::new("cc")
            .args(["-shared", "-fPIC", "-O", &format!("-DDELAY_NS={}", DELAY.as_nanos()), "-o"])
            .arg(&library)
            .arg(concat!(env!("CARGO_MANIFEST_DIR"), "/src/system/slow_sync.c"))
            .status();
        ensure!(compiler.context("run cc")?.success(), "the library that delays syncs does not compile");
        servers.preload(&library);
        let offsets = [&PORT_OFFSETS[..], &[NAMESPACE_PORT_OFFSET, SENTINEL_PORT_OFFSET]].concat();
        let first = free_ports(first_port, SERVERS, &offsets)?;
        let ports = Vec::from_iter(first..first + SERVERS);
        let (mut zones, links) = match zoned {
            Zoned::Redis => (Zones::of_redis(program, servers, &ports)?, 2),
            _ => (Zones::of_clockwise(zoned, program, servers, &ports)?, 3),
        };
        servers.retry(RETRY_PAUSE, || {
            ensure!(
                zones.relays.iter().map(Relay::connections).sum::<usize>() >= links,
                "a link lacks its relay"
            );
            Ok(())
        })?;
        for pid in servers.pids() {
            let maps = std::fs::read_to_string(format!("/proc/{pid}/maps"))?;
            ensure!(
                maps.contains("slow_sync.so"),
                "the syncs of a statically linked server cannot be delayed"
            );
        }
        if zoned == Zoned::OwnerDown {
            servers.kill_last()?;
            zones.ports.pop();
            zones.ports.iter().try_for_each(|&port| servers.wait_until_ready(port, |_| Ok(())))?;
        }
        Ok(zones)
    }

    fn of_redis(program: &Path, servers: &mut Servers, ports: &[u16]) -> Result<Zones> {
        let primary = ports[0];
        let relay = Relay::start(
            (Ipv4Addr::LOCALHOST, peer_port(primary)).into(),
            (Ipv4Addr::LOCALHOST, primary).into(),
        )?;
        relay.delay(DELAY);
        for &port in ports {
            servers.start_redis(
                program,
                port,
                (port != primary).then_some(peer_port(primary)),
                &["--appendfsync", "always"],
            )?;
        }
        servers.wait_for_replicas(primary, 2)?;
        Ok(Zones { ports: vec![primary], sentinel: None, relays: vec![relay] })
    }

    fn of_clockwise(zoned: Zoned, program: &Path, servers: &mut Servers, ports: &[u16]) -> Result<Zones> {
        let sentinel_of = |port: u16| {
            matches!(zoned, Zoned::Master | Zoned::LocalReads)
                .then(|| port.saturating_add_signed(SENTINEL_PORT_OFFSET))
        };
        let mut relays = Vec::new();
        for &port in ports {
            let (peer, namespace) = (peer_port(port), port.saturating_add_signed(NAMESPACE_PORT_OFFSET));
            let relay = Relay::start((Ipv4Addr::LOCALHOST, peer).into(), (BEHIND_RELAY, peer).into())?;
            relay.delay(DELAY);
            relays.push(relay);
            let mut line = format!(
                "start --port {port} --data {port} --rack zone{port} --namespace-port bench={namespace} \
                 --advertise-host 127.0.0.1 --listen-peer {BEHIND_RELAY}:{peer}"
            );
            line.extend(sentinel_of(port).map(|sentinel| format!(" --sentinel-port {sentinel}")));
            servers.spawn(server_command(program, "KILL").args(line.split(' ')), &format!("{port}.log"))?;
            servers
                .retry(RETRY_PAUSE, || Client::connect(port, REPLY_TIMEOUT)?.must(&["INFO", "clockwise"]))?;
        }
        create_cluster(program, ports, ports.len())?;
        let server = format!("127.0.0.1:{}", ports[0]);
        let mode = (zoned == Zoned::LocalReads).then_some("--reads=local");
        servers.administer(
            Command::new(program).args(["namespace", "add", "bench", "--server", &server]).args(mode),
        )?;
        let sentinel = sentinel_of(ports[0]);
        let load_offset = if zoned == Zoned::Sharded { PLAIN_PORT_OFFSET } else { NAMESPACE_PORT_OFFSET };
        let ports = Vec::from_iter(ports.iter().map(|port| port.saturating_add_signed(load_offset)));
        ports.iter().try_for_each(|&port| servers.wait_until_ready(port, |_| Ok(())))?;
        let zones = Zones { ports, sentinel, relays };
        servers.retry(RETRY_PAUSE, || zones.master())?;
        Ok(zones)
    }

    /// The port of the namespace's master, if clients ask a Sentinel.
    pub fn master(&self) -> Result<Option<u16>> {
        let Some(sentinel) = self.sentinel else { return Ok(None) };
        let question = ["SENTINEL", "GET-MASTER-ADDR-BY-NAME", "bench"];
        let address = Client::connect(sentinel, REPLY_TIMEOUT)?.list(&question)?;
        Ok(Some(address.last().context("the Sentinel names no master")?.parse()?))
    }

    /// The bytes that the servers have sent to each other.
    pub fn sent_bytes(&self) -> u64 {
        self.relays.iter().map(Relay::bytes).sum()
    }
}
