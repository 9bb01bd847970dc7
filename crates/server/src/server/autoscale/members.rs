//! The network requests of automatic scaling. Servers are identified by their cluster id and node id.
//!
//! A name alone does not identify a server: the provider may spell it differently, and an address may have passed to
//! another server.

use crate::server::ServerHandle;
use crate::state::member_credentials;
use clockwise_admin::{
    change::{ChangePlan, ChangeRequest, plan},
    error::{Error, ErrorKind, Result},
    hex::hex,
    members::{Members, identify_each},
    view::Identified,
};
use clockwise_core::{
    base::ids::{Epoch, MemberNumber, NodeId},
    placement::scale::Resource,
};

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
    pub(super) server: ServerHandle,
}

impl ClusterAccess {
    /// Connects to the members through this server's own cluster port, if the advertised address leads there.
    pub(super) fn members(&self, me: MemberNumber) -> Result<Members> {
        let address = &self.server.shared.settings.advertise.cluster;
        if self.relations(std::slice::from_ref(address)).pop().transpose()? != Some(Relation::Member(me)) {
            let message = format!(
                "another server answers at {address}, which this one advertises: see --advertise-host"
            );
            return Err(Error { kind: ErrorKind::WrongServer, message });
        }
        Members::of(address, member_credentials(&self.server.shared))
    }

    /// Plans a change, and returns the members to propose it to.
    pub(super) fn plan(&self, me: MemberNumber, request: ChangeRequest) -> Result<(Members, ChangePlan)> {
        let mut members = self.members(me)?;
        members.refresh();
        let disk_target_permille = self.server.scale_policy().and_then(|it| it.target(Resource::Disk));
        let plan = plan(&members, &ChangeRequest { disk_target_permille, ..request })?;
        // An operator may remove a dead server and lose what only that server has. Automatic scaling must not.
        if let Some(dead) = plan.target.dead.first() {
            return Err(Error { kind: ErrorKind::DataLoss, message: format!("{dead} does not answer") });
        }
        Ok((members, plan))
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

    /// Fails unless a majority of the members knows no later layout than that of `epoch`. A server that was cut off may
    /// take a new member for a server that nobody needs.
    pub(super) fn confirm(&self, me: MemberNumber, epoch: Epoch) -> Result<()> {
        let mut members = self.members(me)?;
        let views = members.refresh();
        let is_current =
            members.record.epoch() == epoch && views.values().flatten().all(|view| view.epoch <= epoch.0);
        if is_current && 2 * views.values().flatten().count() > views.len() {
            return Ok(());
        }
        Err(Error {
            kind: ErrorKind::Conflict,
            message: "the other members do not confirm this server's layout".to_owned(),
        })
    }

    /// The new servers that this one reaches by their names. DNS may need a while for a new name.
    pub(super) fn reachable(&self, names: Vec<String>) -> Vec<String> {
        let found = identify_each(&names, &member_credentials(&self.server.shared));
        let is_usable = |server: &Result<Identified>| {
            server.as_ref().is_ok_and(|it| it.cluster.is_none() && it.unresolved.is_none())
        };
        names.into_iter().zip(found).filter(|(_, server)| is_usable(server)).map(|(name, _)| name).collect()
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
        identify_each(addresses, &member_credentials(&self.server.shared))
            .into_iter()
            .map(|server| server.map(relation))
            .collect()
    }
}
