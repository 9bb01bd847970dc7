//! The answer to `CW.IDENTIFY`, and the check that it comes from the right server.

use crate::{
    error::{Result, bail, err},
    hex::unhex,
};
use clockwise_core::{
    base::ids::{MemberNumber, NodeId},
    membership::layout_log::LayoutRecord,
    placement::layout::{Addresses, Layout, Member},
};
use serde::{Deserialize, Serialize};

/// The identity of a server, whether or not it belongs to a cluster.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
pub struct Identified {
    /// 40 hex digits.
    pub node: String,
    /// Version of the program.
    pub version: String,
    /// The addresses at which others reach it.
    pub addresses: ServerAddresses,
    /// Data centre.
    pub dc: String,
    /// Rack.
    pub rack: String,
    /// The weight that its settings give it; 1 if they give none.
    pub weight: u16,
    /// Whether its settings give it a weight.
    pub weight_is_set: bool,
    /// The resources of its machine.
    pub capacity: Option<Capacity>,
    /// Epoch of the installed layout; 0 for none.
    pub epoch: u64,
    /// Cluster of the installed layout, as 32 hex digits.
    pub cluster: Option<String>,
    /// The installed layout as `CW.INSTALL` takes it, so that a second `init` can finish an interrupted one.
    pub layout: Option<String>,
    /// The installed layout record in hex digits, including any change that is under way.
    pub record: Option<String>,
    /// For a new server that waits to be added: the cluster port of a member of the cluster that it will join.
    pub joins: Option<String>,
    /// For a server of no cluster: the member that a cluster misses at its address, such as `s2`.
    pub missed_member: Option<String>,
    /// Why others cannot resolve the host name that the server advertises; `null` if they can.
    pub unresolved: Option<String>,
}

/// How a server differs from the one that was expected at its address.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Mismatch<'a> {
    /// The server belongs to no cluster. This is normal for a new member until the others have reached it.
    NoCluster {
        same_node: bool,
    },
    OtherCluster(&'a str),
    OtherNode,
}

impl Identified {
    /// Compares cluster id and node id. An address alone proves nothing: a restored cluster keeps the addresses of the old
    /// cluster, and a server that has lost its disk comes back at its old address.
    pub(crate) fn mismatch(&self, cluster: &str, node: &str) -> Option<Mismatch<'_>> {
        match self.cluster.as_deref() {
            None => Some(Mismatch::NoCluster { same_node: self.node == node }),
            Some(other) if other != cluster => Some(Mismatch::OtherCluster(other)),
            Some(_) => (self.node != node).then_some(Mismatch::OtherNode),
        }
    }

    /// Fails unless it runs the release of this program, with any patch number. Servers of two releases may get no link.
    pub(crate) fn check_release(&self, server: &str) -> Result<()> {
        let (theirs, own) = (&self.version, env!("CARGO_PKG_VERSION"));
        if theirs.split('.').take(2).ne(own.split('.').take(2)) {
            bail!(
                Incompatible,
                "{server} runs version {theirs}, and this program is {own}: use one release for both"
            );
        }
        Ok(())
    }

    /// Its layout, if it has one that this version can read.
    pub fn decode_layout(&self) -> Option<Layout> {
        Layout::decode(unhex(self.layout.as_deref()?)?.into()).ok()
    }

    /// Its layout record, if it has one that this version can read.
    pub(crate) fn decode_record(&self) -> Option<LayoutRecord> {
        LayoutRecord::decode(unhex(self.record.as_deref()?)?.into()).ok()
    }

    /// Its node id. Fails if this is one of the `earlier` servers under another address.
    pub(crate) fn node_id(&self, server: &str, earlier: &[(String, Identified)]) -> Result<NodeId> {
        if let Some((other, _)) = earlier.iter().find(|(_, other)| other.node == self.node) {
            bail!(Invalid, "{other} and {server} are one and the same server: give each once");
        }
        NodeId::parse(&self.node)
            .ok_or_else(|| err!(Incompatible, "{server} gave `{}` as its node id", self.node))
    }

    /// Fails if others cannot resolve its advertised address, or if one of the `earlier` servers advertises it too.
    pub(crate) fn check_reachable(&self, server: &str, earlier: &[(String, Identified)]) -> Result<()> {
        if let Some(why) = &self.unresolved {
            bail!(Invalid, "{server}: {why}");
        }
        let peer = &self.addresses.peer;
        let Some((other, _)) = earlier.iter().find(|(_, other)| other.addresses.peer == *peer) else {
            return Ok(());
        };
        let advice = "start each with its own --advertise-host";
        bail!(Invalid, "{other} and {server} both say that others reach them at {peer}: {advice}")
    }

    /// The member that this server becomes.
    pub(crate) fn to_member(&self, number: MemberNumber, node: NodeId, seed: [u8; 8], weight: u16) -> Member {
        let (dc, rack, addresses) = (self.dc.clone(), self.rack.clone(), self.addresses.clone().into());
        Member {
            number,
            node,
            token_seed: u64::from_le_bytes(seed),
            positions: Vec::new(),
            weight,
            dc,
            rack,
            addresses,
        }
    }
}

/// The resources that a machine offers to a server. Unknown values are 0.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Capacity {
    /// Whole CPU cores that the server may use, at least one.
    pub cores: u64,
    /// The cores in thousandths, for a fractional CPU quota.
    pub millicores: u64,
    /// Memory of the machine, or the limit of the server's container.
    pub memory_bytes: u64,
    /// Size of the disk with the data folder.
    pub disk_bytes: u64,
    /// Free space on that disk.
    pub disk_free_bytes: u64,
}

/// Where a server is reached, `host:port` each.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
pub struct ServerAddresses {
    /// Other servers.
    pub peer: String,
    /// Redis cluster clients.
    pub cluster: String,
    /// Plain Redis clients.
    pub plain: String,
    /// HTTP.
    pub http: String,
}

impl From<ServerAddresses> for Addresses {
    fn from(ServerAddresses { peer, cluster, plain, http }: ServerAddresses) -> Addresses {
        Addresses { peer, cluster, plain, http }
    }
}

impl From<Addresses> for ServerAddresses {
    fn from(Addresses { peer, cluster, plain, http }: Addresses) -> ServerAddresses {
        ServerAddresses { peer, cluster, plain, http }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_patch_number_may_differ() {
        let check = |version: &str| {
            Identified { version: version.to_owned(), ..Identified::default() }.check_release("s")
        };
        let own = env!("CARGO_PKG_VERSION");
        assert!(check(own).is_ok() && check(&format!("{own}9")).is_ok());
        assert!(check("0.6.0").unwrap_err().message.starts_with("s runs version 0.6.0"));
    }
}
