//! The changes that an operator or automatic scaling asks for.

use crate::{
    error::{Result, bail},
    members::Members,
    replicas::Replicas,
};
use clockwise_core::placement::layout::Placement;
use std::collections::BTreeSet;

/// Changes of the layout that are made together. Members are named like `s3`, and new servers by their `HOST:PORT`.
#[derive(Clone, Debug, Default)]
pub struct ChangeRequest {
    /// New servers. An entry may be a list with commas, or [`WAITING`].
    pub add: Vec<String>,
    /// Members that leave.
    pub remove: Vec<String>,
    /// Members, each with the new server that takes its place, or with [`WAITING`].
    pub replace: Vec<(String, String)>,
    /// Members or new servers, each with its new weight.
    pub weight: Vec<(String, u16)>,
    /// Members or new servers, each with its new rack.
    pub rack: Vec<(String, String)>,
    /// The new number of copies of every key.
    pub replicas: Option<Replicas>,
    /// Place all virtual nodes anew, in this way.
    pub placement: Option<Placement>,
    /// Even out the namespaces, as every change of the shares does.
    pub balance: bool,
    /// Move one namespace.
    pub namespace: Option<NamespaceTarget>,
    /// The target of automatic scaling, which the disks should stay below.
    pub disk_target_permille: Option<u32>,
}

/// Where a namespace is to move.
#[derive(Clone, Debug)]
pub struct NamespaceTarget {
    /// The namespace.
    pub name: String,
    /// Its proposer, and some or all of its other owners. Empty: plans choose them.
    pub servers: Vec<String>,
}

/// A placeholder for all new servers that wait to be added.
pub const WAITING: &str = "waiting";

impl ChangeRequest {
    /// Splits lists of servers, and replaces [`WAITING`] with the new servers that wait to be added.
    pub fn resolve(&mut self, members: &mut Members) -> Result<()> {
        let waiting = members.waiting();
        if waiting.is_empty() {
            for (old, server) in self.replace.iter_mut().filter(|(_, server)| server == WAITING) {
                if let Some(successor) = members.vacated(old) {
                    *server = successor;
                }
            }
        }
        self.name_waiting(&waiting)
    }

    /// Splits the lists of `--add`, and replaces `waiting` by the servers that wait and that no other flag names.
    pub(super) fn name_waiting(&mut self, waiting: &BTreeSet<String>) -> Result<()> {
        self.add = self.add.iter().flat_map(|list| list.split(',')).map(str::to_owned).collect();
        let named = self.new_servers();
        if !named.iter().any(|server| server == WAITING) {
            return Ok(());
        }
        if waiting.is_empty() {
            bail!(
                NotFound,
                "no new server waits: start one with the cluster's secret and a member as --seeds"
            );
        }
        let mut free: Vec<String> =
            waiting.iter().filter(|server| !named.contains(server)).cloned().collect();
        for (old, server) in self.replace.iter_mut().filter(|(_, server)| server == WAITING) {
            // The new server takes over the rack and the data centre, so the choice is the operator's.
            *server = match free.as_slice() {
                [_] => free.remove(0),
                [] => {
                    bail!(Invalid, "no new server is left to replace {old}: other flags take all that wait");
                }
                [first, ..] => {
                    bail!(Invalid, "{} wait: name one, like --replace {old}={first}", free.join(", "));
                }
            };
        }
        if self.add.iter().any(|server| server == WAITING) {
            self.add.retain(|server| server != WAITING);
            self.add.extend(free);
        }
        Ok(())
    }

    /// Whether nothing is requested.
    pub(super) fn is_empty(&self) -> bool {
        self.replace.is_empty() && self.keeps_shares() && !self.concerns_namespaces()
    }

    /// Whether the request itself asks for namespaces to move.
    pub(super) fn concerns_namespaces(&self) -> bool {
        self.balance || self.namespace.is_some()
    }

    /// Whether the ranges of the ring stay as they are.
    pub(super) fn keeps_shares(&self) -> bool {
        let ChangeRequest {
            add,
            remove,
            replace: _,
            weight,
            rack,
            replicas,
            placement,
            balance: _,
            namespace: _,
            disk_target_permille: _,
        } = self;
        let lists = [add.is_empty(), remove.is_empty(), weight.is_empty(), rack.is_empty()];
        lists.iter().all(|empty| *empty) && replicas.is_none() && placement.is_none()
    }

    /// The addresses of all new servers.
    pub(super) fn new_servers(&self) -> Vec<String> {
        self.add.iter().chain(self.replace.iter().map(|(_, server)| server)).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::ChangeRequest;

    #[test]
    fn waiting_stands_for_the_new_servers_that_no_other_flag_names() {
        let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
        let (add, replace) =
            (names(&["waiting", "db4:7001"]), vec![("s3".to_owned(), "db5:7001".to_owned())]);
        let mut request = ChangeRequest { add, replace, ..ChangeRequest::default() };
        assert!(request.clone().name_waiting(&[].into()).unwrap_err().message.contains("--seeds"));
        request.name_waiting(&names(&["db4:7001", "db5:7001", "db6:7001"]).into_iter().collect()).unwrap();
        assert_eq!(request.add, ["db4:7001", "db6:7001"]);
        assert!(ChangeRequest::default().name_waiting(&[].into()).is_ok());
    }

    #[test]
    fn the_one_server_that_waits_can_replace_a_member() {
        let resolved = |add: &str, waiting: &[&str]| {
            let (add, replace) = (vec![add.to_owned()], vec![("s3".to_owned(), "waiting".to_owned())]);
            let mut request = ChangeRequest { add, replace, ..ChangeRequest::default() };
            let waiting = waiting.iter().map(|server| (*server).to_owned()).collect();
            request.name_waiting(&waiting).map(|()| request.new_servers().join(" "))
        };
        assert_eq!(resolved("a:1,b:1", &["a:1", "c:1"]).unwrap(), "a:1 b:1 c:1");
        assert!(resolved("a:1", &["b:1", "c:1"]).unwrap_err().message.contains("--replace s3=b:1"));
        assert!(resolved("a:1", &["a:1"]).unwrap_err().message.contains("left to replace s3"));
    }
}
