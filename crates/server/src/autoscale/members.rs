//! What automatic scaling asks of servers over the network, after comparing cluster id and node id.
//!
//! A provider may spell a name otherwise than its server does, and an address may have passed to another server, so a
//! name alone decides nothing.

use crate::{server::ServerHandle, settings::Settings};
use clockwise_admin::{
    change::{Known, Wishes, plan, propose, random},
    client::{Client, ClientError},
    hex::hex,
    members,
};
use clockwise_core::{
    ids::{MemberNumber, NodeId},
    layout::Layout,
};
use std::{thread, time::Duration};

/// Each server has this long to connect, and again to answer.
const PATIENCE: Duration = Duration::from_secs(2);

/// What a server is to this cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Standing {
    /// It belongs to no cluster, and advertises this cluster port.
    New(String),
    Member(MemberNumber),
    /// It was a member, or was about to become one.
    Former,
    /// It belongs to another cluster.
    Foreign,
}

/// See the module.
pub(super) struct Members {
    server: ServerHandle,
    /// The cluster port that this server advertises.
    address: String,
    password: Option<String>,
}

impl Members {
    pub(super) fn new(settings: &Settings, server: ServerHandle) -> Members {
        Members { server, address: settings.advertise.cluster.clone(), password: settings.password.clone() }
    }

    /// The new servers that have announced themselves to any member.
    pub(super) fn waiting(&self, me: MemberNumber) -> Result<Vec<String>, String> {
        Ok(self.own(me)?.waiting().into_iter().collect())
    }

    /// Begins to add new servers and to remove members.
    pub(super) fn change(
        &self,
        me: MemberNumber,
        add: Vec<String>,
        remove: Vec<String>,
    ) -> Result<(), String> {
        let mut members = self.own(me)?;
        members.look();
        let wishes = Wishes { add, remove, ..Wishes::default() };
        let known = Known::ask(&members, &wishes.new_servers(), self.password.as_deref())
            .map_err(|error| error.to_string())?;
        let plan = plan(&known, &wishes, &mut random)?;
        // An operator may remove a dead server and lose what only that one has. A machine must not.
        if let Some(dead) = plan.wanted.dead.first() {
            return Err(format!("{dead} does not answer"));
        }
        propose::begin(&mut members, plan.on, &plan.wanted)
    }

    /// Gives up the change that is under way.
    pub(super) fn abort(&self, me: MemberNumber) -> Result<(), String> {
        propose::give_up(&mut self.own(me)?)
    }

    /// The names that lead to new servers, each with the name that its server advertises.
    pub(super) fn advertised(&self, names: Vec<String>) -> Vec<(String, String)> {
        let standings = self.standings(&names);
        let new = names.into_iter().zip(standings).filter_map(|(name, standing)| match standing {
            Ok(Standing::New(advertised)) => Some((name, advertised)),
            _ => None,
        });
        new.collect()
    }

    /// Divides servers into those that may be stopped, and the reasons why the others must not. A server that has left
    /// has ended, so silence is no reason.
    pub(super) fn stoppable(&self, names: Vec<String>) -> (Vec<String>, Vec<String>) {
        let (mut stoppable, mut reasons) = (Vec::new(), Vec::new());
        for (standing, name) in self.standings(&names).into_iter().zip(names) {
            match standing {
                Ok(Standing::Member(member)) => reasons.push(format!("{name} is the member {member}")),
                Ok(Standing::Foreign) => reasons.push(format!("{name} belongs to another cluster")),
                Ok(Standing::New(_) | Standing::Former) | Err(_) => stoppable.push(name),
            }
        }
        (stoppable, reasons)
    }

    /// The way to this server's own cluster port, if the advertised address leads there.
    fn own(&self, me: MemberNumber) -> Result<members::Members, String> {
        let address = &self.address;
        match self.standings(std::slice::from_ref(address)).pop() {
            Some(Ok(Standing::Member(member))) if member == me => {
                members::Members::of(address, self.password.clone()).map_err(|error| error.to_string())
            }
            Some(Err(error)) => Err(error.to_string()),
            _ => Err(format!(
                "another server answers at {address}, which this one advertises: see --advertise-host"
            )),
        }
    }

    fn standings(&self, addresses: &[String]) -> Vec<Result<Standing, ClientError>> {
        let layout = self.server.layout();
        layout.map(|layout| standings(addresses, self.password.as_deref(), &layout)).unwrap_or_default()
    }
}

/// Asks the servers at these addresses, all at once.
fn standings(
    addresses: &[String],
    password: Option<&str>,
    layout: &Layout,
) -> Vec<Result<Standing, ClientError>> {
    let ask = |address: &String| {
        let (_, server) = Client::connect(address, password, PATIENCE)?.identified()?;
        // After `rejoin` a member has a new node id, which the layout may not have yet.
        let member = NodeId::parse(&server.node)
            .and_then(|node| layout.spec().members.iter().find(|member| member.node.is_of_server(node)));
        Ok(match server.cluster {
            None => Standing::New(server.addresses.cluster),
            Some(cluster) if cluster != hex(&layout.spec().cluster) => Standing::Foreign,
            Some(_) => member.map_or(Standing::Former, |member| Standing::Member(member.number)),
        })
    };
    thread::scope(|scope| {
        let asked: Vec<_> = addresses.iter().map(|address| scope.spawn(move || ask(address))).collect();
        asked.into_iter().map(|asked| asked.join().expect("asking does not panic")).collect()
    })
}
