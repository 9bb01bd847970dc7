//! Questions to all members of a cluster at once, and the newest record that any of them has.
//!
//! An address only says where to look: a restored cluster keeps those of the old one, and a server that has lost its disk
//! comes back at its own. So every connection begins with `CW.IDENTIFY`, and a server with another cluster id or node id
//! is neither believed nor told anything. Its member counts as not answering.

use crate::{
    client::{Client, ClientError},
    hex::{hex, unhex},
    view::{ChangeView, Identified, StatusView},
};
use clockwise_core::{
    ids::{MemberNumber, NodeId},
    layout::Member,
    layout_log::LayoutRecord,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    error::Error,
    thread,
    time::Duration,
};

/// Each member has this long to connect, and again to answer.
const PATIENCE: Duration = Duration::from_secs(2);
/// Members that are asked at the same time.
const AT_ONCE: usize = 32;

/// Begins the reason for a member at whose address there is another server.
pub const STRANGER: &str = "another server answers at";

/// The answer of each member, or the reason why there is none.
pub type Answers<T> = BTreeMap<MemberNumber, Result<T, String>>;

/// The members of a cluster, as the newest known record names them.
pub struct Members {
    /// The server of the command line that has answered.
    pub asked: String,
    password: Option<String>,
    pub record: LayoutRecord,
    /// Where members are reached, if they have moved since the layout was written.
    moved: BTreeMap<MemberNumber, String>,
}

impl Members {
    /// Asks one server who the members are.
    pub fn of(server: &str, password: Option<String>) -> Result<Members, Box<dyn Error>> {
        let mut client = crate::client::connect(server, password.as_deref())?;
        let status: StatusView = client.json(&[b"CW.STATUS"])?;
        Ok(Members::told(client.address(), &status, password)?)
    }

    /// The members that the server at this address has named.
    pub fn told(asked: &str, status: &StatusView, password: Option<String>) -> Result<Members, String> {
        let record = read_record(asked, &status.identity)?;
        let moved = status.members.iter().filter_map(|member| {
            let number = record.everyone().into_iter().find(|it| it.number.to_string() == member.member)?;
            Some((number.number, member.addresses.cluster.clone()))
        });
        let moved = moved.collect();
        Ok(Members { asked: asked.to_owned(), password, record, moved })
    }

    /// The cluster port of a member.
    pub fn address(&self, member: MemberNumber) -> String {
        let in_layout = || self.record.member(member).map(|member| member.addresses.cluster.clone());
        self.moved.get(&member).cloned().or_else(in_layout).unwrap_or_default()
    }

    /// Connects to a member.
    pub fn connect(&self, member: MemberNumber) -> Result<Client, ClientError> {
        self.identify(member).map(|(client, _)| client)
    }

    /// Connects to a server that a plan makes a member.
    pub fn connect_new(&self, new: &Member) -> Result<Client, ClientError> {
        self.reach(&new.addresses.cluster, Some(new.node)).map(|(client, _)| client)
    }

    /// Connects to the server of the command line again. Behind a load balancer it may be another member each time.
    pub fn connect_asked(&self) -> Result<Client, ClientError> {
        self.reach(&self.asked, None).map(|(client, _)| client)
    }

    fn identify(&self, member: MemberNumber) -> Result<(Client, Identified), ClientError> {
        let gone = || ClientError::WrongServer(format!("{member} is no member any more"));
        self.reach(&self.address(member), Some(self.record.member(member).ok_or_else(gone)?.node))
    }

    fn reach(&self, address: &str, node: Option<NodeId>) -> Result<(Client, Identified), ClientError> {
        let (client, found) = self.anyone_at(address)?;
        match stranger(&self.record, node, &found) {
            Some(who) => Err(ClientError::WrongServer(format!("{STRANGER} {address}: {who}"))),
            None => Ok((client, found)),
        }
    }

    fn anyone_at(&self, address: &str) -> Result<(Client, Identified), ClientError> {
        Client::connect(address, self.password.as_deref(), PATIENCE)?.identified()
    }

    /// Asks every member of the current and the next layout.
    pub fn each<T: Send>(&self, ask: impl Fn(&mut Client) -> Result<T, ClientError> + Sync) -> Answers<T> {
        let everyone: Vec<MemberNumber> = self.record.everyone().iter().map(|member| member.number).collect();
        self.some(&everyone, ask)
    }

    /// Asks these members.
    pub fn some<T: Send>(
        &self,
        members: &[MemberNumber],
        ask: impl Fn(&mut Client) -> Result<T, ClientError> + Sync,
    ) -> Answers<T> {
        let one = |member: &MemberNumber| {
            self.connect(*member).and_then(|mut client| ask(&mut client)).map_err(|error| error.to_string())
        };
        members.iter().copied().zip(at_once(members, one)).collect()
    }

