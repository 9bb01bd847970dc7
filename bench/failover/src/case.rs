//! One fault of one system: its course, and its rows of the tables.

use crate::{
    deployment::{Deployment, Fault},
    jobs::{JobFigures, JobQueue},
    network::{HOSTS, Network},
    system::{System, data_client},
    writer::{History, Route, Writer},
};
use anyhow::{Result, ensure};
use std::{
    path::Path,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
    time::Duration,
};

pub const HEADER: &str = "\
| system | server is | pause, s | acknowledged writes | lost | healthy servers: longest wait, s | errors |
|---|---|--:|--:|--:|--:|--:|";
/// How long clients write before the fault, and after the system has recovered.
const MARGIN: Duration = Duration::from_secs(5);

#[derive(Clone, Copy)]
pub struct Case {
    pub number: u8,
    pub system: System,
    pub fault: Fault,
    pub outage: Duration,
}

pub struct Figures {
    /// The Sentinel client is first. The others are at healthy servers.
    histories: Vec<History>,
    lost: usize,
    jobs: Option<JobFigures>,
}

impl Case {
    pub fn measure(self, program: &Path, folder: &Path) -> Result<Figures> {
        let network = Network::create(self.number)?;
        let mut deployment = Deployment::start(self.system, network, program, folder)?;
        let victim = deployment.settle()?;
        // BullMQ sends no `WAIT`.
        let has_jobs =
            self.system != System::RedisWait && matches!(self.fault, Fault::Killed | Fault::CutOff);
        let queue = has_jobs.then(|| JobQueue::start(network, victim, folder)).transpose()?;
        let mut routes = vec![Route::Sentinel(victim)];
        // The replicas of Redis take no writes.
        if self.system == System::Clockwise {
            routes.extend((0..HOSTS).filter(|host| *host != victim).map(Route::Fixed));
        }
        let is_over = &AtomicBool::new(false);
        let histories: Vec<History> = thread::scope(|scope| {
            let start = |route| scope.spawn(move || Writer::new(self.system, network, route).run(is_over));
            let writers = Vec::from_iter(routes.into_iter().map(start));
            let result = self.fail_and_recover(&mut deployment, victim);
            is_over.store(true, Relaxed);
            result
                .map(|()| writers.into_iter().map(|it| it.join().expect("a writer does not panic")).collect())
        })?;
        let jobs = queue.map(JobQueue::finish).transpose()?;
        let mut reader = data_client(network, deployment.settle()?)?;
        let mut lost = 0;
        for history in &histories {
            ensure!(!history.acknowledged.is_empty(), "no write was acknowledged");
            lost += history.lost(&reader.list(&["LRANGE", &history.key, "0", "-1"])?);
        }
        Ok(Figures { histories, lost, jobs })
    }

    fn fail_and_recover(self, deployment: &mut Deployment, victim: usize) -> Result<()> {
        thread::sleep(MARGIN);
        ensure!(deployment.settle()? == victim, "the master has changed without a fault");
        deployment.inflict(self.fault, victim)?;
        thread::sleep(self.outage);
        deployment.heal(self.fault, victim)?;
        deployment.settle()?;
        thread::sleep(MARGIN);
        Ok(())
    }

    /// Prints the row of the writes, and adds that of the jobs. It is an error if Clockwise has lost either.
    pub fn report(
        self,
        Figures { histories, lost, jobs }: &Figures,
        job_rows: &mut Vec<String>,
    ) -> Result<()> {
        let (system, fault, pause_s) =
            (self.system.label(), self.fault.label(), histories[0].pause.as_secs_f64());
        let acknowledged: usize = histories.iter().map(|it| it.acknowledged.len()).sum();
        let errors: usize = histories[1..].iter().map(|it| it.errors).sum();
        let wait = histories[1..].iter().map(|it| it.pause).max();
        let healthy = wait.map_or("|".to_owned(), |wait| format!("{:.2} | {errors}", wait.as_secs_f64()));
        println!("| {system} | {fault} | {pause_s:.2} | {acknowledged} | {lost} | {healthy} |");
        job_rows.extend(jobs.iter().map(|jobs| format!("| {system} | {fault} | {jobs} |")));
        if self.system == System::Clockwise {
            ensure!(*lost == 0, "acknowledged writes are lost");
            ensure!(jobs.as_ref().is_none_or(JobFigures::is_complete), "jobs are lost or not completed");
        }
        Ok(())
    }
}
