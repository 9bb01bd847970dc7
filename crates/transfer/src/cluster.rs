//! The servers of a cluster that a transfer talks to.

use crate::Result;
use clockwise_admin::{
    Credentials,
    client::{Client, connect},
};
use std::time::Duration;

/// How long failures are retried without any success, unless set otherwise.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// A running cluster.
#[derive(Clone, Debug)]
pub struct Cluster {
    servers: String,
    credentials: Credentials,
    patience: Duration,
}

impl Cluster {
    /// Connects to one of `servers`, which are separated by commas, and learns the addresses of the others.
    pub fn connect(servers: &str, credentials: &Credentials) -> Result<Cluster> {
        connect(servers, credentials)?;
        Ok(Cluster { servers: servers.to_owned(), credentials: credentials.clone(), patience: PATIENCE })
    }

    /// Sets how long failures are retried without any success.
    pub fn with_patience(self, patience: Duration) -> Cluster {
        Cluster { patience, ..self }
    }

    /// A new connection to a server that answers, for other commands.
    pub fn client(&self) -> Result<Client> {
        connect(&self.servers, &self.credentials)
    }
}