    /// How far the change that is under way has come, as each member sees it. Learns the newest record.
    pub fn look(&mut self) -> Answers<ChangeView> {
        loop {
            let views: Answers<ChangeView> = self.each(|client| client.json(&[b"CW.CHANGE", b"STATUS"]));
            let newest = views.iter().filter_map(|(member, view)| Some((view.as_ref().ok()?.epoch, *member)));
            let Some((_, member)) = newest.max().filter(|(epoch, _)| *epoch > self.record.epoch().0) else {
                return views;
            };
            // If the member has ended since, the next look tries again.
            if !self.learn(member) {
                return views;
            }
        }
    }

    /// Takes over the record of a member. Returns whether it is newer.
    fn learn(&mut self, member: MemberNumber) -> bool {
        let identified = self.identify(member).ok();
        let record =
            identified.and_then(|(client, identified)| read_record(client.address(), &identified).ok());
        let newer = record.filter(|record| record.epoch() > self.record.epoch());
        newer.map(|record| self.record = record).is_some()
    }

    /// The address of the member with this name, if a server without a cluster runs there. The members do not list it as
    /// waiting, because it may be meant to rejoin.
    pub fn vacated(&self, name: &str) -> Option<String> {
        let member =
            self.record.everyone().into_iter().find(|it| it.number.to_string().eq_ignore_ascii_case(name))?;
        let address = self.address(member.number);
        self.anyone_at(&address).is_ok_and(|(_, found)| found.cluster.is_none()).then_some(address)
    }

    /// The cluster ports of new servers that wait to be added, except those at which another server answers by now.
    pub fn waiting(&mut self) -> BTreeSet<String> {
        let views = self.look();
        let named = Vec::from_iter(crate::change::progress::new_servers(&views));
        let is_there = |address: &String| {
            let announced = views.values().flatten().flat_map(|view| &view.new_nodes);
            let nodes: Vec<&String> =
                announced.filter(|(_, at)| *at == address).map(|(node, _)| node).collect();
            // Older members do not tell the node id.
            nodes.is_empty()
                || self.anyone_at(address).ok().is_none_or(|(_, found)| nodes.contains(&&found.node))
        };
        let there = at_once(&named, is_there);
        named.into_iter().zip(there).filter_map(|(address, there)| there.then_some(address)).collect()
    }
}

fn at_once<A: Sync, T: Send>(all: &[A], ask: impl Fn(&A) -> T + Sync) -> Vec<T> {
    let some = |some: &[A]| {
        thread::scope(|scope| {
            let asked: Vec<_> = some.iter().map(|one| scope.spawn(|| ask(one))).collect();
            asked.into_iter().map(|asked| asked.join().expect("asking does not panic")).collect::<Vec<_>>()
        })
    };
    all.chunks(AT_ONCE).flat_map(some).collect()
}

/// Who has answered, if it is not the server with this node id in the cluster of the record. Without a node id any
/// server of the cluster will do.
pub fn stranger(record: &LayoutRecord, node: Option<NodeId>, found: &Identified) -> Option<String> {
    let found_node = NodeId::parse(&found.node);
    let is_it = node.is_some() && found_node == node;
    let Some(cluster) = &found.cluster else {
        // A new member belongs to no cluster until the others have reached it.
        return (!is_it).then(|| "it belongs to no cluster".to_owned());
    };
    if *cluster != hex(&record.layout().spec().cluster) {
        return Some(format!("it belongs to another cluster, {cluster}"));
    }
    // After `rejoin` a member has a new node id, which an older record does not have yet.
    let same_server = node.zip(found_node).is_some_and(|(node, found)| node.is_of_server(found));
    if is_it || node.is_none() || (same_server && found.epoch > record.epoch().0) {
        return None;
    }
    Some(match found_node.and_then(|node| record.by_node(node)) {
        Some(other) => format!("it is {}", other.number),
        None => format!("its node {} is no member", found.node),
    })
}

/// The record that a server has.
pub fn read_record(server: &str, identified: &Identified) -> Result<LayoutRecord, String> {
    if identified.cluster.is_none() {
        return Err(format!("{server} belongs to no cluster: name a member with --server"));
    }
    let record = identified.record.as_deref().ok_or_else(|| {
        format!("{server} runs version {}, which cannot change its cluster: upgrade it", identified.version)
    })?;
    let record = unhex(record).and_then(|bytes| LayoutRecord::decode(bytes.into()).ok());
    record.ok_or_else(|| format!("{server} gave a record that this version cannot read"))
}
