//! Takes one cluster through the phases.

use crate::{
    cluster::{NAMESPACE, RecoveryCluster, SPARE},
    copy::{Copied, CopyWatch, GAUGE_AGE, time_files},
    latency::{DOWN, Period, Timeline, quantiles_ms},
    load::{FullLoad, KEY_BYTES, Keyspace, light_load, stop_all},
    options::{Options, Phase},
    restart,
    targets::{Targets, print_goal},
};
use anyhow::{Context, Result};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    thread,
    time::{Duration, Instant},
};

/// The sum of a server's default budgets.
const MEMORY_MIB: f64 = 640.0;
/// Servers that write less in [`GAUGE_AGE`] have finished their compactions.
const QUIET_BYTES: u64 = 1 << 20;

/// What a return has cost.
#[derive(Clone, Copy)]
pub struct CatchUp {
    pub seconds: f64,
    /// The extra bytes that the other servers have read for each missed byte.
    pub read_ratio: f64,
}

/// The figures that are compared between clusters.
#[derive(Default)]
pub struct Findings {
    pub catch_up: Option<CatchUp>,
    pub copies: BTreeMap<Phase, Copied>,
    pub files_mb_per_s: Option<f64>,
    pub timeline: Option<Timeline>,
}

struct Trial<'a> {
    cluster: RecoveryCluster,
    keyspaces: [Keyspace; 2],
    /// The first master of the namespace. Clients use the others.
    failing: usize,
    others: [usize; 2],
    options: &'a Options,
    targets: &'a mut Targets,
    findings: Findings,
}

pub fn run(
    program: &Path,
    keyspaces: [Keyspace; 2],
    phases: &BTreeSet<Phase>,
    options: &Options,
    targets: &mut Targets,
) -> Result<Findings> {
    let began = Instant::now();
    let cluster = RecoveryCluster::with_members(program, SPARE, vec![options.shards_flag()], None)?;
    keyspaces.iter().try_for_each(|it| it.fill(cluster.ports, SPARE))?;
    settle(&cluster)?;
    println!(
        "loaded in {:.0} s, with up to {} MiB",
        began.elapsed().as_secs_f64(),
        cluster.take_peak_bytes()? >> 20
    );
    let failing = cluster.ports.master()?;
    let others = [1, 2].map(|step| (failing + step) % SPARE);
    let mut trial =
        Trial { cluster, keyspaces, failing, others, options, targets, findings: Findings::default() };
    if phases.contains(&Phase::Return) || phases.contains(&Phase::LostDisk) {
        trial.under_full_load(phases)?;
    }
    if phases.contains(&Phase::Rebuild) {
        trial.beside_light_load(Phase::Rebuild, |it| it.lose_disk(true).and_then(|()| it.bring_back()))?;
    }
    if phases.contains(&Phase::Restart) {
        settle(&trial.cluster)?;
        restart::run(&mut trial.cluster, keyspaces[1], trial.targets)?;
        trial.check_memory(Phase::Restart)?;
    }
    // A move needs the fourth server.
    if phases.contains(&Phase::Join) || phases.contains(&Phase::Move) {
        trial.beside_light_load(Phase::Join, Trial::join)?;
    }
    if phases.contains(&Phase::Move) {
        trial.beside_light_load(Phase::Move, Trial::move_namespace)?;
    }
    (0..=SPARE).try_for_each(|server| trial.cluster.kill(server))?;
    Ok(trial.findings)
}

/// Waits for the end of an unfinished copy, and up to a minute for compactions.
fn settle(cluster: &RecoveryCluster) -> Result<()> {
    cluster.wait_for("stable", 0)?;
    let (began, written) = (Instant::now(), || cluster.io_bytes("wchar", &[0, 1, 2, SPARE]));
    loop {
        let before = written()?;
        thread::sleep(GAUGE_AGE);
        if written()? - before < QUIET_BYTES || began.elapsed().as_secs() >= 60 {
            return Ok(());
        }
    }
}

