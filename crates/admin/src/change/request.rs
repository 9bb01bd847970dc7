//! The changes that an operator or automatic scaling asks for.

use crate::replicas::Replicas;
use std::collections::BTreeSet;

/// Changes of the layout that are made together. Members are named like `s3`, and new servers by their `HOST:PORT`.
#[derive(Clone, Debug, Default)]
pub struct Wishes {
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
}

/// Stands for all new servers that wait.
pub const WAITING: &str = "waiting";

impl Wishes {
    /// Replaces `waiting` in `--replace` by the server that `successor` finds for the old member, if it finds one.
    pub fn name_successors(&mut self, successor: impl Fn(&str) -> Option<String>) {
        for (old, server) in self.replace.iter_mut().filter(|(_, server)| server == WAITING) {
            if let Some(found) = successor(old) {
                *server = found;
            }
        }
    }

    /// Splits the lists of `--add`, and replaces `waiting` by the servers that wait and that no other flag names.
    pub fn name_waiting(&mut self, waiting: &BTreeSet<String>) -> Result<(), String> {
        self.add = self.add.iter().flat_map(|list| list.split(',')).map(str::to_owned).collect();
        let named = self.new_servers();
        if !named.iter().any(|server| server == WAITING) {
            return Ok(());
        }
        if waiting.is_empty() {
            return Err(
                "no new server waits: start one with the cluster's secret and a member as --seeds".to_owned()
            );
        }
        let mut free: Vec<String> =
            waiting.iter().filter(|server| !named.contains(server)).cloned().collect();
        for (old, server) in self.replace.iter_mut().filter(|(_, server)| server == WAITING) {
            // The new server takes over the rack and the data centre, so the choice is the operator's.
            *server = match free.as_slice() {
                [_] => free.remove(0),
                [] => {
                    return Err(format!(
                        "no new server is left to replace {old}: other flags take all that wait"
                    ));
                }
                [first, ..] => {
                    return Err(format!("{} wait: name one, like --replace {old}={first}", free.join(", ")));
                }
            };
        }
        if self.add.iter().any(|server| server == WAITING) {
            self.add.retain(|server| server != WAITING);
            self.add.extend(free);
        }
        Ok(())
    }

    /// Whether nothing is wanted.
    pub fn are_none(&self) -> bool {
        let Wishes { add, remove, replace, weight, rack, replicas } = self;
        let lists =
            [add.is_empty(), remove.is_empty(), replace.is_empty(), weight.is_empty(), rack.is_empty()];
        lists.iter().all(|empty| *empty) && replicas.is_none()
    }

    /// The addresses of all new servers.
    pub fn new_servers(&self) -> Vec<String> {
        self.add.iter().chain(self.replace.iter().map(|(_, server)| server)).cloned().collect()
    }
}
