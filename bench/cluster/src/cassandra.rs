//! Starts three nodes of Cassandra on loopback, with all keys in their tables. `docs/contributing/benchmarks.md` has the method.
//!
//! The cache holds the jars, and one SSTable for each size of data. Nodes get hard links to the files of the SSTable,
//! which Cassandra never changes. So every run begins in the same state, and needs no load.

use crate::{
    cql::{self, CqlClient, Statements},
    data::Data,
    options::{CASSANDRA_VERSION, Options},
};
use anyhow::{Context, Result, ensure};
use harness::{
    launcher::{Servers, free_ports, server_command},
    machine::find_program,
    output::fresh_folder,
};
use std::{
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

/// Number of nodes, and of copies.
pub const NODES: u8 = 3;
const FILES: [(&str, &str); 4] = [
    ("pom.xml", include_str!("../cassandra/pom.xml")),
    ("jvm.options", include_str!("../cassandra/jvm.options")),
    ("logback.xml", include_str!("../cassandra/logback.xml")),
    ("WriteTables.java", include_str!("../cassandra/WriteTables.java")),
];
const SETTINGS: &str = include_str!("../cassandra/cassandra.yaml");
const KEYSPACE: &str = "CREATE KEYSPACE IF NOT EXISTS bench \
    WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}";
const TABLE: &str = "CREATE TABLE IF NOT EXISTS bench.kv (k blob PRIMARY KEY, v blob) \
    WITH compaction = {'class': 'UnifiedCompactionStrategy'} \
    AND compression = {'class': 'LZ4Compressor', 'chunk_length_in_kb': 4} \
    AND speculative_retry = 'NONE' AND additional_write_policy = 'NONE'";
/// The identifier is part of the name of the table's folder, which must be filled before the table is created.
const TABLE_ID: &str = "00000000-0000-4000-8000-000000000001";
const READ: &str = "SELECT v FROM bench.kv WHERE k = ?";
const WRITE: &str = "UPDATE bench.kv SET v = ? WHERE k = ?";
/// The first key, which a node must return before it counts as ready.
const FIRST_KEY: &str = "key:000000000000";
/// The loader of shared libraries finds this name if jemalloc is installed, and otherwise goes on without it.
const JEMALLOC: &str = "libjemalloc.so.2";
const PROBE_PAUSE: Duration = Duration::from_millis(500);

/// The address at which a node takes clients.
pub fn address(node: u8, port: u16) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1 + node], port))
}

/// Fetches the jars and writes the SSTable, unless the cache has them. Returns the folders of the cache and the SSTable.
fn prepare(java: &Path, options: &Options, data: Data) -> Result<(PathBuf, PathBuf)> {
    let cache = options.cache()?.join(format!("cassandra-{CASSANDRA_VERSION}"));
    fs::create_dir_all(&cache)?;
    FILES.iter().try_for_each(|(name, text)| fs::write(cache.join(name), text))?;
    make_once(&cache, "jars", |folder| {
        let mut mvn = Command::new(find_program("mvn").context("Maven is not installed")?);
        mvn.args([
            "--batch-mode",
            "org.apache.maven.plugins:maven-dependency-plugin:3.6.1:copy-dependencies",
        ]);
        mvn.arg(format!("-DoutputDirectory={}", folder.display()));
        Ok(mvn)
    })?;
    let table = make_once(&cache, &format!("table-{}x{}", data.keys, data.value_bytes), |folder| {
        let mut writer = jvm(java, &cache);
        writer.arg("WriteTables.java").arg(folder);
        writer.args([&data.keys.to_string(), &data.value_bytes.to_string(), TABLE, WRITE]);
        Ok(writer)
    })?;
    Ok((cache, table))
}

/// Runs a command that fills a folder of the cache. The folder gets its name only when it is complete.
fn make_once(cache: &Path, name: &str, command: impl Fn(&Path) -> Result<Command>) -> Result<PathBuf> {
    let complete = cache.join(name);
    if !complete.exists() {
        eprintln!("making {} ...", complete.display());
        let (partial, log_path) = (fresh_folder(Some(cache), "partial")?, cache.join(format!("{name}.log")));
        let log = fs::File::create(&log_path)?;
        let status = command(&partial)?.current_dir(cache).stdout(log.try_clone()?).stderr(log).status()?;
        ensure!(status.success(), "that failed: see {}", log_path.display());
        fs::rename(partial, &complete)?;
    }
    Ok(complete)
}

