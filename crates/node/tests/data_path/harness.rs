//! Runs servers in this process, in temporary folders and on free ports of the loopback, with a small client.

use bytes::{Bytes, BytesMut};
use clockwise::{
    folder::Folder,
    server::{Exit, Server, ServerHandle},
    settings::{Listen, Settings},
};
use clockwise_core::{
    ids::{Epoch, MemberNumber, NodeId},
    layout::{Addresses, Layout, LayoutSpec, Member},
    shard::Durability,
    version::{DigestKey, TokenKey},
};
use clockwise_wire::resp::{Reply, ReplyParser, encode_command};
use std::{
    io::Write,
    net::{SocketAddr, TcpListener, TcpStream},
    process::{Child, Command, Stdio},
    sync::atomic::{AtomicU32, Ordering},
    time::{Duration, Instant},
};

pub struct Cluster {
    pub servers: Vec<RunningServer>,
    _folders: tempfile::TempDir,
}

pub struct RunningServer {
    pub settings: Settings,
    pub handle: Option<ServerHandle>,
    pub node: NodeId,
}

/// Ports that no other test of this process gets. They are below the ephemeral range, so that no outgoing connection takes the port of a
/// stopped server.
pub fn free_addresses() -> [SocketAddr; 4] {
    static TRIED: AtomicU32 = AtomicU32::new(0);
    let next = || 27_000 + (std::process::id() % 5 * 1_000 + TRIED.fetch_add(1, Ordering::Relaxed)) % 5_000;
    let bind = |_| TcpListener::bind(("127.0.0.1", next() as u16)).ok();
    [(); 4].map(|()| (0..5_000).find_map(bind).expect("a free port").local_addr().unwrap())
}

impl RunningServer {
    /// Starts the server. Its ports are not reserved: they were only free a moment ago.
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

    pub fn start_with(shards: &[usize], change: impl Fn(&mut Settings)) -> Cluster {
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
        wait_until("all serve", || cluster.servers.iter().all(|server| server.handle().quorum().is_ok()));
        cluster
    }

    pub fn uninitialised(shards: &[usize], change: impl Fn(&mut Settings)) -> Cluster {
        let folders = tempfile::tempdir().unwrap();
        let servers = shards.iter().enumerate().map(|(number, &shards)| {
            let [peer, cluster, plain, http] = free_addresses();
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
        Cluster { servers: servers.collect(), _folders: folders }
    }

    pub fn layout(&self, cluster: [u8; 16]) -> Layout {
        let members = self.servers.iter().zip(1..).map(|(server, number)| Member {
            number: MemberNumber(number),
            node: server.node,
            token_seed: u64::from(number),
            weight: 1,
            dc: "dc1".to_owned(),
            rack: "rack1".to_owned(),
            addresses: Addresses { ..server.settings.advertise.clone() },
        });
        Layout::new(LayoutSpec {
            cluster,
            epoch: Epoch(1),
            replicas: 3,
            replicas_by_dc: Default::default(),
            token_key: TokenKey([3; 16]),
            digest_key: DigestKey([4; 16]),
            members: members.collect(),
        })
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

/// A real Redis for comparison, on a free port of the loopback and without files.
pub struct RedisServer {
    pub address: SocketAddr,
    process: Child,
    _folder: tempfile::TempDir,
}

impl RedisServer {
    /// `None`: Redis is not installed. Then `test` says that it was skipped.
    pub fn start(test: &str) -> Option<RedisServer> {
        let folder = tempfile::tempdir().unwrap();
        let [address, ..] = free_addresses();
        let process = Command::new("redis-server")
            .args(["--port", &address.port().to_string(), "--bind", "127.0.0.1", "--save", ""])
            // `SORT … ALPHA` follows the locale.
            .env("LC_ALL", "C")
            .arg("--dir")
            .arg(folder.path())
            .stdout(Stdio::null())
            .spawn();
        let Ok(process) = process else {
            // Not `eprintln!`: the test runner hides that when the test passes.
            let line = format!("SKIPPED {test}: redis-server is not installed\n");
            std::io::stderr().write_all(line.as_bytes()).unwrap();
            return None;
        };
        let server = RedisServer { address, process, _folder: folder };
        wait_until("redis-server starts", || TcpStream::connect(address).is_ok());
        Some(server)
    }
}

impl Drop for RedisServer {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

pub fn wait_until(what: &str, done: impl FnMut() -> bool) {
    wait_for(Duration::from_secs(10), what, done);
}

pub fn wait_for(most: Duration, what: &str, mut done: impl FnMut() -> bool) {
    let deadline = Instant::now() + most;
    while !done() {
        assert!(Instant::now() < deadline, "gave up waiting: {what}");
        std::thread::sleep(Duration::from_millis(5));
    }
}

pub struct Client {
    pub stream: TcpStream,
    parser: ReplyParser,
    input: BytesMut,
}

impl Client {
    pub fn connect(address: SocketAddr) -> Client {
        let stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
        stream.set_nodelay(true).unwrap();
        Client { stream, parser: ReplyParser::new(), input: BytesMut::new() }
    }

    /// Waits this long for each reply.
    pub fn set_timeout(&self, timeout: Duration) {
        self.stream.set_read_timeout(Some(timeout)).unwrap();
    }

    /// Sends the words of a line as the arguments of a command.
    pub fn say(&mut self, line: &str) -> Reply {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        self.call(&words)
    }

    pub fn call(&mut self, arguments: &[&[u8]]) -> Reply {
        let mut bytes = Vec::new();
        encode_command(&mut bytes, arguments);
        self.stream.write_all(&bytes).unwrap();
        self.reply()
    }

    /// Sends all lines in one write.
    pub fn send(&mut self, lines: &[String]) {
        let mut bytes = Vec::new();
        for line in lines {
            let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            encode_command(&mut bytes, &words);
        }
        self.stream.write_all(&bytes).unwrap();
    }

    pub fn reply(&mut self) -> Reply {
        self.try_reply().expect("the connection is open")
    }

    /// `None`: the server closed the connection.
    pub fn try_reply(&mut self) -> Option<Reply> {
        loop {
            if let Some(reply) = self.parser.next(&mut self.input).unwrap() {
                return Some(reply);
            }
            let mut chunk = [0; 16 * 1024];
            match crate::read::read_some(&mut self.stream, &mut chunk).unwrap() {
                0 => return None,
                read => self.input.extend_from_slice(&chunk[..read]),
            }
        }
    }

    /// The text of a string or error, `(nil)`, or the number.
    pub fn text(&mut self, line: &str) -> String {
        text(&self.say(line))
    }
}

pub fn text(reply: &Reply) -> String {
    match reply {
        Reply::Integer(number) => number.to_string(),
        Reply::Null => "(nil)".to_owned(),
        Reply::Error(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        Reply::Array(items) => items.iter().map(text).collect::<Vec<_>>().join(" "),
        other => String::from_utf8_lossy(other.as_bytes().unwrap_or_default()).into_owned(),
    }
}

/// Sends commands that are separated by semicolons, without waiting. Returns the last answer.
pub fn run(client: &mut Client, commands: &str) -> String {
    let lines: Vec<String> = commands.split("; ").map(str::to_owned).collect();
    client.send(&lines);
    lines.iter().map(|_| text(&client.reply())).last().unwrap_or_default()
}
