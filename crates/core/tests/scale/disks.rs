//! The namespaces on the disks of the modelled cluster, with a planner that offers a move even if it is useless.

use clockwise_core::placement::scale::DiskFills;
use std::cmp::Reverse;

/// Each namespace has its size in permille of a disk, and one owner.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Disks(pub Vec<(u32, u32)>);

impl Disks {
    pub fn fill(&self, server: u32) -> u32 {
        self.0.iter().filter(|(_, owner)| *owner == server).map(|(size, _)| size).sum()
    }

    pub fn fills(&self, members: &[u32]) -> DiskFills {
        DiskFills::new(members.iter().map(|it| self.fill(*it)).collect(), 0)
    }

    /// The smallest namespace of the fullest disk goes to the emptiest.
    pub fn balanced(&self, members: &[u32]) -> Disks {
        let mut next = self.clone();
        if let Some(moved) = next.0.iter_mut().min_by_key(|(size, owner)| (Reverse(self.fill(*owner)), *size))
        {
            moved.1 = self.emptiest(members);
        }
        next
    }

    /// The namespaces of other servers go to the emptiest member.
    pub fn confined_to(&self, members: &[u32]) -> Disks {
        let heir = |owner: u32| if members.contains(&owner) { owner } else { self.emptiest(members) };
        Disks(self.0.iter().map(|(size, owner)| (*size, heir(*owner))).collect())
    }

    fn emptiest(&self, members: &[u32]) -> u32 {
        members.iter().rev().copied().min_by_key(|it| self.fill(*it)).expect("there are members")
    }
}
