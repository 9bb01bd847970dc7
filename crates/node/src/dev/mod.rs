//! `dev`: a whole cluster on this machine, each server a process of its own.
//!
//! Starts the servers of a folder, forms a cluster if there is none yet, says when it is ready, and stops all servers
//! when `dev` itself is stopped. If a server has lost its data folder, the others rebuild its data. When a server ends,
//! `dev` prints the command that starts it again, or starts it itself with `--restart`. Servers that `dev` started
//! never outlive it: they stop when the pipe to their standard input closes.

mod certificates;
mod cluster;
mod orders;
mod place;
mod plan;
mod process;
mod refill;
mod scaling;
mod shape;
mod shell;
mod watch;
mod welcome;

use crate::{
    flags::{Password, parse_namespace},
    out::{self, CommandResult},
};
use clap::Args;
use clockwise::{
    settings::DurabilityName,
    system::signals::{self, Hangup},
};
use cluster::DevCluster;
pub use orders::DevProvider;
use place::DevFolder;
use plan::DevPlan;
use shape::ShapeFlags;
use std::{ffi::OsString, path::PathBuf, process::ExitCode, sync::mpsc, time::Instant};

/// Flags of `dev`.
#[derive(Args)]
pub struct Dev {
    #[command(flatten)]
    shape: ShapeFlags,
    /// Add servers when the load grows, and remove them when it falls
    #[arg(long, conflicts_with = "data_centres")]
    autoscale: bool,
    /// Least number of servers with --autoscale [default: --servers]
    #[arg(long, value_name = "N", requires = "autoscale")]
    min: Option<u16>,
    /// Highest number of servers with --autoscale [default: twice --servers]
    #[arg(long, value_name = "N", requires = "autoscale")]
    max: Option<u16>,
    /// Folder of the cluster; made if it is not there. On the same folder the data comes back
    #[arg(long, value_name = "DIR", default_value = "clockwise-data")]
    data: PathBuf,
    /// Make this namespace, and serve it without a login 2000 below each cluster port [default: none, or that of the folder]
    #[arg(long, value_name = "NAME", value_parser = parse_namespace)]
    namespace: Option<String>,
    /// Acknowledge a write after the sync of its log, or at once and sync from time to time
    #[arg(long, value_name = "WHEN", default_value = "sync", ignore_case = true)]
    durability: DurabilityName,
    /// Shard threads of each server [default: cores / servers]
    #[arg(long, value_name = "N")]
    shards: Option<usize>,
    /// Start a server again when it ends
    #[arg(long)]
    restart: bool,
    /// Show the servers' logs here instead of writing them to files
    #[arg(long)]
    verbose: bool,
    /// Serve clients only with TLS, with a certificate from a CA that is made in the folder
    #[arg(long)]
    tls: bool,
    #[command(flatten)]
    password: Password,
    /// Further flags for every server, as of `clockwise start`. They win over --shards and --durability
    #[arg(last = true, value_name = "FLAGS")]
    more: Vec<OsString>,
}

impl Dev {
    /// Runs the cluster until SIGTERM, SIGINT, or the end of its last server.
    pub fn run(mut self) -> CommandResult {
        let began = Instant::now();
        let place = DevFolder::open(&self.data)?;
        self.namespace = self.namespace.or(place.namespace()?);
        let planned = place.shape(&self.shape).and_then(|shape| {
            let plan = DevPlan::new(&place, shape, &self)?;
            plan.check_ports().map(|()| (shape, plan))
        });
        let (shape, mut plan) = planned.inspect_err(|_| place.undo())?;
        plan.claim_sentinel_ports().iter().for_each(|warning| crate::out::complain(warning));
        place.keep(shape, plan.password())?;
        if let Some(certificates) = &plan.certificates {
            certificates.keep(&place)?;
        }
        if self.autoscale {
            place.make_provider(&plan.program)?;
        }
        let (send, stop) = mpsc::channel();
        signals::on_stop(Hangup::Stops, move |_| {
            // The receiver is gone only when all servers have stopped.
            let _ = send.send(());
        })?;
        let mut cluster = DevCluster::start(&plan, self.verbose, stop)?;
        cluster.become_ready()?;
        if let Some(name) = self.namespace.as_ref()
            && !cluster.stopping
        {
            cluster.make_namespace(name)?;
            place.keep_namespace(name)?;
        }
        if cluster.stopping {
            return Ok(ExitCode::SUCCESS);
        }
        // The servers run even if this text cannot be printed.
        let _ = out::line(plan.welcome(
            &cluster.pids(),
            began.elapsed(),
            self.verbose,
            cluster.default_is_admin(),
        ));
        Ok(if cluster.watch(self.restart) { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }
}
