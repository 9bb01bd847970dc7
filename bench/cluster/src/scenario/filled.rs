//! Systems that have all their keys. Comparisons share them, because loading takes up to minutes.

use super::Bench;
use crate::{
    data::{Data, Size},
    load::Load,
    system::{Setup, System},
    topology::Access,
};
use anyhow::{Result, ensure};
use std::{
    fs,
    rc::Rc,
    thread,
    time::{Duration, Instant},
};

/// Loading reports its progress after this many keys.
const STEP_KEYS: u64 = 1_000_000;
/// The longest wait for the merges that follow a load.
const LONGEST_MERGES: Duration = Duration::from_secs(120);
/// After a start or a layout change, servers compare their clocks and their data for about this long.
const SETTLING: Duration = Duration::from_secs(5);

impl Bench {
    /// The running system with this setup and data. Starts and fills it if there is none.
    pub fn filled(&mut self, setup: Setup, data: Data) -> Result<Rc<System>> {
        if let Some(system) = self.running.iter().find(|system| (system.setup, system.data) == (setup, data))
        {
            return Ok(Rc::clone(system));
        }
        let system = Rc::new(self.start_with(setup, data)?);
        self.running.push(Rc::clone(&system));
        Ok(system)
    }

    /// Starts a system and writes each key once, unless its folder has the keys.
    pub fn start_with(&self, setup: Setup, data: Data) -> Result<System> {
        let began = Instant::now();
        let system = System::start(setup, data, &self.programs, &self.options, &self.data)?;
        if setup.topology().is_some() {
            let started = Instant::now();
            fill_clusters(&system)?;
            thread::sleep(SETTLING.saturating_sub(started.elapsed()));
        } else if !system.is_loaded() {
            fill(&system, &mut system.load(self.options.connections, &[])?)?;
            fs::write(system.loaded_mark(), "")?;
        }
        if matches!(setup, Setup::Zones(_) | Setup::ClockwiseNamespace) {
            thread::sleep(SETTLING.saturating_sub(began.elapsed()));
        }
        system.wait_until_quiet(if data.size == Size::Memory { 3 } else { 10 }, LONGEST_MERGES);
        if data.size != Size::Memory {
            eprintln!("  {} has {} keys after {:.0?}", setup.name(), data.keys, began.elapsed());
        }
        Ok(system)
    }
}

fn fill_clusters(system: &System) -> Result<()> {
    const CONNECTIONS: usize = 16;
    for route in system.routes(Access::Routed)?.chunks(1) {
        for &kind in system.data.kinds {
            let faults =
                system.load_along(route, CONNECTIONS, kind)?.fill(kind, 0..route[0].1.len() as u64)?;
            ensure!(faults.errors == 0, "{} errors while filling: {:?}", faults.errors, faults.first);
        }
    }
    Ok(())
}

fn fill(system: &System, load: &mut Load) -> Result<()> {
    let keys = system.data.keys;
    for &kind in system.data.kinds {
        for first in (0..keys).step_by(STEP_KEYS as usize) {
            let (began, before, end) = (Instant::now(), system.usage(), keys.min(first + STEP_KEYS));
            let faults = load.fill(kind, first..end)?;
            let name = system.setup.name();
            ensure!(faults.errors == 0, "{name}: {} errors while filling: {:?}", faults.errors, faults.first);
            if keys >= STEP_KEYS {
                let us = system.usage().since(&before).total_s() * 1e6 / (end - first) as f64;
                eprintln!(
                    "    {end} keys, the last step in {:.1?} with {us:.1} us for each key",
                    began.elapsed()
                );
            }
        }
    }
    Ok(())
}
