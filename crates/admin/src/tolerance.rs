//! Which failures a layout survives. Does no I/O, and does not know which servers are up.

use clockwise_core::{
    base::ids::MemberNumber,
    membership::layout_log::LayoutRecord,
    placement::layout::{Layout, Member},
    records::slot::Slot,
};
use serde::Serialize;
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

/// Most subsets of owners that are listed for one figure. Only layouts with very many replicas have more.
const MOST_SUBSETS: f64 = 1e6;

/// The fault tolerance of a layout.
#[derive(Serialize, Clone, PartialEq, Debug)]
pub struct FaultTolerance {
    /// `allocated` or `hashed`.
    pub placement: String,
    /// Failures after which every slot has a majority of its owners.
    pub majority: Survivable,
    /// Losses after which every slot has a copy.
    pub data: Survivable,
    /// What the loss of each data centre means. Empty if there is only one.
    pub dc_losses: BTreeMap<String, DcLoss>,
}

/// What the slots that suffer most have left without one data centre.
#[derive(Serialize, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[serde(rename_all = "snake_case")]
pub enum DcLoss {
    /// A majority of their owners.
    Survived,
    /// Some owners, which serve at levels below a majority.
    NoMajority,
    /// No copy.
    DataLost,
}

impl DcLoss {
    fn of(dc: &str, layout: &Layout, sets: &OwnerSets) -> DcLoss {
        let is_left = |owner: &&MemberNumber| layout.member(**owner).is_some_and(|it| it.dc != dc);
        let loss = |owners: &Vec<MemberNumber>| match owners.iter().filter(is_left).count() {
            0 => DcLoss::DataLost,
            left if 2 * left <= owners.len() => DcLoss::NoMajority,
            _ => DcLoss::Survived,
        };
        sets.iter().map(loss).max().unwrap_or(DcLoss::Survived)
    }

    fn consequence(self) -> Option<&'static str> {
        match self {
            DcLoss::Survived => None,
            DcLoss::NoMajority => Some(
                "stops requests at the default level in the other servers too. Reads and SET go on there after `clockwise config set \
                 read-level local_quorum write-level local_quorum`",
            ),
            DcLoss::DataLost => Some("loses data"),
        }
    }
}

/// Failures that leave every slot enough owners. Each count holds by itself, not together with the others.
#[derive(Serialize, Clone, PartialEq, Debug)]
pub struct Survivable {
    /// Any set of so many servers.
    pub servers: usize,
    /// Any set of so many racks.
    pub racks: usize,
    /// Any set of so many data centres.
    pub dcs: usize,
    /// The fraction of the sets of `servers` + 1 servers. `None`: there are too many to count.
    pub one_more_server: Option<f64>,
}

type OwnerSets = BTreeSet<Vec<MemberNumber>>;

impl FaultTolerance {
    /// Computes it from the owners of all slots.
    pub fn of(layout: &Layout) -> FaultTolerance {
        let mut lists = Vec::from_iter(Slot::all().map(|slot| layout.owners(slot)));
        lists.dedup();
        let sorted =
            |owners: &[MemberNumber]| BTreeSet::from_iter(owners.iter().copied()).into_iter().collect();
        let (sets, replicas) = (lists.into_iter().map(sorted).collect(), layout.replicas());
        let dcs = BTreeSet::from_iter(layout.spec().members.iter().map(|member| &member.dc));
        let losses =
            dcs.iter().filter(|_| dcs.len() > 1).map(|&dc| (dc.clone(), DcLoss::of(dc, layout, &sets)));
        FaultTolerance {
            dc_losses: losses.collect(),
            placement: layout.spec().placement().to_string(),
            majority: Survivable::of(layout, &sets, (replicas - 1) / 2),
            data: Survivable::of(layout, &sets, replicas - 1),
        }
    }
}

impl Survivable {
    /// `spare`: how many owners a slot may lose.
    fn of(layout: &Layout, sets: &OwnerSets, spare: usize) -> Survivable {
        let domains = |domain: fn(&Member) -> [&str; 2]| {
            let survived = |owners: &Vec<MemberNumber>| {
                let mut counts: BTreeMap<_, usize> = BTreeMap::new();
                owners
                    .iter()
                    .filter_map(|owner| layout.member(*owner))
                    .for_each(|it| *counts.entry(domain(it)).or_default() += 1);
                let mut counts = Vec::from_iter(counts.into_values());
                counts.sort_unstable();
                (1..=counts.len())
                    .take_while(|lost| counts.iter().rev().take(*lost).sum::<usize>() <= spare)
                    .count()
            };
            sets.iter().map(survived).min().unwrap_or(0)
        };
        let (replicas, size) = (layout.replicas(), spare + 1);
        let one_more_server = (sets.len() as f64 * binomial(replicas, size) <= MOST_SUBSETS).then(|| {
            let masks = (0..1u32 << replicas).filter(|mask| mask.count_ones() as usize == size);
            let subset = |mask: u32, set: &[MemberNumber]| {
                (0..replicas).filter(|at| mask >> at & 1 == 1).map(|at| set[at]).collect()
            };
            let fatal: OwnerSets =
                masks.flat_map(|mask| sets.iter().map(move |set| subset(mask, set))).collect();
            1.0 - fatal.len() as f64 / binomial(layout.spec().members.len(), size)
        });
        Survivable {
            servers: spare,
            racks: domains(|it| [&it.dc, &it.rack]),
            dcs: domains(|it| [&it.dc, ""]),
            one_more_server,
        }
    }
}

