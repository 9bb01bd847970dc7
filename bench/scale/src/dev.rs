//! The cluster: `clockwise dev --autoscale`.

use crate::{SERVERS, load::TIMEOUT};
use anyhow::{Context, Result};
use harness::{
    client::Client,
    launcher::{Servers, clockwise_binary},
};
use serde_json::Value;
use std::{
    path::{Path, PathBuf},
    process::Command,
};
use tempfile::TempDir;

/// A running cluster. Dropping it stops the servers, then removes their data.
pub struct Dev {
    program: PathBuf,
    port: u16,
    _servers: Servers,
    _folder: TempDir,
}

impl Dev {
    /// Starts the cluster. `operations` is the target load of one server, per second.
    pub fn start(program: Option<&Path>, port: u16, operations: u32) -> Result<Dev> {
        let program = clockwise_binary(program, "release").context("clockwise")?;
        let folder = TempDir::with_prefix("scale-bench-")?;
        let mut servers = Servers::new(folder.path());
        let (min, max) = SERVERS;
        // All servers share one machine, so its CPU load cannot tell how many there should be.
        let line = format!(
            "--autoscale --min {min} --max {max} -- \
             --autoscale-operations {operations} --autoscale-cpu 95 --autoscale-cool-down-ms 60000"
        );
        servers.start_dev(&program, port, &line.split(' ').collect::<Vec<_>>())?;
        servers.wait_until_ready(port, |_| Ok(())).context("the cluster does not start")?;
        Ok(Dev { program, port, _servers: servers, _folder: folder })
    }

    /// The cluster ports of the members, from any server that runs.
    pub fn members(&self) -> Result<Vec<u16>> {
        let ask = |port: u16| {
            let status = Client::connect(port, TIMEOUT).ok()?.must(&["CW.STATUS"]).ok()?;
            let status: Value = serde_json::from_str(&status).ok()?;
            let port =
                |member: &Value| member["addresses"]["cluster"].as_str()?.rsplit(':').next()?.parse().ok();
            status["members"].as_array()?.iter().map(port).collect::<Option<Vec<u16>>>()
        };
        let mut answers = (self.port..self.port + SERVERS.1 as u16).filter_map(ask);
        answers.find(|members| !members.is_empty()).context("no server answers")
    }

    /// What automatic scaling has decided, and why.
    pub fn explain(&self) -> String {
        let server = format!("127.0.0.1:{}", self.port);
        match Command::new(&self.program).args(["autoscale", "explain", "--server", &server]).output() {
            Ok(output) => String::from_utf8_lossy(&output.stdout).into_owned(),
            Err(error) => error.to_string(),
        }
    }
}
