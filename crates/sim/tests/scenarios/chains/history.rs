//! Checks that appends and reads are strictly serializable. Each write appends its number, so the last values show the order of each key.

use std::collections::BTreeMap;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fate {
    Done,
    Unknown,
    Refused,
}

/// A command or a transaction.
#[derive(Debug)]
pub struct Atom {
    pub number: usize,
    pub fate: Fate,
    pub times_us: (u64, u64),
    /// The command before it in its pipeline, if their order is promised.
    pub follows: Option<usize>,
    /// Each key, with the number of items after the append if the reply tells it.
    pub appends: Vec<(usize, Option<usize>)>,
    pub reads: Vec<(usize, Vec<usize>)>,
}

/// `last`: the items of each key at the end.
pub fn check(atoms: &BTreeMap<usize, Atom>, last: &[Vec<usize>]) -> Result<(), String> {
    let mut before: Vec<(usize, usize)> =
        last.iter().flat_map(|it| it.windows(2)).map(|it| (it[0], it[1])).collect();
    for atom in atoms.values() {
        let count = |key: usize| last[key].iter().filter(|it| **it == atom.number).count();
        let expected = match atom.fate {
            Fate::Done => 1,
            Fate::Unknown => atom.appends.first().map_or(0, |(key, _)| count(*key).min(1)),
            Fate::Refused => 0,
        };
        for &(key, length) in &atom.appends {
            if count(key) != expected || length.is_some_and(|it| last[key].get(it - 1) != Some(&atom.number))
            {
                return Err(format!("{atom:?} does not fit key {key}: {:?}", last[key]));
            }
        }
        for (key, items) in &atom.reads {
            if !last[*key].starts_with(items) {
                return Err(format!("{atom:?} has read what key {key} lacks: {:?}", last[*key]));
            }
            before.extend(items.last().map(|writer| (*writer, atom.number)));
            before.extend(last[*key].get(items.len()).map(|writer| (atom.number, *writer)));
        }
        before.extend(atom.follows.map(|earlier| (earlier, atom.number)));
    }
    check_times(atoms, before)
}

/// Gives each atom the earliest instant that its predecessors allow.
fn check_times(atoms: &BTreeMap<usize, Atom>, mut before: Vec<(usize, usize)>) -> Result<(), String> {
    before.sort_unstable();
    let mut open = BTreeMap::from_iter(atoms.values().map(|it| (it.number, (0, it.times_us.0))));
    before.iter().for_each(|(_, later)| open.get_mut(later).unwrap().0 += 1);
    while let Some((&number, &(_, at_us))) = open.iter().find(|(_, (predecessors, _))| *predecessors == 0) {
        open.remove(&number);
        if atoms[&number].fate == Fate::Done && at_us > atoms[&number].times_us.1 {
            return Err(format!("{:?} follows what began at {at_us}", atoms[&number]));
        }
        let edges = &before[before.partition_point(|it| it.0 < number)..];
        for (_, later) in edges.iter().take_while(|it| it.0 == number) {
            open.entry(*later).and_modify(|it| *it = (it.0 - 1, it.1.max(at_us)));
        }
    }
    open.keys().next().map_or(Ok(()), |number| Err(format!("a cycle precedes {:?}", atoms[number])))
}