fn jvm(java: &Path, cache: &Path) -> Command {
    let (mut command, cache) = (server_command(java, "KILL"), cache.display());
    command.arg(format!("@{cache}/jvm.options")).args(["-cp", &format!("{cache}/jars/*")]);
    command.arg(format!("-Dlogback.configurationFile={cache}/logback.xml"));
    command
}

/// Starts the nodes in `folder`, and waits until each returns a key. Returns their port and the prepared statements.
pub fn start(
    servers: &mut Servers,
    folder: &Path,
    java: &Path,
    options: &Options,
    data: Data,
) -> Result<(u16, Statements)> {
    let (cache, table) = prepare(java, options, data)?;
    let port = free_ports(options.port, 2, &[])?;
    for node in 0..NODES {
        let home = folder.join(format!("node{}", node + 1));
        let tables = home.join(format!("data/bench/kv-{}", TABLE_ID.replace('-', "")));
        fs::create_dir_all(&tables)?;
        for file in fs::read_dir(&table)? {
            let file = file?;
            fs::hard_link(file.path(), tables.join(file.file_name()))?;
        }
        fs::write(home.join("cassandra.yaml"), settings(node, port))?;
        let mut command = jvm(java, &cache);
        command
            .env("LD_PRELOAD", JEMALLOC)
            .arg(format!("-javaagent:{}/jars/jamm-0.4.0.jar", cache.display()));
        command.arg(format!("-Dcassandra.config=file://{}/cassandra.yaml", home.display()));
        command.arg(format!("-Dcassandra.storagedir={}", home.display()));
        servers.spawn(
            command.arg("org.apache.cassandra.service.CassandraDaemon"),
            &format!("node{}.log", node + 1),
        )?;
    }
    let mut clients = Vec::new();
    for node in 0..NODES {
        clients.push(servers.retry(PROBE_PAUSE, || CqlClient::connect(address(node, port)))?);
    }
    servers.retry(PROBE_PAUSE, || clients[0].query(KEYSPACE))?;
    servers.retry(PROBE_PAUSE, || clients[0].query(&format!("{TABLE} AND id = {TABLE_ID}")))?;
    let mut all = Vec::new();
    for client in &mut clients {
        all.push(servers.retry(PROBE_PAUSE, || {
            let statements = Statements { read: client.prepare(READ)?, write: client.prepare(WRITE)? };
            // A node that sees another one as down would not send writes to it.
            let value = client.call(&cql::execute_at_all(&statements.read, &[FIRST_KEY]))?;
            ensure!(value.len() == data.value_bytes, "the SSTable is not in use");
            Ok(statements)
        })?);
    }
    ensure!(all.iter().all(|statements| *statements == all[0]), "the nodes name the statements differently");
    Ok((port, all.swap_remove(0)))
}

/// The `cassandra.yaml` of a node. The tokens are a third of the ring apart.
fn settings(node: u8, port: u16) -> String {
    SETTINGS
        .replace("TOKEN", &((i64::from(node) - 1) * (i64::MAX / 3 * 2)).to_string())
        .replace("ADDRESS", &address(node, port).ip().to_string())
        .replace("CLIENT_PORT", &port.to_string())
        .replace("PEER_PORT", &(port + 1).to_string())
}

#[cfg(test)]
mod tests {
    use super::{CASSANDRA_VERSION, FILES, settings};

    #[test]
    fn nodes_are_on_loopback_and_the_pom_has_the_version() {
        let text = settings(2, 17_001);
        for line in ["listen_address: 127.0.0.3", "rpc_address: 127.0.0.3", "seeds: \"127.0.0.1:17002\""] {
            assert!(text.contains(line), "{line}");
        }
        assert!(text.contains("initial_token: \"6148914691236517204\""));
        assert!(FILES[0].1.contains(&format!("<version>{CASSANDRA_VERSION}</version>")));
    }
}
