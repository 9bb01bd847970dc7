//! The layout that a request leads to. Does no I/O.

use super::{facts::ClusterFacts, placement::place, request::ChangeRequest};
use crate::{
    address::without_password,
    error::{Result, bail, ensure, err},
    names::{MOST_LISTED, find_member, listed},
    random::{FillRandom, draw},
    replicas::{ReplicaCounts, counts_after_change},
    view::Identified,
    weights::of_new_member,
};
use clockwise_core::{
    base::ids::{MemberNumber, NodeId},
    membership::layout_log::{InvalidStep, Stage},
    placement::layout::{LayoutSpec, Member},
};
use std::collections::{BTreeMap, BTreeSet};

/// The layout after a change.
#[derive(Clone, Debug)]
pub struct TargetLayout {
    /// The layout's contents. The epoch is the one on which the change was planned.
    pub spec: LayoutSpec,
    /// The members that leave while they are down.
    pub dead: Vec<MemberNumber>,
}

/// Applies the request to the present layout.
pub(super) fn target_layout(
    facts: &ClusterFacts,
    request: &ChangeRequest,
    random: FillRandom<'_>,
) -> Result<TargetLayout> {
    if facts.record.stage() != Stage::Stable {
        bail!(
            Conflict,
            "a change is under way already: see `clockwise cluster status`. Wait until it is complete, or give \
             it up with `clockwise cluster abort`"
        );
    }
    if request.is_empty() {
        bail!(
            Invalid,
            "say what to change: --add, --remove, --replace, --weight, --rack, --replicas, --placement or --balance"
        );
    }
    let present = facts.record.layout().spec();
    let mut draft = Draft::new(facts)?;
    for name in &request.remove {
        draft.leave(name)?;
    }
    for server in &request.add {
        draft.join(server, random)?;
    }
    for (name, server) in &request.replace {
        draft.replace(name, server)?;
    }
    draft.adjust(request)?;
    let Draft { members, left, .. } = draft;
    ensure!(!members.is_empty(), Invalid, "no server would be left");
    let members: Vec<Member> = members.into_values().collect();
    let ReplicaCounts { replicas, by_dc } =
        counts_after_change(present, &members, request.replicas.as_ref())?;
    let spec = LayoutSpec { replicas, replicas_by_dc: by_dc, members, ..present.clone() };
    let down = Vec::from_iter(facts.record.members().into_iter().filter(|member| !facts.is_up(*member)));
    let placed = match request.placement {
        Some(placement) => spec.placed(placement),
        None if request.keeps_shares() => Ok(spec),
        None => spec.placed_after(facts.record.layout(), &down),
    };
    let spec = placed.map_err(|error| err!(Invalid, "{}", InvalidStep::Layout(error)))?;
    let spec = place(facts, request, spec)?;
    // After a failover, a new epoch alone leads the Sentinels back to the pinned proposers.
    let is_astray = |(slot, proposer): (&_, &_)| {
        facts.record.layout().pinned_proposer(*slot).is_some_and(|it| it != *proposer)
    };
    let hands_over = request.concerns_namespaces() && facts.proposers.iter().any(is_astray);
    ensure!(
        spec != *present || hands_over,
        Invalid,
        "this changes nothing: the cluster is like that already"
    );
    Ok(TargetLayout { spec, dead: left.into_iter().filter(|number| !facts.is_up(*number)).collect() })
}

/// The members of the next layout, while the request is applied.
struct Draft<'a> {
    facts: &'a ClusterFacts,
    present: &'a LayoutSpec,
    members: BTreeMap<MemberNumber, Member>,
    /// Members that leave.
    left: BTreeSet<MemberNumber>,
    /// New servers by their addresses in the request.
    servers: BTreeMap<&'a str, (NodeId, &'a Identified)>,
    /// The member numbers assigned to new servers so far.
    numbers: BTreeMap<&'a str, MemberNumber>,
    highest: MemberNumber,
}

