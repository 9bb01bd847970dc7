//! Runs servers in this process, in temporary folders and on free ports of the loopback.

use super::{Client, PATIENT, Ports, wait_until};
use bytes::Bytes;
use clockwise::{
    folder::Folder,
    server::{Exit, Server, ServerHandle},
    settings::{Listen, Settings},
};
use clockwise_core::{
    base::ids::{Epoch, MemberNumber, NodeId},
    placement::layout::{Addresses, Layout, LayoutSpec, Member, Placement},
    records::version::{DigestKey, TokenKey},
    shard::Durability,
};

pub struct Cluster {
    pub servers: Vec<RunningServer>,
    _folders: tempfile::TempDir,
    _ports: Ports,
}

pub struct RunningServer {
    pub settings: Settings,
    pub handle: Option<ServerHandle>,
    pub node: NodeId,
}

impl RunningServer {
    pub fn start(&mut self) {
        let folder = Folder::open(&self.settings).unwrap();
        self.node = folder.identity.node;
        self.handle = Some(Server::start(self.settings.clone(), folder).unwrap());
    }

    pub fn stop(&mut self) -> Exit {
        let handle = self.handle.take().unwrap();
        handle.shutdown();
        handle.wait()
    }

    pub fn handle(&self) -> &ServerHandle {
        self.handle.as_ref().unwrap()
    }

    pub fn client(&self) -> Client {
        Client::connect(self.settings.listen.cluster)
    }

    pub fn plain_client(&self) -> Client {
        Client::connect(self.settings.listen.plain)
    }
}

impl Cluster {
    /// Starts a cluster of three servers with these numbers of shards. Acknowledged writes are on disk.
    pub fn start(shards: [usize; 3]) -> Cluster {
        Cluster::start_with(&shards, |_| {})
    }

    /// Writes are acknowledged before they are on disk.
    pub fn periodic(shards: &[usize]) -> Cluster {
        Cluster::start_with(shards, |settings| settings.durability = Durability::Periodic)
    }

    /// Requests have the deadline of [`PATIENT`].
    pub fn start_with(shards: &[usize], change: impl Fn(&mut Settings)) -> Cluster {
        Cluster::with_default_deadline(shards, |settings| {
            settings.own.set("timeout-ms", PATIENT[1]).unwrap();
            change(settings);
        })
    }

    /// For long tests in which requests must meet the default deadline, or wait for it.
    pub fn with_default_deadline(shards: &[usize], change: impl Fn(&mut Settings)) -> Cluster {
        let mut cluster = Cluster::uninitialised(shards, change);
        let layout = cluster.layout([7; 16]);
        for server in &cluster.servers {
            server.handle().install_layout(Bytes::from(layout.encode())).unwrap();
        }
        cluster.wait_ready();
        cluster
    }

    /// Three servers in three data centres, between which each message is delayed.
    pub fn distant(delay_ms: u64) -> Cluster {
        let mut cluster = Cluster::uninitialised(&[1, 2, 1], |settings| settings.delay_ms = delay_ms);
        let mut spec = cluster.layout([7; 16]).spec().clone();
        spec.members.iter_mut().for_each(|member| member.dc = format!("dc{}", member.number.0));
        let layout = Layout::new(spec).unwrap();
        for server in &cluster.servers {
            server.handle().install_layout(Bytes::from(layout.encode())).unwrap();
        }
        cluster.wait_ready();
        wait_until("all serve", || cluster.servers.iter().all(|server| server.handle().status().quorum));
        cluster
    }

    pub fn uninitialised(shards: &[usize], change: impl Fn(&mut Settings)) -> Cluster {
        let (folders, ports) = (tempfile::tempdir().unwrap(), Ports::reserve());
        let servers = shards.iter().enumerate().map(|(number, &shards)| {
            let [cluster, plain, http, peer] = ports.of(number);
            let listen = Listen { peer, cluster, plain, http };
            let mut settings = Settings {
                data_dir: folders.path().join(format!("server-{number}")),
                listen,
                advertise: listen.addresses(),
                cluster_secret: b"secret".to_vec(),
                shards,
                durability: Durability::Sync,
                memory_bytes: 10 << 20,
                ..Settings::default()
            };
            change(&mut settings);
            let mut server = RunningServer { settings, handle: None, node: NodeId([0; 20]) };
            server.start();
            server
        });
        Cluster { servers: servers.collect(), _folders: folders, _ports: ports }
    }

    pub fn layout(&self, cluster: [u8; 16]) -> Layout {
        let members = self.servers.iter().zip(1..).map(|(server, number)| Member {
            number: MemberNumber(number),
            node: server.node,
            token_seed: u64::from(number),
            positions: Vec::new(),
            weight: 1,
            dc: "dc1".to_owned(),
            rack: "rack1".to_owned(),
            addresses: Addresses { ..server.settings.advertise.clone() },
        });
        LayoutSpec {
            cluster,
            epoch: Epoch(1),
            replicas: 3,
            replicas_by_dc: Default::default(),
            token_key: TokenKey([3; 16]),
            digest_key: DigestKey([4; 16]),
            members: members.collect(),
        }
        .placed(Placement::Allocated)
        .and_then(Layout::new)
        .unwrap()
    }

    /// Waits until every running server sees all the others.
    pub fn wait_ready(&mut self) {
        let running = self.servers.iter().filter(|server| server.handle.is_some()).count();
        for server in self.servers.iter().filter(|server| server.handle.is_some()) {
            wait_until(&format!("{} sees {running} members", server.node), || {
                let status = server.handle().status();
                status.members.iter().filter(|member| member.live).count() == running
            });
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for server in &mut self.servers {
            if server.handle.is_some() {
                let exit = server.stop();
                if !std::thread::panicking() {
                    assert_eq!(exit, Exit::Clean);
                }
            }
        }
    }
}
