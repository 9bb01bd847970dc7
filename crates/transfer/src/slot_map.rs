//! The reply to `CLUSTER SLOTS`, of Clockwise or of a Redis Cluster: the master of each slot.

use crate::{Key, Result, error::strange_reply};
use clockwise_admin::client::Client;
use clockwise_core::limits::SLOTS;
use clockwise_wire::resp::Reply;

/// The masters of the slots. The default has none.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub(crate) struct SlotMap {
    /// The addresses of the masters, sorted.
    servers: Vec<String>,
    /// For each slot, the index of its master, or the number of servers if it has none.
    masters: Vec<usize>,
}

impl SlotMap {
    /// Asks a server.
    pub(crate) fn fetch(client: &mut Client) -> Result<SlotMap> {
        let reply = client.call(&[b"CLUSTER", b"SLOTS"])?;
        SlotMap::parse(&reply, client.address())
            .ok_or_else(|| strange_reply(client.address(), "CLUSTER SLOTS"))
    }

    /// A master without a host is on the host of the server that was `asked`.
    fn parse(reply: &Reply, asked: &str) -> Option<SlotMap> {
        let mut rows = Vec::new();
        for row in reply.as_elements()? {
            let [Reply::Integer(first), Reply::Integer(last), master, ..] = row.as_elements()? else {
                return None;
            };
            let [host, Reply::Integer(port), ..] = master.as_elements()? else { return None };
            let address = match std::str::from_utf8(host.as_bytes().unwrap_or_default()).ok()? {
                "" => format!("{}:{port}", asked.rsplit_once(':')?.0),
                host if host.contains(':') && !host.starts_with('[') => format!("[{host}]:{port}"),
                host => format!("{host}:{port}"),
            };
            rows.push((usize::try_from(*first).ok()?..=usize::try_from(*last).ok()?, address));
        }
        let mut servers: Vec<String> = rows.iter().map(|(_, address)| address.clone()).collect();
        servers.sort();
        servers.dedup();
        let mut masters = vec![servers.len(); usize::from(SLOTS)];
        for (slots, address) in rows {
            masters.get_mut(slots)?.fill(servers.binary_search(&address).ok()?);
        }
        Some(SlotMap { servers, masters })
    }

    pub(crate) fn servers(&self) -> &[String] {
        &self.servers
    }

    /// The index of a key's master, or the number of servers if it has none.
    pub(crate) fn server_of(&self, key: &Key) -> usize {
        self.masters.get(usize::from(key.slot())).copied().unwrap_or(self.servers.len())
    }

    /// The first slot without a master.
    pub(crate) fn first_gap(&self) -> Option<usize> {
        self.masters.iter().position(|master| *master == self.servers.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::Database;

    fn map(rows: &[(i64, i64, &'static str)]) -> Option<SlotMap> {
        let row = |&(first, last, host): &(i64, i64, &'static str)| {
            let master = Reply::Array(vec![Reply::Bulk(host.into()), Reply::Integer(7)]);
            Reply::Array(vec![Reply::Integer(first), Reply::Integer(last), master])
        };
        SlotMap::parse(&Reply::Array(rows.iter().map(row).collect()), "asked:1")
    }

    #[test]
    fn keys_find_their_master() {
        let map = map(&[(0, 12_181, "::1"), (12_182, 12_182, ""), (12_184, 16_383, "::1")]).unwrap();
        assert_eq!(map.servers(), ["[::1]:7", "asked:7"]);
        assert_eq!(map.server_of(&Key::new(Database::ZERO, "foo".into())), 1);
        assert_eq!(map.first_gap(), Some(12_183));
    }

    #[test]
    fn slots_out_of_range_are_refused() {
        assert_eq!([map(&[(0, 16_384, "a")]), map(&[(-1, 5, "a")]), map(&[(9, 5, "a")])], [None, None, None]);
    }
}