impl Trial<'_> {
    fn read_mb(&self) -> Result<f64> {
        Ok(self.cluster.io_bytes("rchar", &self.others)? as f64 / 1e6)
    }

    fn check_memory(&mut self, phase: Phase) -> Result<()> {
        let peak_mib = self.cluster.take_peak_bytes()? as f64 / f64::from(1 << 20);
        self.targets.at_most(&format!("{}: peak memory in MiB", phase.name()), peak_mib, MEMORY_MIB);
        Ok(())
    }

    fn note_copy(&mut self, phase: Phase, copied: Copied) -> Result<()> {
        println!("{}: {copied}", phase.name());
        self.findings.copies.insert(phase, copied);
        self.check_memory(phase)
    }

    fn under_full_load(&mut self, phases: &BTreeSet<Phase>) -> Result<()> {
        let load = FullLoad::start(self.cluster.ports, self.keyspaces, self.others, self.options.rate);
        let (began, read_mb) = (Instant::now(), self.read_mb()?);
        thread::sleep(Duration::from_secs(self.options.healthy));
        let usual_mb_per_s = (self.read_mb()? - read_mb) / began.elapsed().as_secs_f64();
        let mut periods = vec![("healthy", began..Instant::now())];
        if phases.contains(&Phase::Return) {
            periods.extend(self.absence(&load, usual_mb_per_s)?);
        }
        if phases.contains(&Phase::LostDisk) {
            self.lose_disk(false)?;
            let (began, copied) = (Instant::now(), self.bring_back()?);
            periods.push(("lost-disk", began..Instant::now()));
            self.note_copy(Phase::LostDisk, copied)?;
        }
        let (probes, pipelines) = load.stop();
        self.findings.timeline.insert(Timeline { periods, probes, pipelines }).report(self.targets);
        Ok(())
    }

    fn absence(&mut self, load: &FullLoad, usual_mb_per_s: f64) -> Result<[Period; 2]> {
        let (killed, away) = (Instant::now(), Duration::from_secs(self.options.down));
        self.cluster.kill(self.failing)?;
        let missed_mb = load.add_keys_for(away) as f64 * KEY_BYTES / 1e6;
        let (returned, read_mb) = (Instant::now(), self.read_mb()?);
        let Copied { seconds, is_complete, .. } = self.bring_back()?;
        thread::sleep(Duration::from_secs(self.options.after).saturating_sub(returned.elapsed()));
        let extra_mb = self.read_mb()? - read_mb - usual_mb_per_s * returned.elapsed().as_secs_f64();
        let text = format!(
            "return: {missed_mb:.1} MB missed, {} after {seconds:.1} s; the others read {extra_mb:.0} MB beyond their usual {usual_mb_per_s:.1} MB/s",
            if is_complete { "caught up" } else { "still behind" }
        );
        self.targets.require(is_complete, &text);
        let read_ratio = extra_mb.max(0.0) / missed_mb;
        print_goal("return: time to catch up / time away", seconds / away.as_secs_f64(), 0.33);
        print_goal("return: extra bytes read / missed bytes", read_ratio, 20.0);
        self.findings.catch_up = Some(CatchUp { seconds, read_ratio });
        self.check_memory(Phase::Return)?;
        Ok([(DOWN, killed..returned), ("return", returned..Instant::now())])
    }

    /// With `copies_files`, the server stops in good order, and its files are copied first.
    fn lose_disk(&mut self, copies_files: bool) -> Result<()> {
        let (server, ports) = (self.failing, self.cluster.ports);
        let (member, keys) = (ports.member(server)?, ports.stored_keys(server)?);
        if copies_files {
            self.cluster.stop(server);
            self.findings.files_mb_per_s = Some(time_files(&self.cluster.data(server), keys)?);
        } else {
            self.cluster.kill(server)?;
        }
        self.cluster.replace_disk(server, &member)
    }

    fn bring_back(&mut self) -> Result<Copied> {
        let watch = CopyWatch::begin(self.failing, 0, self.options.copy_limit);
        self.cluster.start(self.failing)?;
        watch.until_healthy(self.others[0], &self.cluster)
    }

    fn beside_light_load(&mut self, phase: Phase, copy: fn(&mut Self) -> Result<Copied>) -> Result<()> {
        settle(&self.cluster)?;
        let load = light_load(self.cluster.ports, self.keyspaces, self.others[0]);
        let (copied, samples) = (copy(self)?, stop_all(load));
        self.note_copy(phase, copied)?;
        let [median, p99, most] = quantiles_ms(&samples);
        println!("{}: SET takes {median:.1} ms, p99 {p99:.1}, longest {most:.0}", phase.name());
        self.targets.all_answered(&phase.name(), &samples);
        Ok(())
    }

    fn join(&mut self) -> Result<Copied> {
        self.cluster.start(SPARE)?;
        let address = self.cluster.ports.address(SPARE);
        let plan = self.cluster.command(0, &["cluster", "plan", "--add", &address, "--commit", "--wait"]);
        CopyWatch::begin(SPARE, 0, self.options.copy_limit).until_end_of(plan, &self.cluster)
    }

    fn move_namespace(&mut self) -> Result<Copied> {
        let ports = self.cluster.ports;
        let members = (0..=SPARE).map(|server| ports.member(server)).collect::<Result<Vec<_>>>()?;
        let mut owners = ports.owners()?;
        let target = members.iter().position(|it| !owners.contains(it)).context("all servers are owners")?;
        owners.pop();
        owners.push(members[target].clone());
        let command = self.cluster.command(0, &["namespace", "move", NAMESPACE, "--to", &owners.join(",")]);
        CopyWatch::begin(target, ports.stored_keys(target)?, self.options.copy_limit)
            .until_end_of(command, &self.cluster)
    }
}
