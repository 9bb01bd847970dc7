//! Slows the last server of a cluster from outside.

use super::System;
use crate::topology::Slowness;
use anyhow::{Context, Result, ensure};
use harness::{
    launcher::{Servers, server_command},
    machine::find_program,
    process,
};
use rustix::process::Signal;
use std::{
    sync::mpsc::{self, RecvTimeoutError},
    thread,
    time::Duration,
};

/// What a sync or a round trip takes more.
const DELAY: Duration = Duration::from_millis(50);
/// A server that is short of CPU runs and stands still in turn, as in a container that uses up its quota.
const RUNS: Duration = Duration::from_millis(10);
const STANDS: Duration = Duration::from_millis(40);

impl System {
    /// Runs `work` while the last server is slow. A link stays slow afterwards.
    pub fn while_slow<T>(&self, slowness: Slowness, work: impl FnOnce() -> Result<T>) -> Result<T> {
        let pid = *self.servers.pids().last().context("no server runs")?;
        match slowness {
            Slowness::Cpu => thread::scope(|scope| {
                let (_working, ended) = mpsc::sync_channel::<()>(0);
                scope.spawn(move || {
                    while ended.recv_timeout(RUNS) == Err(RecvTimeoutError::Timeout) {
                        process::signal(pid, Signal::STOP);
                        thread::sleep(STANDS);
                        process::signal(pid, Signal::CONT);
                    }
                });
                work()
            }),
            Slowness::Disk => {
                let log = process::thread_named(pid, "log").context("the server has no thread `log`")?;
                let mut strace = server_command(&find_program("strace").context("strace is absent")?, "TERM");
                strace.args(["-p", &log.to_string(), "--trace=fdatasync"]);
                strace.arg(format!("--inject=fdatasync:delay_exit={}", DELAY.as_micros()));
                let mut tracer = Servers::new(&self.folder);
                tracer.spawn(&mut strace, "strace.log")?;
                tracer.retry(RUNS, || {
                    ensure!(process::field(&format!("/proc/{log}/status"), "TracerPid")? != 0, "not traced");
                    Ok(())
                })?;
                work()
            }
            Slowness::Link => {
                let relay = self.relay.as_ref().context("the server has no relay")?;
                relay.delay(DELAY);
                let result = work()?;
                ensure!(relay.connections() >= self.ports.len() - 1, "a link has bypassed the relay");
                Ok(result)
            }
        }
    }
}
