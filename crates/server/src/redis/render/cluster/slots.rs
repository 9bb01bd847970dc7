//! `CLUSTER SLOTS`: the range and the master of each row of the map.

use super::members::entry;
use crate::state::{Shared, cluster::Topology};
use clockwise_wire::resp::ReplyWriter;

pub(super) fn write(shared: &Shared, topology: &Topology, writer: &mut ReplyWriter<'_>) {
    let rows = topology.map.rows.iter();
    let rows: Vec<_> = rows.filter_map(|row| Some((row, entry(shared, topology, row.master)?))).collect();
    writer.array(rows.len());
    for (row, master) in rows {
        writer.array(3);
        writer.integer(i64::from(row.first.number()));
        writer.integer(i64::from(row.last.number()));
        writer.array(4);
        writer.bulk(master.host.as_bytes());
        writer.integer(i64::from(master.port));
        writer.bulk(master.id.as_bytes());
        // An empty map: no further metadata about the address.
        writer.map(0);
    }
}
