//! The network requests of automatic scaling. Servers are identified by their cluster id and node id.
//!
//! A name alone does not identify a server: the provider may spell it differently, and an address may have passed to
//! another server.

use crate::{server::ServerHandle, settings::Settings};
use clockwise_admin::{
    change::{ChangePlan, ChangeRequest, plan, propose},
    error::{Error, ErrorKind, Result},
    hex::hex,
    members::{Members, identify_each},
    view::Identified,
};
use clockwise_core::{
    ids::{MemberNumber, NodeId},
    scale::{Resource, View},
};

/// Automatic moves must free this much of the fullest disk, so that they come to an end.
const LEAST_RELIEF_PERMILLE: u32 = 30;

/// What a server is to this cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Relation {
    /// It belongs to no cluster, and advertises this cluster port.
    New(String),
    Member(MemberNumber),
    /// It was a member, or was about to become one.
    Former,
    /// It belongs to another cluster.
    Foreign,
}

/// How the autoscaler reaches the servers of its cluster.
pub(super) struct ClusterAccess {
    server: ServerHandle,
    /// The cluster port that this server advertises.
    address: String,
}

impl ClusterAccess {
    pub(super) fn new(settings: &Settings, server: ServerHandle) -> ClusterAccess {
        ClusterAccess { server, address: settings.advertise.cluster.clone() }
    }

    /// Connects to the members through this server's own cluster port, if the advertised address leads there.
    pub(super) fn members(&self, me: MemberNumber) -> Result<Members> {
        let address = &self.address;
        if self.relations(std::slice::from_ref(address)).pop().transpose()? != Some(Relation::Member(me)) {
            let message = format!(
                "another server answers at {address}, which this one advertises: see --advertise-host"
            );
            return Err(Error { kind: ErrorKind::WrongServer, message });
        }
        Members::of(address, self.server.credentials())
    }

    /// Begins to add new servers and to remove members.
    pub(super) fn change(&self, me: MemberNumber, add: Vec<String>, remove: Vec<String>) -> Result<()> {
        let mut members = self.members(me)?;
        members.refresh();
        let shrinks = !remove.is_empty();
        let ChangePlan { target, fullest_permille: [_, fullest], .. } =
            plan(&members, &ChangeRequest { add, remove, ..ChangeRequest::default() })?;
        // The scaler assumes that the data spreads evenly, but a namespace goes to one server whole.
        if shrinks && fullest > self.disk_target() {
            return Err(Error {
                kind: ErrorKind::Invalid,
                message: format!("a disk would be {} % full", fullest / 10),
            });
        }
        // An operator may remove a dead server and lose what only that server has. Automatic scaling must not.
        if let Some(dead) = target.dead.first() {
            return Err(Error { kind: ErrorKind::DataLoss, message: format!("{dead} does not answer") });
        }
        propose::begin(&mut members, &target)
    }

    fn disk_target(&self) -> u32 {
        self.server.scale_policy().and_then(|it| it.target(Resource::Disk)).unwrap_or(1_000)
    }

    /// Begins to move namespaces if that relieves the fullest disk, and returns their names. With `must_suffice`, the disk must get below
    /// its target.
    pub(super) fn relieve_disks(&self, me: MemberNumber, must_suffice: bool) -> Result<Vec<String>> {
        let mut members = self.members(me)?;
        members.refresh();
        let plan = plan(&members, &ChangeRequest { balance: true, ..ChangeRequest::default() })?;
        let [before, after] = plan.fullest_permille;
        if after + LEAST_RELIEF_PERMILLE > before || must_suffice && after > self.disk_target() {
            return Ok(Vec::new());
        }
        propose::begin(&mut members, &plan.target)?;
        Ok(plan.namespaces.into_iter().map(|it| it.name).collect())
    }

    /// Whether an operator has moved a namespace to the member with this name.
    pub(super) fn is_chosen(&self, name: &str, view: &View) -> bool {
        let member = view.names.iter().position(|it| it == name).map(|at| view.servers[at].number);
        let pins = self.server.layout().map(|it| it.spec().pins()).unwrap_or_default();
        member.is_some_and(|it| pins.values().any(|pin| pin.is_manual && pin.owners.contains(&it)))
    }

    /// The names that lead to new servers, each with the name that its server advertises.
    pub(super) fn advertised(&self, names: Vec<String>) -> Vec<(String, String)> {
        let relations = self.relations(&names);
        let new = names.into_iter().zip(relations).filter_map(|(name, relation)| match relation {
            Ok(Relation::New(advertised)) => Some((name, advertised)),
            _ => None,
        });
        new.collect()
    }

    /// Returns the servers that may be stopped, and why each of the others must not be. A server that does not answer
    /// may be stopped, because a server exits when it has left the cluster.
    pub(super) fn stoppable(&self, names: Vec<String>) -> (Vec<String>, Vec<String>) {
        let (mut stoppable, mut reasons) = (Vec::new(), Vec::new());
        for (relation, name) in self.relations(&names).into_iter().zip(names) {
            match relation {
                Ok(Relation::Member(member)) => reasons.push(format!("{name} is the member {member}")),
                Ok(Relation::Foreign) => reasons.push(format!("{name} belongs to another cluster")),
                // A server of another cluster refuses the secret, and so cannot be identified.
                Err(error) if error.kind != ErrorKind::Unavailable => {
                    reasons.push(format!("{name} answers, and may belong to another cluster: {error}"));
                }
                Ok(Relation::New(_) | Relation::Former) | Err(_) => stoppable.push(name),
            }
        }
        (stoppable, reasons)
    }

    /// Identifies the servers at these addresses.
    fn relations(&self, addresses: &[String]) -> Vec<Result<Relation>> {
        let Some(layout) = self.server.layout() else { return Vec::new() };
        let spec = layout.spec();
        let relation = |server: Identified| {
            // After `rejoin` a member has a new node id, which the layout may not have yet.
            let member = NodeId::parse(&server.node)
                .and_then(|node| spec.members.iter().find(|member| member.node.is_of_server(node)));
            match server.cluster {
                None => Relation::New(server.addresses.cluster),
                Some(cluster) if cluster != hex(&spec.cluster) => Relation::Foreign,
                Some(_) => member.map_or(Relation::Former, |member| Relation::Member(member.number)),
            }
        };
        identify_each(addresses, &self.server.credentials())
            .into_iter()
            .map(|server| server.map(relation))
            .collect()
    }
}
