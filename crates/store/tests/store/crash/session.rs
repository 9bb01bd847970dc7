//! A recorded session on a folder: the disk after each of its changes, and what recovery may and must find there.

use crate::{
    harness::{Op, Server, State, dump, show, visible},
    tap::{Op as DiskOp, Tap, Tapped},
};
use clockwise_core::records::storage::Storage;
use clockwise_store::{Options, SimDisk};
use fastrand::Rng;
use std::{
    collections::{BTreeMap, HashMap},
    hash::{Hash, Hasher},
    sync::{Arc, Mutex},
};

/// Records the disk after each change.
struct Recorder {
    disk: SimDisk,
    snapshots: Mutex<Vec<SimDisk>>,
}

impl Recorder {
    fn changes(&self) -> usize {
        self.snapshots.lock().expect("nobody panics").len() - 1
    }
}

impl Tap for Recorder {
    fn after(&self, op: DiskOp) {
        if op.changes() {
            self.snapshots.lock().expect("nobody panics").push(self.disk.snapshot(0));
        }
    }
}

/// The operations of one cell in a session.
#[derive(Clone, Default)]
struct CellLife {
    ops: Vec<Op>,
    /// How many changes the disk had seen when each operation was applied.
    applied_at: Vec<usize>,
    /// After how many operations the cell has a state, by the fingerprint of the state.
    prefixes: HashMap<u64, Vec<usize>>,
}

/// What is known of a folder before a session begins.
#[derive(Clone, Default)]
pub struct Past {
    /// The visible operations of each cell.
    pub ops: BTreeMap<u16, Vec<Op>>,
    /// How many of them were acknowledged. The others were written by a process that was killed, and may vanish until
    /// the folder has been opened again.
    pub acknowledged: BTreeMap<u16, usize>,
}

/// What a session applies.
#[derive(Clone, Copy)]
pub struct Workload {
    pub operations: u64,
    pub op: fn(&mut Rng, u64) -> Op,
}

pub struct Session {
    snapshots: Vec<SimDisk>,
    cells: BTreeMap<u16, CellLife>,
    /// How many operations of each cell are acknowledged, and after how many changes of the disk that began.
    acknowledged: Vec<(usize, BTreeMap<u16, usize>)>,
    pub flushes: u64,
    pub merges: u64,
    /// Log segments that reuse the file of an older one.
    pub recycled: u64,
}

/// What a recovery found.
pub struct Recovered {
    pub states: BTreeMap<u16, State>,
    /// How many operations of each cell were found.
    pub lengths: BTreeMap<u16, usize>,
}

/// A hash of a cell's state.
pub fn fingerprint(state: &State) -> u64 {
    let mut hasher = xxhash_rust::xxh3::Xxh3Default::new();
    state.hash(&mut hasher);
    hasher.finish()
}

impl Session {
    /// Opens a folder, applies operations, and records both.
    pub fn live(
        disk: &SimDisk,
        past: &Past,
        options: &Options,
        workload: Workload,
        rng: &mut Rng,
    ) -> Session {
        let recorder =
            Arc::new(Recorder { disk: disk.clone(), snapshots: Mutex::new(vec![disk.snapshot(0)]) });
        let mut session = Session {
            snapshots: Vec::new(),
            cells: BTreeMap::new(),
            acknowledged: vec![(0, past.acknowledged.clone())],
            flushes: 0,
            merges: 0,
            recycled: 0,
        };
        for (cell, ops) in &past.ops {
            let applied_at = vec![0; ops.len()];
            session.cells.insert(*cell, CellLife { ops: ops.clone(), applied_at, ..CellLife::default() });
        }
        let tapped = Tapped::new(disk.clone(), Arc::clone(&recorder) as Arc<dyn Tap>);
        let mut server = Server::open(Arc::new(tapped), options).expect("recovers");
        let seen = past.ops.iter().map(|(cell, ops)| (*cell, ops.len())).collect();
        session.acknowledged.push((recorder.changes(), seen));
        let mut serial = past.ops.values().map(|ops| ops.len() as u64).sum::<u64>() << 8;
        session.work(&mut server, &recorder, workload, &mut serial, rng);
        for stats in server.engines.iter().map(|engine| engine.stats()) {
            session.flushes += stats.flushes;
            session.merges += stats.compactions;
        }
        session.recycled = server.log.stats().segments_recycled;
        if rng.u32(..4) == 0 {
            server.log.close().expect("no fault");
        }
        session.snapshots = std::mem::take(&mut *recorder.snapshots.lock().expect("nobody panics"));
        for cell in session.cells.values_mut() {
            let mut state = State::default();
            for length in 0..=cell.ops.len() {
                if length > 0 {
                    state.apply(&cell.ops[length - 1]);
                }
                cell.prefixes.entry(fingerprint(&visible(&state))).or_default().push(length);
            }
        }
        session
    }

