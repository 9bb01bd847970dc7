//! Measures how long each step of an engine occupies its shard's thread. The engine is responsible for the CPU time of
//! the thread. Wall time also includes other work of the machine.
//!
//! If a hypervisor takes a processor away from a virtual machine, that time counts as CPU time of the running thread.
//! Steps that are too long only because of this are counted separately.

use crate::threads::{Shared, Snapshot};
use anyhow::{Context, Result, anyhow};
use harness::{process::thread_cpu, stats::Histogram};
use std::{
    fmt::Write as _,
    fs,
    sync::Arc,
    time::{Duration, Instant},
};

/// CPU time above which a step is too long.
pub const LONGEST_CPU: Duration = Duration::from_millis(5);
/// Wall time above which a step is listed.
pub const LISTED_WALL: Duration = Duration::from_millis(20);
/// How many steps are listed. All steps are counted.
const LISTED: usize = 12;
/// Time between two readings of the processor time that interrupts and the hypervisor took.
const LOST_CPU_INTERVAL: Duration = Duration::from_millis(100);
/// The unit of `/proc/stat`.
const CLOCK_TICK: Duration = Duration::from_millis(10);

/// A call into the engine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    /// A lookup.
    Get,
    /// A put.
    Apply,
    /// A slot is dropped.
    DropSlot,
    /// A scan begins.
    Scan,
    /// Changes are taken for the log.
    TakeBatch,
    /// Notices are taken for the log.
    TakeFlushed,
    /// Jobs are taken.
    TakeJobs,
    /// A job's result is given back.
    JobDone,
    /// The log reports.
    Durable,
    /// A second has passed.
    Tick,
    /// A checkpoint begins.
    Checkpoint,
}

const ALL: [Step; 11] = [
    Step::Get,
    Step::Apply,
    Step::DropSlot,
    Step::Scan,
    Step::TakeBatch,
    Step::TakeFlushed,
    Step::TakeJobs,
    Step::JobDone,
    Step::Durable,
    Step::Tick,
    Step::Checkpoint,
];

/// A step that is listed.
struct SlowStep {
    step: Step,
    at: Duration,
    cpu: Duration,
    wall: Duration,
    ran: String,
}

/// The measured times, by kind of step.
pub struct Steps {
    shared: Arc<Shared>,
    began: Instant,
    cpu: Vec<Histogram>,
    wall: Vec<Histogram>,
    /// The steps with the most CPU time.
    worst: Vec<SlowStep>,
    /// The steps with the most wall time, if it is above [`LISTED_WALL`].
    pauses: Vec<SlowStep>,
    too_long: u64,
    /// Steps that were too long only because the hypervisor took processors away.
    stolen: u64,
    paused: u64,
    before: Snapshot,
    /// How long the thread had waited for a processor when the turn began.
    delayed: Duration,
    lost: LostCpu,
    lost_at: Instant,
}

/// Processor time that went to no thread, as `/proc/stat` counts it.
#[derive(Clone, Copy, Default)]
struct LostCpu {
    by_interrupts: Duration,
    by_hypervisor: Duration,
}

impl Steps {
    /// An empty list of measurements. `shared` belongs to the threads around the engine.
    pub fn new(shared: Arc<Shared>) -> Steps {
        Steps {
            shared,
            began: Instant::now(),
            cpu: vec![Histogram::default(); ALL.len()],
            wall: vec![Histogram::default(); ALL.len()],
            worst: Vec::new(),
            pauses: Vec::new(),
            too_long: 0,
            stolen: 0,
            paused: 0,
            before: Snapshot::default(),
            delayed: Duration::ZERO,
            lost: lost().unwrap_or_default(),
            lost_at: Instant::now(),
        }
    }

    /// Called when a turn of the shard's loop begins. The report of a step lists the work that other threads have done
    /// since then.
    pub fn begin_turn(&mut self) {
        self.before = self.shared.activity().snapshot();
        self.delayed = run_delay().unwrap_or_default();
        if self.lost_at.elapsed() > LOST_CPU_INTERVAL {
            (self.lost, self.lost_at) = (lost().unwrap_or_default(), Instant::now());
        }
    }

    /// Runs a step and measures it.
    pub fn measure<R>(&mut self, step: Step, work: impl FnOnce() -> R) -> R {
        let (began, cpu_began) = (Instant::now(), thread_cpu());
        let result = work();
        let (cpu, wall) = (thread_cpu().saturating_sub(cpu_began), began.elapsed());
        self.cpu[step as usize].record(cpu);
        self.wall[step as usize].record(wall);
        if cpu > LONGEST_CPU {
            let stolen = self.lost_since().by_hypervisor;
            *(if cpu.saturating_sub(stolen) > LONGEST_CPU {
                &mut self.too_long
            } else {
                &mut self.stolen
            }) += 1;
        }
        self.paused += u64::from(wall > LISTED_WALL);
        let at_least =
            |list: &[SlowStep], of: fn(&SlowStep) -> Duration| list.last().map(of).unwrap_or_default();
        if self.worst.len() < LISTED || cpu > at_least(&self.worst, |slow| slow.cpu) {
            let slow = self.slow(step, began, cpu, wall);
            insert(&mut self.worst, slow, |slow| slow.cpu);
        }
        if wall > LISTED_WALL
            && (self.pauses.len() < LISTED || wall > at_least(&self.pauses, |slow| slow.wall))
        {
            let slow = self.slow(step, began, cpu, wall);
            insert(&mut self.pauses, slow, |slow| slow.wall);
        }
        result
    }

