//! `kubernetes`: the commands with which servers and the jobs of the Helm chart change StatefulSets.
//!
//! | file | contents |
//! |---|---|
//! | `connection` | HTTPS to the API server, with the pod's service account |
//! | `api` | the requests for one StatefulSet, its pods and its volume claims |
//! | `extra` | the second StatefulSet of the chart, for the pods that automatic scaling adds |
//! | `provider` | the provider of automatic scaling |
//! | `together` | the restart of all pods for another peer protocol |
//! | `zones` | the zones of the pods, which become racks |

mod api;
mod connection;
mod extra;
mod provider;
mod together;
pub mod zones;

use crate::out::{self, CommandResult};
use api::Api;
use clap::{Args, ValueEnum};
use connection::Connection;
use provider::Provider;
use std::io;

/// Flags of `kubernetes`.
#[derive(Args)]
pub struct Kubernetes {
    action: Action,
    /// The StatefulSet, in the namespace of this pod
    #[arg(long, value_name = "NAME")]
    statefulset: String,
    /// For `grow`: the least number of pods of both StatefulSets together
    #[arg(long, value_name = "N", default_value = "1")]
    at_least: u32,
    /// For `restart-together`: the new image
    #[arg(long, value_name = "IMAGE")]
    image: Option<String>,
    /// For `restart-together`: refuse an upgrade to this number of pods if there are more
    #[arg(long, value_name = "N")]
    servers: Option<u32>,
}

#[derive(Clone, Copy, ValueEnum)]
enum Action {
    /// Answer a request of automatic scaling on standard input
    Provider,
    /// Make or update NAME-extra, a copy of the StatefulSet for further pods
    Grow,
    /// Restart the pods of another peer protocol together, with a new image
    RestartTogether,
}

impl Kubernetes {
    /// Runs the action.
    pub fn run(self) -> CommandResult {
        let (connection, name) = (Connection::of_pod()?, &self.statefulset);
        out::done(match self.action {
            Action::Provider => {
                let request = serde_json::from_reader(io::stdin().lock())?;
                match Api::open(&connection, name) {
                    Ok(api) => Provider::new(&api, name, request).answer()?,
                    Err(why) => request.refuse(why)?,
                }
                .to_string()
            }
            Action::Grow => extra::grow(&connection, name, self.at_least)?,
            Action::RestartTogether => {
                let image = self.image.as_deref().ok_or("restart-together needs --image")?;
                together::restart(&connection, name, image, self.servers)?
            }
        })
    }
}
