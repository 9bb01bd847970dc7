//! A Kvrocks primary with two replicas, which sync each write.

use super::{Data, REPLY_TIMEOUT};
use crate::load::plain_key;
use anyhow::{Result, ensure};
use harness::{
    client::Client,
    launcher::{Servers, free_ports, server_command},
};
use std::{fs, path::Path};

const REPLICAS: u16 = 2;
const SETTINGS: &str = "bind 127.0.0.1\nrocksdb.block_cache_size 256\nrocksdb.write_options.sync yes\n";

/// Returns the port of the primary.
pub(super) fn start(servers: &mut Servers, folder: &Path, program: &Path, first_port: u16) -> Result<u16> {
    let primary = free_ports(first_port, 1 + REPLICAS, &[])?;
    for port in primary..=primary + REPLICAS {
        let role = if port == primary { String::new() } else { format!("slaveof 127.0.0.1 {primary}\n") };
        let file = folder.join(format!("{port}.conf"));
        fs::write(&file, format!("{SETTINGS}port {port}\ndir {port}\n{role}"))?;
        servers.spawn(server_command(program, "TERM").arg("-c").arg(file), &format!("kvrocks-{port}.log"))?;
    }
    servers.wait_until_ready(primary, |client| {
        let info = client.must(&["INFO", "replication"])?;
        ensure!(info.contains(&format!("connected_slaves:{REPLICAS}")), "a replica is not connected");
        Ok(())
    })?;
    Ok(primary)
}

/// Writes all keys. With a sync for each `SET` that would take minutes.
pub(super) fn fill(primary: u16, data: Data) -> Result<()> {
    const STEP_KEYS: u64 = 500;
    let (mut client, mut rng) = (Client::connect(primary, 6 * REPLY_TIMEOUT)?, fastrand::Rng::new());
    for first in (0..data.keys).step_by(STEP_KEYS as usize) {
        let mut words = vec!["MSET".to_owned()];
        for number in first..data.keys.min(first + STEP_KEYS) {
            words.push(plain_key(number));
            words.push((0..data.value_bytes).map(|_| rng.alphabetic()).collect());
        }
        client.must(&Vec::from_iter(words.iter().map(String::as_str)))?;
    }
    Ok(())
}
