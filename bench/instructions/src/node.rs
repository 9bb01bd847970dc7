//! One whole server with one shard, and a client on its socket.
//!
//! It is the only server of its cluster. Servers under callgrind are so slow that others would suspect them, and how
//! often they did would depend on the machine.

use crate::{
    case::{Case, DEPTH},
    cluster::{layout, member},
    workload::{Pipeline, Workload},
};
use anyhow::{Context, Result, anyhow, ensure};
use clockwise::{
    folder::Folder,
    server::{Exit, Server},
    settings::{Listen, Settings},
};
use clockwise_core::{placement::layout::Member, shard::Durability};
use harness::client::Client;
use std::{
    io::{Read, Write},
    net::{SocketAddr, TcpListener, TcpStream},
    path::Path,
    thread::sleep,
    time::Duration,
};

/// How long the server runs before the first request. After a start, requests take the slow path.
const STARTING: Duration = Duration::from_secs(5);
/// The longest wait for replies.
const REPLY_TIMEOUT: Duration = Duration::from_secs(120);

/// Starts the server, writes all keys, then sends the requests that callgrind counts.
pub fn serve() -> Result<()> {
    let data = tempfile::tempdir()?;
    let settings = settings(&data.path().join("data"))?;
    let listen = settings.listen;
    let folder = Folder::open(&settings)?;
    let Settings { dc, rack, advertise: addresses, .. } = settings.clone();
    let layout = layout(vec![Member { node: folder.identity.node, dc, rack, addresses, ..member(1) }])?;
    let server = Server::start(settings, folder)?;
    server.install_layout(layout.encode().into()).map_err(|error| anyhow!("install: {error:?}"))?;
    sleep(STARTING);
    let client = Client::connect(listen.plain.port(), REPLY_TIMEOUT)?;
    let (mut socket, mut workload) = (client.into_stream(), Workload::new(Case::Node, |_| true));
    for first in (0..Case::Node.keys()).step_by(DEPTH as usize) {
        exchange(&mut socket, &workload.preparing(first))?;
    }
    counting_begins();
    for first in (0..Case::Node.requests()).step_by(DEPTH as usize) {
        exchange(&mut socket, &workload.counted(first))?;
    }
    server.shutdown();
    ensure!(server.wait() == Exit::Clean, "the server has not stopped cleanly");
    Ok(())
}

fn settings(data: &Path) -> Result<Settings> {
    let listeners = (0..4).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<Result<Vec<_>, _>>()?;
    let free = listeners.iter().map(TcpListener::local_addr).collect::<Result<Vec<SocketAddr>, _>>()?;
    let listen = Listen { peer: free[0], cluster: free[1], plain: free[2], http: free[3] };
    let mut settings = Settings {
        data_dir: data.to_path_buf(),
        listen,
        advertise: listen.addresses(),
        cluster_secret: b"nobody else connects".to_vec(),
        shards: 1,
        // So that nothing depends on how long a sync takes.
        durability: Durability::Periodic,
        // So large that nothing is flushed.
        memory_bytes: 1 << 30,
        // Valgrind cannot see what the kernel writes through the ring.
        io_uring: false,
        ..Settings::default()
    };
    // Under callgrind some commands are slow enough for the slow log, by chance. `CONFIG SET` would write the policy, and the
    // removal of its proposal would flush the memtables at some moment of the run.
    settings.own.set("slowlog-log-slower-than", "1000000000").map_err(|error| anyhow!("{error}"))?;
    Ok(settings)
}

fn exchange(socket: &mut TcpStream, pipeline: &Pipeline) -> Result<()> {
    socket.write_all(&pipeline.input)?;
    let mut replies = vec![0; pipeline.replies.len()];
    socket.read_exact(&mut replies).context("read the replies")?;
    ensure!(replies == pipeline.replies, "wrong replies: {}", replies.escape_ascii());
    Ok(())
}

/// The name by which callgrind knows when to forget what it has counted.
#[inline(never)]
fn counting_begins() {
    std::hint::black_box("counting begins");
}