    fn slow(&self, step: Step, began: Instant, cpu: Duration, wall: Duration) -> SlowStep {
        let mut ran = self.before.until(&self.shared.activity().snapshot());
        if wall > LISTED_WALL {
            let waited = run_delay().unwrap_or_default().saturating_sub(self.delayed);
            write!(ran, "; waited {} ms for a processor in this turn", waited.as_millis())
                .expect("a string grows");
        }
        if cpu > LONGEST_CPU {
            let LostCpu { by_interrupts, by_hypervisor } = self.lost_since();
            let (interrupts, hypervisor) = (by_interrupts.as_millis(), by_hypervisor.as_millis());
            let since = self.lost_at.elapsed().as_millis();
            write!(ran, "; in {since} ms interrupts took {interrupts} ms, the hypervisor {hypervisor} ms")
                .expect("a string grows");
        }
        SlowStep { step, at: began - self.began, cpu, wall, ran }
    }

    fn lost_since(&self) -> LostCpu {
        let now = lost().unwrap_or_default();
        LostCpu {
            by_interrupts: now.by_interrupts.saturating_sub(self.lost.by_interrupts),
            by_hypervisor: now.by_hypervisor.saturating_sub(self.lost.by_hypervisor),
        }
    }

    /// How many steps took too much CPU time.
    pub fn too_long(&self) -> u64 {
        self.too_long
    }

    /// The CPU time of the longest step.
    pub fn longest_cpu(&self) -> Duration {
        self.cpu.iter().map(Histogram::max).max().unwrap_or_default()
    }

    /// All measurements as tables.
    pub fn to_markdown(&self) -> String {
        let mut text = "| step | count | CPU p50 us | p99 us | p99.99 us | most ms | wall p99 us | p99.99 us | most ms |\n\
                        |---|--:|--:|--:|--:|--:|--:|--:|--:|\n"
            .to_owned();
        for step in ALL {
            let (cpu, wall) = (&self.cpu[step as usize], &self.wall[step as usize]);
            if cpu.count() > 0 {
                writeln!(
                    text,
                    "| {step:?} | {} | {:.1} | {:.1} | {:.0} | {:.2} | {:.1} | {:.0} | {:.2} |",
                    cpu.count(),
                    cpu.quantile_us(0.5),
                    cpu.quantile_us(0.99),
                    cpu.quantile_us(0.9999),
                    ms(cpu.max()),
                    wall.quantile_us(0.99),
                    wall.quantile_us(0.9999),
                    ms(wall.max()),
                )
                .expect("a string grows");
            }
        }
        if self.stolen > 0 {
            writeln!(text, "\n{} steps would have been too long by what the hypervisor took", self.stolen)
                .expect("a string grows");
        }
        text.push_str("\nMost CPU time:\n");
        list(&mut text, &self.worst);
        if self.paused > 0 {
            writeln!(text, "\n{} steps took over {LISTED_WALL:?} of wall time; the longest:", self.paused)
                .expect("a string grows");
            list(&mut text, &self.pauses);
        }
        text
    }
}

fn insert(list: &mut Vec<SlowStep>, slow: SlowStep, by: fn(&SlowStep) -> Duration) {
    let place = list.partition_point(|other| by(other) >= by(&slow));
    list.insert(place, slow);
    list.truncate(LISTED);
}

fn list(text: &mut String, slow: &[SlowStep]) {
    for SlowStep { step, at, cpu, wall, ran } in slow {
        let (cpu, wall, at) = (ms(*cpu), ms(*wall), at.as_secs_f64());
        writeln!(text, "- {step:?} at {at:.1} s: {cpu:.2} ms of CPU, {wall:.2} ms; ran: {ran}")
            .expect("a string grows");
    }
}

fn ms(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1e3
}

/// How long this thread has been ready to run without getting a processor.
fn run_delay() -> Result<Duration> {
    let text = fs::read_to_string("/proc/thread-self/schedstat")?;
    let nanoseconds = text.split_whitespace().nth(1).context("there is no such field")?;
    Ok(Duration::from_nanos(nanoseconds.parse()?))
}

fn lost() -> Result<LostCpu> {
    let text = fs::read_to_string("/proc/stat")?;
    let fields: Vec<u32> =
        text.lines().next().unwrap_or_default().split_whitespace().skip(1).flat_map(str::parse).collect();
    match fields[..] {
        [_, _, _, _, _, hard, soft, steal, ..] => {
            Ok(LostCpu { by_interrupts: CLOCK_TICK * (hard + soft), by_hypervisor: CLOCK_TICK * steal })
        }
        _ => Err(anyhow!("/proc/stat is not as expected")),
    }
}
