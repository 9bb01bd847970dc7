//! `CLUSTER SHARDS`: each master with its ranges of slots.

use super::{
    members::{NodeEntry, entry},
    nodes::ranges,
};
use crate::state::{Shared, cluster::Topology};
use clockwise_core::base::ids::MemberNumber;
use clockwise_wire::resp::ReplyWriter;
use std::collections::BTreeSet;

pub(super) fn write(shared: &Shared, topology: &Topology, writer: &mut ReplyWriter<'_>) {
    let masters: BTreeSet<MemberNumber> = topology.map.rows.iter().map(|row| row.master).collect();
    let masters: Vec<_> =
        masters.into_iter().filter_map(|master| Some((master, entry(shared, topology, master)?))).collect();
    writer.array(masters.len());
    for (number, master) in masters {
        let ranges = ranges(&topology.map.rows, number);
        writer.map(2);
        writer.bulk(b"slots");
        writer.array(ranges.len() * 2);
        for (first, last) in ranges {
            writer.integer(i64::from(first));
            writer.integer(i64::from(last));
        }
        writer.bulk(b"nodes");
        writer.array(1);
        write_node(&master, writer);
    }
}

fn write_node(entry: &NodeEntry, writer: &mut ReplyWriter<'_>) {
    writer.map(7);
    let texts = [
        ("id", &entry.id[..]),
        ("ip", &entry.host),
        ("endpoint", &entry.host),
        ("role", "master"),
        ("health", "online"),
    ];
    for (name, text) in texts {
        writer.bulk(name.as_bytes());
        writer.bulk(text.as_bytes());
    }
    writer.bulk(b"port");
    writer.integer(i64::from(entry.port));
    writer.bulk(b"replication-offset");
    writer.integer(0);
}