/// The copies that each key lacks because servers have left. A cluster that has only grown lacks none: `init` allows fewer servers
/// than replicas.
pub fn missing_copies(record: &LayoutRecord) -> usize {
    let (layout, has_shrunk) =
        (record.layout(), record.highest_number().0 as usize > record.everyone().len());
    if has_shrunk { usize::from(layout.spec().replicas).saturating_sub(layout.replicas()) } else { 0 }
}

fn binomial(all: usize, chosen: usize) -> f64 {
    (0..chosen).fold(1.0, |product, at| product * (all - at) as f64 / (at + 1) as f64)
}

impl fmt::Display for Survivable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counted =
            |count: usize, noun: &str| format!("{count} {noun}{}", if count == 1 { "" } else { "s" });
        let any = [(self.servers, "server"), (self.racks, "rack"), (self.dcs, "data centre")];
        let mut parts = Vec::from_iter(
            any.iter()
                .filter(|(count, _)| *count > 0)
                .map(|(count, noun)| format!("any {}", counted(*count, noun))),
        );
        // Rounded down, because some set is always fatal.
        let per_mille = self.one_more_server.map_or(0.0, |part| (part * 1e3).floor().min(999.0));
        if per_mille > 0.0 {
            parts.push(format!(
                "{:.1} % of the sets of {}",
                per_mille / 10.0,
                counted(self.servers + 1, "server")
            ));
        }
        if parts.is_empty() { f.write_str("no server") } else { f.write_str(&parts.join(", or ")) }
    }
}

impl fmt::Display for FaultTolerance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let FaultTolerance { placement, majority, data, dc_losses } = self;
        write!(
            f,
            "{placement} virtual nodes\n  majorities survive the failure of {majority}\n  the data survives the loss of {data}"
        )?;
        for loss in BTreeSet::from_iter(dc_losses.values()) {
            let dcs =
                Vec::from_iter(dc_losses.iter().filter(|(_, it)| *it == loss).map(|(dc, _)| dc.as_str()));
            if let Some(consequence) = loss.consequence() {
                write!(f, "\n  the loss of {} {consequence}", dcs.join(" or "))?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::spec;
    use clockwise_core::placement::layout::Placement;

    fn tolerance(servers: u32, replicas: u8, racks: u32, placement: Placement) -> FaultTolerance {
        let mut spec = spec(servers, replicas);
        spec.members.iter_mut().for_each(|member| member.rack = (member.number.0 % racks).to_string());
        FaultTolerance::of(&spec.placed(placement).and_then(Layout::new).unwrap())
    }

    #[test]
    fn four_groups_of_three_survive_most_double_failures() {
        let FaultTolerance { majority, data, .. } = tolerance(12, 3, 3, Placement::Allocated);
        // 12 of 66 pairs and 4 of 220 triples are within a group.
        assert_eq!(majority.to_string(), "any 1 server, or any 1 rack, or 81.8 % of the sets of 2 servers");
        assert_eq!(data.to_string(), "any 2 servers, or any 2 racks, or 98.1 % of the sets of 3 servers");
    }

    #[test]
    fn the_data_centres_whose_loss_stops_the_others_are_named() {
        let of = |dcs: &str, replicas| {
            let mut spec = spec(dcs.len() as u32, replicas);
            spec.members.iter_mut().zip(dcs.chars()).for_each(|(member, dc)| member.dc = dc.into());
            let text = FaultTolerance::of(&Layout::new(spec).unwrap()).to_string();
            text.lines()
                .skip(3)
                .map(|line| line.trim().split(" requests").next().unwrap())
                .collect::<String>()
        };
        assert_eq!(of("aaabbb", 6), "the loss of a or b stops");
        assert_eq!(of("aaabb", 5), "the loss of a stops");
        assert_eq!(of("ab", 1), "the loss of a or b loses data");
        assert_eq!([of("aabbc", 5), of("abc", 3), of("aaa", 3)], [""; 3]);
    }

    #[test]
    fn copies_are_missing_from_a_loss_until_replicas_are_lowered() {
        let first = |servers| LayoutRecord::first(Layout::new(spec(servers, 3)).unwrap().into());
        let done = |record: &LayoutRecord, target| {
            record.begin(target, Vec::new()).unwrap().advance().unwrap().advance().unwrap()
        };
        let shrunk = |servers| done(&first(servers), spec(servers - 1, 3));
        let recovered = first(3).recover(&[MemberNumber(2), MemberNumber(3)]).unwrap();
        let (lowered, growing) =
            (done(&recovered, spec(1, 1)), first(1).begin(spec(2, 3), Vec::new()).unwrap());
        let records = [first(1), growing, shrunk(4), shrunk(3), recovered, lowered];
        assert_eq!(records.each_ref().map(missing_copies), [0, 0, 0, 1, 2, 0]);
    }

    #[test]
    fn nothing_is_claimed_that_some_slot_does_not_survive() {
        let two_racks = tolerance(6, 3, 2, Placement::Hashed);
        assert_eq!((two_racks.majority.to_string().as_str(), two_racks.data.racks), ("any 1 server", 1));
        assert_eq!(tolerance(3, 1, 3, Placement::Allocated).data.to_string(), "no server");
        assert_eq!(tolerance(2, 3, 1, Placement::Allocated).majority.to_string(), "no server");
        assert_eq!(tolerance(24, 16, 1, Placement::Hashed).majority.to_string(), "any 7 servers");
    }
}
