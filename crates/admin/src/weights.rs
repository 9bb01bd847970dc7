//! Weights of new servers, derived from what their machines offer. A weight in a server's settings always wins.
//!
//! A machine's scarcest resource determines its size: a machine with twice the disk, but the same memory and cores, takes
//! no more data than the others.

use crate::view::{Capacity, Identified};
use clockwise_core::limits::TOTAL_WEIGHT;

/// A unit of weight is at least 1/`FINEST` of the smallest machine. Finer units let sizes 1 and 1.5 become weights 2 and 3.
const FINEST: u32 = 4;
/// The relative rounding error that a weight may have before a finer unit is tried.
const NEAR: f64 = 0.125;

/// Cores, memory and disk.
type Resources = [f64; 3];

fn parts(capacity: &Capacity) -> Resources {
    [capacity.millicores, capacity.memory_bytes, capacity.disk_bytes].map(|part| part as f64)
}

/// The size of a machine, in multiples of `unit`. `None` if none of its resources is known.
fn size(machine: &Resources, unit: &Resources) -> Option<f64> {
    let known = machine.iter().zip(unit).filter(|(part, unit)| **part > 0.0 && **unit > 0.0);
    known.map(|(part, unit)| part / unit).reduce(f64::min)
}

/// The weights of the servers of a new cluster, in their order. Equal machines get 1 each.
pub(crate) fn of_new_cluster<'a>(servers: impl Iterator<Item = &'a Identified> + Clone) -> Vec<u16> {
    let unset = |server: &&Identified| !server.weight_is_set && server.capacity.is_some();
    let machines = || servers.clone().filter(unset).filter_map(|server| server.capacity.as_ref()).map(parts);
    let smallest = |at: usize| machines().map(|parts| parts[at]).filter(|part| *part > 0.0).reduce(f64::min);
    let unit: Resources = [0, 1, 2].map(|at| smallest(at).unwrap_or(0.0));
    let sizes: Vec<f64> = machines().map(|machine| size(&machine, &unit).unwrap_or(1.0)).collect();
    // If some servers have a configured weight, the smallest machine counts as 1.
    let finest = if servers.clone().all(|server| unset(&server)) { FINEST } else { 1 };
    let off = |scale: u32| {
        let off = |size: &f64| ((size * f64::from(scale)).round() / (size * f64::from(scale)) - 1.0).abs();
        sizes.iter().map(off).fold(0.0, f64::max)
    };
    let scale = (1..=finest).find(|scale| off(*scale) <= NEAR);
    let scale = scale.unwrap_or_else(|| (1..=finest).min_by(|a, b| off(*a).total_cmp(&off(*b))).unwrap_or(1));
    // Whatever the machines report, the total weight must fit into one layout.
    let most = (TOTAL_WEIGHT as usize / servers.clone().count().max(1)).max(1) as f64;
    let mut derived = sizes.iter().map(|size| (size * f64::from(scale)).round().clamp(1.0, most) as u16);
    let weight = |server: &Identified| match unset(&server) {
        true => derived.next().expect("each server without a weight has a size"),
        false => server.weight,
    };
    servers.map(weight).collect()
}

/// The weight of a server that joins members with these weights and machines.
pub(crate) fn of_new_member(server: &Identified, members: &[(u16, Option<Capacity>)]) -> u16 {
    if server.weight_is_set {
        return server.weight;
    }
    let mean = |members: &mut dyn Iterator<Item = f64>| {
        let (count, sum) = members.fold((0.0, 0.0), |(count, sum), member| (count + 1.0, sum + member));
        if count > 0.0 { sum / count } else { 0.0 }
    };
    // The mean resources per unit of weight among the members.
    let unit: Resources = [0, 1, 2].map(|at| {
        let parts = members.iter().filter_map(|(weight, capacity)| {
            Some(parts(capacity.as_ref()?)[at] / f64::from((*weight).max(1))).filter(|part| *part > 0.0)
        });
        mean(&mut parts.into_iter())
    });
    let known = server.capacity.as_ref().and_then(|capacity| size(&parts(capacity), &unit));
    let weight = known.unwrap_or_else(|| mean(&mut members.iter().map(|(weight, _)| f64::from(*weight))));
    weight.round().clamp(1.0, f64::from(u16::MAX)) as u16
}