    fn work(
        &mut self,
        server: &mut Server,
        recorder: &Recorder,
        workload: Workload,
        serial: &mut u64,
        rng: &mut Rng,
    ) {
        for _ in 0..workload.operations {
            let op = (workload.op)(rng, *serial);
            *serial += 1;
            while server.engine(op.slot).admits().is_err() {
                assert!(server.step(rng), "only a backlog refuses, and there is work to end it");
            }
            server.apply(&op);
            let cell = self.cells.entry(op.slot.cell()).or_default();
            cell.ops.push(op);
            cell.applied_at.push(recorder.changes());
            match rng.u32(..10) {
                // Periodic durability writes without a sync.
                0 | 1 => {
                    server.append();
                    server.log.write().expect("no fault");
                }
                2..4 => {
                    server.commit().expect("no fault");
                    let all = self.cells.iter().map(|(cell, session)| (*cell, session.ops.len()));
                    self.acknowledged.push((recorder.changes(), all.collect()));
                    if rng.u32(..4) == 0 {
                        server.log.note_sync().expect("no fault");
                    }
                }
                4..8 => {
                    server.step(rng);
                }
                8 if rng.u32(..8) == 0 => {
                    // Many small tables, so that they are merged.
                    server.engines.iter_mut().for_each(|engine| engine.freeze_all());
                    server.step(rng);
                }
                _ => {
                    for _ in 0..rng.usize(..8) {
                        server.step(rng);
                    }
                }
            }
        }
    }

    /// How many changes the disk has seen.
    pub fn changes(&self) -> usize {
        self.snapshots.len() - 1
    }

    /// The disk after this many changes, before anything is lost.
    pub fn disk_after(&self, changes: usize, seed: u64) -> SimDisk {
        self.snapshots[changes].snapshot(seed)
    }

    /// Opens a folder after a failure that followed this many changes of the session, and checks everything that is
    /// promised.
    pub fn recover(&self, cut: usize, disk: &SimDisk, options: &Options) -> Result<Recovered, String> {
        let mut server = Server::open(Arc::new(disk.clone()), options).map_err(|error| error.to_string())?;
        if !server.report.damaged_slots.is_empty() || server.report.damaged_log_places > 0 {
            return Err(format!("a power loss looks like damage: {:?}", server.report));
        }
        let paths = disk.paths();
        let files = paths.iter().filter(|path| path.ends_with(".sst")).count() as u64;
        let tables: u64 = server.engines.iter().map(|engine| engine.stats().tables).sum();
        if files != tables {
            return Err(format!("{files} files for {tables} tables"));
        }
        let states = dump(&mut server).map_err(|error| format!("{error:?}"))?;
        let lengths = self.lengths(cut, &states)?;
        Ok(Recovered { states, lengths })
    }

    fn acknowledged_at(&self, cut: usize) -> &BTreeMap<u16, usize> {
        &self.acknowledged[self.acknowledged.partition_point(|(at, _)| *at <= cut) - 1].1
    }

    /// How many operations a cell shows, if a failure at this point may leave it so.
    fn length(&self, cut: usize, cell: u16, shown: u64) -> Option<usize> {
        let (least, most) = self.bounds(cut, cell)?;
        let fitting = self.cells[&cell].prefixes.get(&shown).into_iter().flatten();
        fitting.copied().filter(|length| (least..=most).contains(length)).max()
    }

    /// The fewest and the most operations of a cell that recovery may find; `None` if the cell was never written.
    fn bounds(&self, cut: usize, cell: u16) -> Option<(usize, usize)> {
        let session = self.cells.get(&cell)?;
        let least = self.acknowledged_at(cut).get(&cell).copied().unwrap_or(0);
        // An operation that was applied when the disk had seen all these changes is in none of them.
        let most = session.applied_at.partition_point(|at| *at == 0 || *at < cut).max(least);
        Some((least, most))
    }

    /// Whether a failure at this point may leave all cells so.
    pub fn allows(&self, cut: usize, shown: &BTreeMap<u16, u64>) -> bool {
        let nothing = fingerprint(&State::default());
        shown.iter().all(|(&cell, &shown)| match self.cells.contains_key(&cell) {
            true => self.length(cut, cell, shown).is_some(),
            false => shown == nothing,
        })
    }

    /// How many operations of each cell these states show.
    fn lengths(&self, cut: usize, states: &BTreeMap<u16, State>) -> Result<BTreeMap<u16, usize>, String> {
        let mut lengths = BTreeMap::new();
        for (cell, state) in states {
            let Some((least, most)) = self.bounds(cut, *cell) else {
                if *state != State::default() {
                    return Err(format!("cell {cell} was never written and holds {}", show(state)));
                }
                continue;
            };
            let Some(length) = self.length(cut, *cell, fingerprint(state)) else {
                let session = &self.cells[cell];
                return Err(format!(
                    "cell {cell}: no prefix of {least} to {most} operations (of {}) gives this, but {:?} would:\n{}",
                    session.ops.len(),
                    session.prefixes.get(&fingerprint(state)),
                    show(state),
                ));
            };
            lengths.insert(*cell, length);
        }
        Ok(lengths)
    }

    /// What the next session needs to know, after a failure and a recovery that found this many operations.
    pub fn past(&self, cut: usize, lengths: &BTreeMap<u16, usize>) -> Past {
        let kept = |(cell, length): (&u16, &usize)| (*cell, self.cells[cell].ops[..*length].to_vec());
        Past { ops: lengths.iter().map(kept).collect(), acknowledged: self.acknowledged_at(cut).clone() }
    }
}
