//! Requests to all members of a cluster in parallel, and the newest layout record that any member has.
//!
//! Every connection begins with `CW.IDENTIFY`. A server with another cluster id or node id gets no command, and its member
//! counts as not answering.

use crate::{
    Credentials,
    client::{Client, connect},
    error::{Error, Result, bail, err},
    hex::hex,
    names::find_member,
    view::{ChangeView, Identified, Mismatch, StatusView},
};
use clockwise_core::{
    base::ids::{MemberNumber, NodeId},
    membership::layout_log::LayoutRecord,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    thread,
    time::Duration,
};

/// Each server has this long to connect, and again to answer.
const TIMEOUT: Duration = Duration::from_secs(2);
/// How many servers are asked concurrently.
const PARALLEL: usize = 32;

/// The answer of each member, or the reason why there is none.
pub type Answers<T> = BTreeMap<MemberNumber, Result<T>>;

/// The members that gave no answer, with the reasons.
pub fn failures<T>(answers: &Answers<T>) -> impl Iterator<Item = (MemberNumber, &Error)> {
    answers.iter().filter_map(|(member, answer)| Some((*member, answer.as_ref().err()?)))
}

/// The members of a cluster, as the newest known record names them.
pub struct Members {
    /// The server that was asked first. Behind a load balancer it may be another member each time.
    pub(crate) entry: String,
    pub(crate) credentials: Credentials,
    /// The start-up password of servers that are no members yet, if it differs from the password of `credentials`.
    pub startup_password: Option<String>,
    /// The newest known record.
    pub record: LayoutRecord,
    /// The members' current addresses, which may have changed since the layout was written.
    moved: BTreeMap<MemberNumber, String>,
}

impl Members {
    /// Asks a server, or one of a list, who the members are.
    pub fn of(server: &str, credentials: Credentials) -> Result<Members> {
        let mut client = connect(server, &credentials)?;
        let status = client.status()?;
        Members::from_status(client.address(), &status, credentials)
    }

    pub(crate) fn from_status(
        server: &str,
        status: &StatusView,
        credentials: Credentials,
    ) -> Result<Members> {
        let identity = &status.identity;
        if identity.cluster.is_none() {
            bail!(NotFound, "{server} belongs to no cluster: name a member with --server");
        }
        let record = identity.decode_record();
        let record = record
            .ok_or_else(|| err!(Incompatible, "{server} gave a record that this version cannot read"))?;
        let moved = status.members.iter().filter_map(|view| {
            Some((find_member(record.everyone(), &view.member)?, view.addresses.cluster.clone()))
        });
        Ok(Members {
            entry: server.to_owned(),
            credentials,
            startup_password: None,
            moved: moved.collect(),
            record,
        })
    }

    /// The cluster port of a member of the record.
    pub(crate) fn address(&self, member: MemberNumber) -> &str {
        let in_layout = &self.record.member(member).expect("the member is of this record").addresses.cluster;
        self.moved.get(&member).unwrap_or(in_layout)
    }

    /// Connects to a member.
    pub(crate) fn connect(&self, member: MemberNumber) -> Result<(Client, Identified)> {
        let gone = || err!(WrongServer, "{member} is no member any more");
        let node = self.record.member(member).ok_or_else(gone)?.node;
        self.connect_at(self.address(member), Some(node))
    }

    /// Connects to `address`, and checks that the server belongs to the cluster and has the id `node`, if given.
    pub(crate) fn connect_at(&self, address: &str, node: Option<NodeId>) -> Result<(Client, Identified)> {
        self.expected(address, node, identify(address, &self.credentials)?)
    }

    /// Like [`connect_at`](Members::connect_at), for a server that is no member yet.
    pub(crate) fn connect_new(&self, address: &str, node: NodeId) -> Result<(Client, Identified)> {
        self.expected(address, Some(node), self.as_new(|credentials| identify(address, credentials))?)
    }

    /// Runs `open` for a server that may belong to no cluster. Such a server has only the user `default`, with its start-up
    /// password, so that login is tried first.
    pub(crate) fn as_new<T>(&self, open: impl Fn(&Credentials) -> Result<T>) -> Result<T> {
        if self.startup_password.is_some() || self.credentials.user.is_some() {
            match open(&Credentials {
                user: None,
                password: self.startup_password.clone(),
                ..self.credentials.clone()
            }) {
                Err(error) if error.reply().is_some() => {}
                result => return result,
            }
        }
        open(&self.credentials).map_err(|error| match error.reply() {
            Some(reply) if reply.starts_with("WRONGPASS") || reply.starts_with("NOAUTH") => Error {
                message: format!(
                    "{}: a server that is no member yet knows only its own --password: give that with --startup-password-file FILE",
                    reply.split(' ').next().unwrap_or_default()
                ),
                ..error
            },
            _ => error,
        })
    }

    fn expected(
        &self,
        address: &str,
        node: Option<NodeId>,
        (client, found): (Client, Identified),
    ) -> Result<(Client, Identified)> {
        match stranger(&self.record, node, &found) {
            Some(who) => bail!(WrongServer, "another server answers at {address}: {who}"),
            None => Ok((client, found)),
        }
    }

