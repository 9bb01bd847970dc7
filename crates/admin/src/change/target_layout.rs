//! The layout that an operator's wishes lead to. Does no I/O.

use super::{copies::copies, known::Known, request::Wishes};
use crate::{address::without_password, replicas::Numbers, view::Identified, weights::of_new_member};
use clockwise_core::{
    ids::{MemberNumber, NodeId},
    layout::{LayoutSpec, Member},
    layout_log::Stage,
};
use std::collections::{BTreeMap, BTreeSet};

/// Fills a buffer with random bytes.
pub type Random<'a> = &'a mut dyn FnMut(&mut [u8]) -> Result<(), String>;

/// The wanted layout, and which of the members that leave are dead.
#[derive(Clone, Debug)]
pub struct Wanted {
    pub spec: LayoutSpec,
    pub dead: Vec<MemberNumber>,
}

/// Applies the wishes to the present layout.
pub fn wanted(known: &Known, wishes: &Wishes, random: Random<'_>) -> Result<Wanted, String> {
    if known.record.stage() != Stage::Stable {
        return Err("a change is under way already: see `clockwise cluster status`. Wait until it is complete, or give \
                    it up with `clockwise cluster abort`"
            .to_owned());
    }
    if wishes.are_none() {
        return Err(
            "say what to change: --add, --remove, --replace, --weight, --rack or --replicas".to_owned()
        );
    }
    let present = known.record.layout().spec();
    let mut draft = Draft::new(known)?;
    for name in &wishes.remove {
        draft.leave(name)?;
    }
    for server in &wishes.add {
        draft.join(server, random)?;
    }
    for (name, server) in &wishes.replace {
        draft.replace(name, server)?;
    }
    draft.adjust(wishes)?;
    let Draft { members, left, .. } = draft;
    if members.is_empty() {
        return Err("no server would be left".to_owned());
    }
    let members: Vec<Member> = members.into_values().collect();
    let Numbers { replicas, by_dc } = copies(present, &members, wishes.replicas.as_ref())?;
    let spec = LayoutSpec { replicas, replicas_by_dc: by_dc, members, ..present.clone() };
    if spec == *present {
        return Err("this changes nothing: the cluster is like that already".to_owned());
    }
    let is_up = |number: &MemberNumber| known.members.get(number).is_some_and(|load| load.up);
    Ok(Wanted { spec, dead: left.into_iter().filter(|number| !is_up(number)).collect() })
}

/// The members of the next layout, as far as the wishes are applied.
struct Draft<'a> {
    known: &'a Known,
    present: &'a LayoutSpec,
    members: BTreeMap<MemberNumber, Member>,
    /// Members that leave.
    left: BTreeSet<MemberNumber>,
    /// New servers by their addresses on the command line, with their numbers once they have one.
    servers: BTreeMap<&'a str, (NodeId, &'a Identified)>,
    numbers: BTreeMap<&'a str, MemberNumber>,
    highest: MemberNumber,
}

