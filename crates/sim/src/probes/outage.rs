//! A fault that lasts until the check of progress ends it. Every slot keeps a majority of owners that reach each other.

use crate::{
    lasting::{Hang, LastingFault},
    network::Cut,
    profile::faults::FaultKind,
    server::{ProcessState, Stop},
    world::World,
};
use clockwise_core::records::slot::Slot;
use fastrand::Rng;

/// What has failed. Servers are indices.
#[derive(Clone, Debug)]
pub(super) enum Outage {
    Stopped(Vec<usize>, Stop),
    Paused(Vec<usize>),
    CutOff(Vec<usize>),
    HungDisks(Vec<usize>, Hang),
    /// `is_noticed`: the connection closes. Otherwise it only falls silent.
    BrokenLink {
        from: usize,
        to: usize,
        both_ways: bool,
        is_noticed: bool,
    },
}

/// A server that may have lost proposals does not vote before the next layout. So it belongs to the minority.
pub(super) fn damaged_server(world: &World) -> Option<usize> {
    (world.plan.weights[FaultKind::Rot as usize] > 0).then(|| world.faulty_disk_server())
}

impl Outage {
    /// A random outage among the owners of a slot. With fewer than three owners, none of them fails.
    pub(super) fn any(world: &World, slot: Slot, members: &[usize], rng: &mut Rng) -> Outage {
        let mut owners: Vec<usize> =
            world.record.layout().owners(slot).iter().map(|it| it.0 as usize - 1).collect();
        rng.shuffle(&mut owners);
        owners.sort_by_key(|owner| Some(*owner) != damaged_server(world));
        let minority = owners[..(owners.len() - 1) / 2].to_vec();
        if LastingFault::of(&world.plan).is_some() && rng.bool() {
            return Outage::HungDisks(minority, if rng.bool() { Hang::Writes } else { Hang::Everything });
        }
        let peer = rng.choice(Vec::from_iter(members.iter().copied().filter(|it| *it != owners[0])));
        match (rng.u8(..7), peer) {
            (0..3, Some(peer)) if !minority.is_empty() => {
                let (from, to) = if rng.bool() { (peer, owners[0]) } else { (owners[0], peer) };
                Outage::BrokenLink { from, to, both_ways: rng.bool(), is_noticed: rng.u8(..3) == 0 }
            }
            (3, _) => Outage::Paused(minority),
            (4, _) => Outage::CutOff(minority),
            (5, _) => Outage::Stopped(minority, Stop::Power),
            _ => Outage::Stopped(minority, Stop::Kill),
        }
    }

    /// The servers whose clients are promised nothing.
    pub(super) fn failed(&self) -> &[usize] {
        match self {
            Outage::Stopped(servers, _)
            | Outage::Paused(servers)
            | Outage::CutOff(servers)
            | Outage::HungDisks(servers, _) => servers,
            Outage::BrokenLink { .. } => &[],
        }
    }

    /// Lets it happen. [`World::heal`] ends it.
    pub(super) fn begin(&self, world: &mut World) {
        world.note(|| format!("outage {self:?}"));
        world.overload.applies = false;
        match *self {
            Outage::Stopped(ref servers, how) => servers.iter().for_each(|at| world.stop_server(*at, how)),
            Outage::HungDisks(ref servers, hang) => {
                servers.iter().for_each(|at| world.begin_lasting(*at, LastingFault::Disk(hang)))
            }
            Outage::Paused(ref servers) => {
                for &at in servers {
                    if world.servers[at].state == ProcessState::Running {
                        world.servers[at].state = ProcessState::Paused;
                    }
                }
            }
            Outage::CutOff(ref servers) => {
                for peer in (0..world.servers.len()).filter(|peer| !servers.contains(peer)) {
                    for &at in servers {
                        world.network.cut(at, peer, Cut::Stall);
                        world.network.cut(peer, at, Cut::Stall);
                    }
                }
            }
            Outage::BrokenLink { from, to, both_ways, is_noticed } => {
                world.network.cut(from, to, Cut::Stall);
                if both_ways {
                    world.network.cut(to, from, Cut::Stall);
                }
                if is_noticed {
                    world.break_link(from, to);
                }
            }
        }
    }
}