    /// Asks every member of the current and the next layout.
    pub fn each<T: Send>(&self, ask: impl Fn(&mut Client) -> Result<T> + Sync) -> Answers<T> {
        let everyone: Vec<MemberNumber> = self.record.everyone().iter().map(|member| member.number).collect();
        self.some(&everyone, ask)
    }

    /// Asks these members.
    pub(crate) fn some<T: Send>(
        &self,
        members: &[MemberNumber],
        ask: impl Fn(&mut Client) -> Result<T> + Sync,
    ) -> Answers<T> {
        let answers = in_parallel(members, |member| ask(&mut self.connect(*member)?.0));
        members.iter().copied().zip(answers).collect()
    }

    /// Fetches the newest record. Returns each member's view of the layout change that is under way.
    pub fn refresh(&mut self) -> Answers<ChangeView> {
        loop {
            let views = self.each(Client::change_status);
            let epochs = views.iter().filter_map(|(member, view)| Some((view.as_ref().ok()?.epoch, *member)));
            let ahead = epochs.max().filter(|(epoch, _)| *epoch > self.record.epoch().0);
            // If that member has stopped since, the next refresh tries again.
            let record = ahead.and_then(|(_, member)| self.connect(member).ok()?.1.decode_record());
            match record.filter(|record| record.epoch() > self.record.epoch()) {
                Some(newer) => self.record = newer,
                None => return views,
            }
        }
    }

    /// The address of the named member, if a server without a cluster runs there. The members do not list such a server as
    /// waiting, because the operator may want it to rejoin.
    pub(crate) fn vacated(&self, name: &str) -> Option<String> {
        let address = self.address(find_member(self.record.everyone(), name)?);
        let (_, found) = self.as_new(|credentials| identify(address, credentials)).ok()?;
        found.cluster.is_none().then(|| address.to_owned())
    }

    /// The cluster ports of new servers that wait to be added, except where another server has taken the address.
    pub fn waiting(&mut self) -> BTreeSet<String> {
        let views = self.refresh();
        let addresses = Vec::from_iter(new_servers(&views));
        let is_there = in_parallel(&addresses, |address| {
            let announced = views.values().flatten().flat_map(|view| &view.new_nodes);
            let nodes: Vec<&String> =
                announced.filter(|(_, at)| *at == address).map(|(node, _)| node).collect();
            let found = self.as_new(|credentials| identify(address, credentials)).ok();
            found.is_none_or(|(_, found)| nodes.contains(&&found.node))
        });
        addresses.into_iter().zip(is_there).filter(|(_, there)| *there).map(|(address, _)| address).collect()
    }
}

/// New servers that wait to be added: each has announced itself to one of the members.
pub(crate) fn new_servers(views: &Answers<ChangeView>) -> BTreeSet<String> {
    views.values().flatten().flat_map(|view| view.new_servers.iter().cloned()).collect()
}

fn identify(address: &str, credentials: &Credentials) -> Result<(Client, Identified)> {
    Client::open(address, credentials, TIMEOUT)?.identified()
}

/// Sends `CW.IDENTIFY` to the servers at these addresses.
pub fn identify_each(addresses: &[String], credentials: &Credentials) -> Vec<Result<Identified>> {
    in_parallel(addresses, |address| Ok(identify(address, credentials)?.1))
}

fn in_parallel<A: Sync, T: Send>(all: &[A], ask: impl Fn(&A) -> T + Sync) -> Vec<T> {
    let batch = |batch: &[A]| {
        thread::scope(|scope| {
            let threads: Vec<_> = batch.iter().map(|one| scope.spawn(|| ask(one))).collect();
            threads
                .into_iter()
                .map(|thread| thread.join().expect("asking does not panic"))
                .collect::<Vec<_>>()
        })
    };
    all.chunks(PARALLEL).flat_map(batch).collect()
}

/// Describes the server that answered, unless it is the expected `node` in the record's cluster. Without a node id, any
/// server of the cluster is accepted.
pub(crate) fn stranger(record: &LayoutRecord, node: Option<NodeId>, found: &Identified) -> Option<String> {
    let expected = node.map(|node| node.to_string()).unwrap_or_default();
    match found.mismatch(&hex(&record.layout().spec().cluster), &expected)? {
        Mismatch::NoCluster { same_node } => (!same_node).then(|| "it belongs to no cluster".to_owned()),
        Mismatch::OtherCluster(cluster) => Some(format!("it belongs to another cluster, {cluster}")),
        Mismatch::OtherNode => {
            let (node, found_node) = (node?, NodeId::parse(&found.node));
            // After `rejoin` a member has a new node id, which an older record does not have yet.
            if found_node.is_some_and(|found| node.is_of_server(found)) && found.epoch > record.epoch().0 {
                return None;
            }
            Some(match found_node.and_then(|node| record.by_node(node)) {
                Some(other) => format!("it is {}", other.number),
                None => format!("its node {} is no member", found.node),
            })
        }
    }
}
