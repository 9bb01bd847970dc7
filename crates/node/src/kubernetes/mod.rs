//! `kubernetes`: the commands with which servers and the jobs of the Helm chart change their StatefulSet.
//!
//! | file | contents |
//! |---|---|
//! | `connection` | HTTPS to the API server, with the pod's service account |
//! | `api` | the requests for one StatefulSet, its pods and its volume claims |
//! | `provider` | the provider of automatic scaling |
//! | `together` | the restart of all pods for another peer protocol |
//! | `zones` | the zones of the pods, which become racks |

mod api;
mod connection;
mod provider;
mod together;
pub mod zones;

use crate::out::{self, CommandResult};
use api::{Api, StatefulSet};
use clap::{Args, ValueEnum};
use provider::Provider;
use std::io;

/// Flags of `kubernetes`.
#[derive(Args)]
pub struct Kubernetes {
    action: Action,
    /// The StatefulSet, in the namespace of this pod
    #[arg(long, value_name = "NAME")]
    statefulset: String,
    /// The name of its template for volume claims
    #[arg(long, value_name = "NAME", default_value = "data")]
    volume: String,
    /// For `grow`: the least number of pods
    #[arg(long, value_name = "N", default_value = "1")]
    at_least: u32,
    /// For `restart-together`: the new image
    #[arg(long, value_name = "IMAGE")]
    image: Option<String>,
}

#[derive(Clone, Copy, ValueEnum)]
enum Action {
    /// Answer a request of automatic scaling on standard input
    Provider,
    /// Raise the number of pods
    Grow,
    /// Become a manager of the number of pods, so that the number stays when a manifest leaves it out
    TakeOver,
    /// Restart the pods of another peer protocol together, with a new image
    RestartTogether,
}

impl Kubernetes {
    /// Runs the action.
    pub fn run(self) -> CommandResult {
        let api = Api::of_pod(&self.statefulset, &self.volume)?;
        out::done(match self.action {
            Action::Provider => {
                Provider::new(&api, &self.statefulset, serde_json::from_reader(io::stdin().lock())?)
                    .answer()?
                    .to_string()
            }
            Action::Grow => format!("{} has {} pods", self.statefulset, api.grow_to(self.at_least)?),
            Action::TakeOver => api.take_over_replicas()?,
            Action::RestartTogether => {
                together::restart(&api, self.image.as_deref().ok_or("restart-together needs --image")?)?
            }
        })
    }
}