impl<'a> Draft<'a> {
    fn new(facts: &'a ClusterFacts) -> Result<Draft<'a>> {
        let present = facts.record.layout().spec();
        Ok(Draft {
            facts,
            present,
            members: present.members.iter().map(|member| (member.number, member.clone())).collect(),
            left: BTreeSet::new(),
            servers: joining(facts, present)?,
            numbers: BTreeMap::new(),
            highest: facts.record.highest_number(),
        })
    }

    /// Removes a member from the draft, and returns it.
    fn leave(&mut self, name: &str) -> Result<Member> {
        let number = find(name, self.present)?;
        let member = self.members.remove(&number);
        self.left.insert(number);
        member.ok_or_else(|| {
            err!(Invalid, "{number} cannot leave twice: name it once, with --remove or with --replace")
        })
    }

    /// Assigns a new server a member number above every number used before.
    fn enter(&mut self, server: &str) -> Result<(MemberNumber, NodeId, &'a Identified)> {
        let (name, (node, identified)) =
            self.servers.get_key_value(server).expect("the facts have all new servers of the request");
        self.highest = MemberNumber(self.highest.0 + 1);
        ensure!(self.numbers.insert(name, self.highest).is_none(), Invalid, "{server} is named twice");
        Ok((self.highest, *node, identified))
    }

    fn join(&mut self, server: &str, random: FillRandom<'_>) -> Result<()> {
        let (number, node, identified) = self.enter(server)?;
        let capacity = |number| self.facts.members.get(number).and_then(|state| state.capacity);
        let members = self.present.members.iter().map(|member| (member.weight, capacity(&member.number)));
        let weight = of_new_member(identified, &members.collect::<Vec<_>>());
        self.members.insert(number, identified.to_member(number, node, draw(random)?, weight));
        Ok(())
    }

    /// The new server inherits the virtual nodes, so that only the replaced member's slots move.
    fn replace(&mut self, name: &str, server: &str) -> Result<()> {
        let old = self.leave(name)?;
        let (number, node, identified) = self.enter(server)?;
        let addresses = identified.addresses.clone().into();
        self.members.insert(number, Member { number, node, addresses, ..old });
        Ok(())
    }

    /// Sets weights and racks.
    fn adjust(&mut self, request: &ChangeRequest) -> Result<()> {
        let mut set = BTreeSet::new();
        for (name, weight) in &request.weight {
            let member = self.named(name)?;
            member.weight = *weight;
            ensure!(set.insert((member.number, "weight")), Invalid, "--weight names {name} twice");
        }
        for (name, rack) in &request.rack {
            let member = self.named(name)?;
            member.rack.clone_from(rack);
            ensure!(set.insert((member.number, "rack")), Invalid, "--rack names {name} twice");
        }
        Ok(())
    }

    /// A member, or a new server by its address in the request.
    fn named(&mut self, name: &str) -> Result<&mut Member> {
        let number = match self.numbers.get(name) {
            Some(number) => *number,
            None => find(name, self.present)?,
        };
        self.members
            .get_mut(&number)
            .ok_or_else(|| err!(Invalid, "{number} leaves: it needs no weight and no rack"))
    }
}

/// The member with this name, such as `s3`.
fn find(name: &str, present: &LayoutSpec) -> Result<MemberNumber> {
    find_member(&present.members, name).ok_or_else(|| {
        let names = listed(present.members.iter().map(|member| member.number).take(MOST_LISTED));
        let more = if present.members.len() > MOST_LISTED { ", …" } else { "" };
        err!(Invalid, "there is no member {}. The members are {names}{more}", without_password(name))
    })
}

/// The new servers by their addresses in the request, after a check that they can join.
fn joining<'a>(
    facts: &'a ClusterFacts,
    present: &LayoutSpec,
) -> Result<BTreeMap<&'a str, (NodeId, &'a Identified)>> {
    let mut servers: BTreeMap<&str, (NodeId, &Identified)> = BTreeMap::new();
    for (at, (server, identified)) in facts.new.iter().enumerate() {
        let node = identified.node_id(server, &facts.new[..at])?;
        if let Some(member) = present.members.iter().find(|member| member.node == node) {
            bail!(Invalid, "{server} is {} already", member.number);
        }
        if let Some(cluster) = &identified.cluster {
            bail!(
                Invalid,
                "{server} belongs to cluster {cluster}, or did before it was removed: start it with an empty data folder"
            );
        }
        identified.check_reachable(server, &facts.new[..at])?;
        servers.insert(server, (node, identified));
    }
    Ok(servers)
}