impl<'a> Draft<'a> {
    fn new(known: &'a Known) -> Result<Draft<'a>, String> {
        let present = known.record.layout().spec();
        Ok(Draft {
            known,
            present,
            members: present.members.iter().map(|member| (member.number, member.clone())).collect(),
            left: BTreeSet::new(),
            servers: joining(known, present)?,
            numbers: BTreeMap::new(),
            highest: known.record.highest_number(),
        })
    }

    /// Takes out a member.
    fn leave(&mut self, name: &str) -> Result<Member, String> {
        let number = find(name, self.present)?;
        let member = self.members.remove(&number);
        self.left.insert(number);
        member.ok_or_else(|| {
            format!("{number} cannot leave twice: name it once, with --remove or with --replace")
        })
    }

    /// Gives a new server a number above all that members have ever had.
    fn enter(&mut self, server: &str) -> Result<(MemberNumber, NodeId, &'a Identified), String> {
        let (name, (node, identified)) =
            self.servers.get_key_value(server).ok_or_else(|| format!("{server} was not asked"))?;
        self.highest = MemberNumber(self.highest.0 + 1);
        if self.numbers.insert(name, self.highest).is_some() {
            return Err(format!("{server} is named twice"));
        }
        Ok((self.highest, *node, identified))
    }

    fn join(&mut self, server: &str, random: Random<'_>) -> Result<(), String> {
        let (number, node, identified) = self.enter(server)?;
        let mut seed = [0; 8];
        random(&mut seed)?;
        let capacity = |number| self.known.members.get(number).and_then(|load| load.capacity);
        let members = self.present.members.iter().map(|member| (member.weight, capacity(&member.number)));
        let member = Member {
            number,
            node,
            token_seed: u64::from_le_bytes(seed),
            weight: of_new_member(identified, &members.collect::<Vec<_>>()),
            dc: identified.dc.clone(),
            rack: identified.rack.clone(),
            addresses: identified.addresses.clone().into(),
        };
        self.members.insert(number, member);
        Ok(())
    }

    /// The new server takes over the token seed, so that only the slots of the old one move.
    fn replace(&mut self, name: &str, server: &str) -> Result<(), String> {
        let old = self.leave(name)?;
        let (number, node, identified) = self.enter(server)?;
        let addresses = identified.addresses.clone().into();
        self.members.insert(number, Member { number, node, addresses, ..old });
        Ok(())
    }

    /// Sets weights and racks.
    fn adjust(&mut self, wishes: &Wishes) -> Result<(), String> {
        let mut set = BTreeSet::new();
        for (name, weight) in &wishes.weight {
            let member = self.named(name)?;
            member.weight = *weight;
            once(set.insert((member.number, "weight")), name, "--weight")?;
        }
        for (name, rack) in &wishes.rack {
            let member = self.named(name)?;
            member.rack.clone_from(rack);
            once(set.insert((member.number, "rack")), name, "--rack")?;
        }
        Ok(())
    }

    /// A member, or a new server by its address on the command line.
    fn named(&mut self, name: &str) -> Result<&mut Member, String> {
        let number = match self.numbers.get(name) {
            Some(number) => *number,
            None => find(name, self.present)?,
        };
        self.members
            .get_mut(&number)
            .ok_or_else(|| format!("{number} leaves: it needs no weight and no rack"))
    }
}

fn once(first: bool, name: &str, flag: &str) -> Result<(), String> {
    if first { Ok(()) } else { Err(format!("{flag} names {name} twice")) }
}

/// The member with this name, such as `s3`.
fn find(name: &str, present: &LayoutSpec) -> Result<MemberNumber, String> {
    let found = present.members.iter().find(|member| member.number.to_string().eq_ignore_ascii_case(name));
    found.map(|member| member.number).ok_or_else(|| {
        /// More names would hide the message.
        const SHOWN: usize = 10;
        let names: Vec<String> = present.members.iter().map(|it| it.number.to_string()).take(SHOWN).collect();
        let more = if present.members.len() > SHOWN { ", …" } else { "" };
        format!("there is no member {}. The members are {}{more}", without_password(name), names.join(", "))
    })
}

/// The new servers by their addresses on the command line, after a check that they can join.
fn joining<'a>(
    known: &'a Known,
    present: &LayoutSpec,
) -> Result<BTreeMap<&'a str, (NodeId, &'a Identified)>, String> {
    let mut servers: BTreeMap<&str, (NodeId, &Identified)> = BTreeMap::new();
    for (server, identified) in &known.new {
        let node = NodeId::parse(&identified.node)
            .ok_or_else(|| format!("{server} gave `{}` as its node id", identified.node))?;
        if let Some(member) = present.members.iter().find(|member| member.node == node) {
            return Err(format!("{server} is {} already", member.number));
        }
        if let Some(cluster) = &identified.cluster {
            return Err(format!(
                "{server} belongs to cluster {cluster}, or did before it was removed: start it with an empty data folder"
            ));
        }
        if let Some(why) = &identified.unresolved {
            return Err(format!("{server}: {why}"));
        }
        let same_place = |other: &str| other == identified.addresses.peer;
        if let Some((other, _)) = servers.iter().find(|(_, (other, _))| *other == node) {
            return Err(format!("{other} and {server} are one and the same server: give each once"));
        }
        if let Some((other, _)) = servers.iter().find(|(_, (_, other))| same_place(&other.addresses.peer)) {
            return Err(format!(
                "{other} and {server} both say that others reach them at {}: start each with its own --advertise-host",
                identified.addresses.peer
            ));
        }
        servers.insert(server, (node, identified));
    }
    Ok(servers)
}