#[cfg(test)]
mod tests {
    use super::{of_new_cluster, of_new_member};
    use crate::{
        fixtures::identified,
        view::{Capacity, Identified},
    };

    const SMALL: Capacity = Capacity {
        cores: 4,
        millicores: 4_000,
        memory_bytes: 8 << 30,
        disk_bytes: 100 << 30,
        disk_free_bytes: 1 << 30,
    };

    fn times(factor: f64) -> Capacity {
        let much = |part: u64| (part as f64 * factor) as u64;
        Capacity {
            cores: much(SMALL.cores),
            millicores: much(SMALL.millicores),
            memory_bytes: much(SMALL.memory_bytes),
            disk_bytes: much(SMALL.disk_bytes),
            disk_free_bytes: 0,
        }
    }

    fn server(capacity: Option<Capacity>, weight: Option<u16>) -> Identified {
        Identified { weight: weight.unwrap_or(1), weight_is_set: weight.is_some(), capacity, ..identified(1) }
    }

    fn new_cluster(sizes: &[f64]) -> Vec<u16> {
        let servers: Vec<_> = sizes.iter().map(|size| server(Some(times(*size)), None)).collect();
        of_new_cluster(servers.iter())
    }

    #[test]
    fn weights_follow_the_machines() {
        assert_eq!(new_cluster(&[1.0, 1.0, 1.0]), [1, 1, 1]);
        assert_eq!(new_cluster(&[3.0, 3.05, 3.0]), [1, 1, 1]);
        assert_eq!(new_cluster(&[1.0, 2.0, 4.0]), [1, 2, 4]);
        assert_eq!(new_cluster(&[1.0, 1.5]), [2, 3]);
        assert!(new_cluster(&[]).is_empty());
    }

    #[test]
    fn the_scarcest_part_counts() {
        let disk = Capacity { disk_bytes: SMALL.disk_bytes * 8, ..SMALL };
        let servers = [server(Some(SMALL), None), server(Some(disk), None)];
        assert_eq!(of_new_cluster(servers.iter()), [1, 1]);
    }

    #[test]
    fn fractions_of_a_core_count() {
        let half = Capacity { cores: 1, millicores: 500, ..SMALL };
        let whole = Capacity { cores: 1, millicores: 1_000, ..times(2.0) };
        assert_eq!(of_new_cluster([server(Some(half), None), server(Some(whole), None)].iter()), [1, 2]);
    }

    #[test]
    fn chosen_weights_win() {
        let servers =
            [server(Some(times(8.0)), Some(3)), server(Some(SMALL), None), server(Some(times(1.5)), None)];
        assert_eq!(of_new_cluster(servers.iter()), [3, 1, 2]);
        let unknown = [server(None, None), server(Some(SMALL), None)];
        assert_eq!(of_new_cluster(unknown.iter()), [1, 1]);
        assert_eq!(of_new_member(&server(Some(times(8.0)), Some(3)), &[(1, Some(SMALL))]), 3);
    }

    #[test]
    fn a_new_member_is_weighed_against_the_others() {
        let members = [(2, Some(times(2.0))), (1, Some(SMALL)), (1, None)];
        let joins = |size| of_new_member(&server(Some(times(size)), None), &members);
        assert_eq!([joins(1.0), joins(2.0), joins(0.1), joins(4.0)], [1, 2, 1, 4]);
        // Without capacities it gets as much as the others.
        assert_eq!(of_new_member(&server(None, None), &[(4, None), (4, None)]), 4);
        assert_eq!(of_new_member(&server(None, None), &[]), 1);
    }
}
