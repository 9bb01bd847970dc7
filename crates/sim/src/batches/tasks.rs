//! What a client does next with a group of keys.

use super::history::{Access, BLOCK, GroupKind, KeyIndex, REGISTERS, SIDE, Task};
use crate::random::{chance, weighted};
use fastrand::Rng;

/// A random task, with the key of its request. `blocks`: the calls that have added items to the group.
pub fn any(kind: GroupKind, blocks: &[u32], rng: &mut Rng) -> (KeyIndex, Task) {
    if kind.has_registers() { on_registers(kind, rng) } else { on_collections(kind, blocks, rng) }
}

/// The reads that show all of a group.
pub fn last_reads(kind: GroupKind) -> [(KeyIndex, Task); 2] {
    if kind.has_registers() {
        [(SIDE, Task::Get), (0, Task::Transaction((0..REGISTERS).map(Access::Read).collect()))]
    } else if kind == GroupKind::Jobs {
        // A move with an unknown outcome may take effect between two reads.
        [(0, Task::ReadAll), (0, Task::ReadBoth)]
    } else {
        [(0, Task::ReadAll), (1, Task::ReadAll)]
    }
}

fn on_registers(kind: GroupKind, rng: &mut Rng) -> (KeyIndex, Task) {
    use Access::{Add, Choose, Derive, Read, Take};
    let mut keys: [KeyIndex; REGISTERS as usize] = [0, 1, 2];
    rng.shuffle(&mut keys);
    let [x, y, z] = keys;
    let weights: &[u32] = match kind {
        GroupKind::Accounts => &[10, 5, 0, 4, 3, 2],
        GroupKind::Registers => &[5, 2, 3, 5, 5, 2, 6, 2, 2, 2],
        _ => &[4, 2, 3, 3, 5, 1, 6, 1, 1, 1, 5, 2],
    };
    let amount = rng.i8(1..=100);
    let mut accesses = match weighted(rng, weights) {
        0 => vec![Add(x, -amount), Add(y, amount)],
        1 => vec![Read(x), Read(y), Read(z)],
        2 => vec![Read(x), Read(y)],
        3 => vec![Add(x, 0)],
        4 => return (x, Task::Get),
        5 => return (SIDE, on_side(rng)),
        6 if rng.bool() => vec![Read(x), Add(y, 0)],
        6 => vec![Derive(x, y)],
        7 => vec![Choose(x, y, z)],
        8 => vec![Take(x), Add(y, 0)],
        9 => [Take(x), Take(y)][..rng.usize(1..=2)].to_vec(),
        10 => return (x, Task::Set(None)),
        _ => return (x, Task::Del),
    };
    match rng.u32(0..50) {
        0 => accesses.push(Access::WriteSide(rng.u8(1..))),
        1..=8 => accesses.push(Access::ReadSide),
        _ => {}
    }
    (accesses[rng.usize(0..accesses.len())].first_key(), Task::Transaction(accesses))
}

fn on_side(rng: &mut Rng) -> Task {
    match rng.u32(0..8) {
        0 => Task::Set(None),
        1 | 2 => Task::Set(Some(rng.u64(1..2_000))),
        _ => Task::Sibling,
    }
}

fn on_collections(kind: GroupKind, blocks: &[u32], rng: &mut Rng) -> (KeyIndex, Task) {
    // Most work goes to one key, so that it grows large enough for pages.
    let key = KeyIndex::from(chance(rng, 200));
    let weights: &[u32] = match kind {
        GroupKind::Jobs => &[8, 2, 4, 14],
        _ => &[22, 8, 10, 0, 2, 2, 1, 1],
    };
    let task = match weighted(rng, weights) {
        0 => Task::Insert,
        1 => Task::ReadAll,
        2 if kind == GroupKind::Jobs => Task::Pop(rng.u16(1..=2 * BLOCK)),
        2 if kind == GroupKind::Lists => Task::Pop(BLOCK * rng.u16(1..=2)),
        2 => rng.choice(blocks).map_or(Task::Insert, |call| Task::Remove(*call)),
        3 => Task::Move,
        4 => return (rng.u8(0..2), Task::Rename),
        5 => Task::Del,
        6 => Task::Set(None),
        _ => Task::Expire(rng.u64(1..500)),
    };
    (key, task)
}
