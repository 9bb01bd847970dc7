//! The answer to `CW.IDENTIFY`: servers write these types, the command line reads them.

use clockwise_core::layout::{Addresses, LayoutSpec};
use serde::{Deserialize, Serialize};

/// The identity of a server, whether or not it belongs to a cluster.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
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
    #[serde(default)]
    pub weight_is_set: bool,
    /// What its machine offers.
    #[serde(default)]
    pub capacity: Option<Capacity>,
    /// Epoch of the installed layout; 0 for none.
    pub epoch: u64,
    /// Cluster of the installed layout, as 32 hex digits.
    pub cluster: Option<String>,
    /// The installed layout as `CW.INSTALL` takes it, so that a second `init` can finish an interrupted one.
    pub layout: Option<String>,
    /// The newest format of layouts that it reads; 0 for an older server, which reads the first one.
    #[serde(default)]
    pub layout_format: u8,
    /// The record of the installed layout, with the change that is under way: hex digits.
    #[serde(default)]
    pub record: Option<String>,
    /// The cluster port of a member of the cluster for which this new server waits to be added.
    #[serde(default)]
    pub joins: Option<String>,
    /// Why others cannot resolve the host name that the server advertises; `null` if they can.
    pub unresolved: Option<String>,
}

impl Identified {
    /// Whether its version can read a layout with these contents.
    pub fn can_read(&self, layout: &LayoutSpec) -> bool {
        self.layout_format.max(1) >= layout.format()
    }
}

/// What a machine offers to a server. What is not known is 0.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug, Default)]
#[serde(default)]
pub struct Capacity {
    /// Whole processor cores that the server may use, at least one.
    pub cores: u64,
    /// The same in thousandths of a core, for a quota with a fraction. An older server does not tell it.
    pub millicores: u64,
    /// Memory of the machine, or the limit of the server's container.
    pub memory_bytes: u64,
    /// Size of the disk with the data folder.
    pub disk_bytes: u64,
    /// Free space on it.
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
