//! One whole server with one shard, and a client on its socket.
//!
//! It is the only server of its cluster. Servers under callgrind are so slow that others would suspect them, and how often
//! they did would depend on the machine.

use crate::{
    case::{Case, DEPTH, KEYS, REQUESTS},
    client::{Client, Pipeline},
};
use anyhow::{Context, Result, ensure};
use clockwise::{
    cli::initialise,
    folder::Folder,
    server::{Exit, Server},
    settings::{Listen, Settings},
};
use clockwise_core::shard::Durability;
use std::{
    io::{Read, Write},
    net::{SocketAddr, TcpListener, TcpStream},
    path::Path,
    thread::sleep,
    time::Duration,
};

/// How long the server runs before the first request. After a start, requests take longer ways.
const STARTING: Duration = Duration::from_secs(5);
/// The longest wait for replies.
const PATIENCE: Duration = Duration::from_secs(120);

/// Starts the server, writes all keys, then sends the requests that callgrind counts.
pub fn serve() -> Result<()> {
    let data = std::env::temp_dir().join(format!("clockwise-instructions-{}", std::process::id()));
    let served = serve_from(&data);
    // It may not exist.
    let _ = std::fs::remove_dir_all(&data);
    served
}

fn serve_from(data: &Path) -> Result<()> {
    let settings = settings(data)?;
    let listen = settings.listen;
    let folder = Folder::open(&settings)?;
    let server = Server::start(settings, folder)?;
    initialise(&[listen.cluster.to_string()], 1, None)?;
    sleep(STARTING);
    let (mut socket, mut client) = (TcpStream::connect(listen.plain)?, Client::new(Case::Node));
    socket.set_nodelay(true)?;
    socket.set_read_timeout(Some(PATIENCE))?;
    // Under callgrind some commands are slow enough for the slow log, by chance.
    let input = b"CONFIG SET slowlog-log-slower-than 1000000000\r\n".to_vec();
    exchange(&mut socket, &Pipeline { input, replies: b"+OK\r\n".to_vec() })?;
    for first in (0..KEYS).step_by(DEPTH as usize) {
        exchange(&mut socket, &client.preparing(first))?;
    }
    counting_begins();
    for first in (0..REQUESTS).step_by(DEPTH as usize) {
        exchange(&mut socket, &client.counted(first))?;
    }
    server.shutdown();
    ensure!(server.wait() == Exit::Clean, "the server has not stopped cleanly");
    Ok(())
}

fn settings(data: &Path) -> Result<Settings> {
    let listeners = (0..4).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<Result<Vec<_>, _>>()?;
    let free = listeners.iter().map(TcpListener::local_addr).collect::<Result<Vec<SocketAddr>, _>>()?;
    let listen = Listen { peer: free[0], cluster: free[1], plain: free[2], http: free[3] };
    Ok(Settings {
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
    })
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
