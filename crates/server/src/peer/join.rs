//! A server that belongs to no cluster tells the members at its seeds that it waits to be added.

use super::{channel::Channel, handshake, refusal::Refusal};
use crate::{
    limits::{HANDSHAKE_MS, JOIN_AGAIN_MS},
    state::{Shared, cluster::resolve},
};
use clockwise_wire::peer::Hello;
use std::{collections::BTreeSet, net::SocketAddr, sync::Arc, time::Duration};
use tokio::{
    net::TcpStream,
    time::{sleep, timeout},
};

/// The number of different failures that are logged.
const REASONS: usize = 16;

/// Dials the seeds every few seconds, until this server belongs to a cluster.
pub(crate) async fn wait_to_be_added(shared: Arc<Shared>) {
    let mut logged = BTreeSet::new();
    while !shared.settings.seeds.is_empty() && shared.record().is_none() && !shared.lifecycle.stopping() {
        match ask_any_seed(&shared).await {
            Ok(member) => {
                if shared.joining.wants(Some((member.cluster, member.addresses.cluster)))
                    && let Some(advice) = shared.joining_advice()
                {
                    tracing::info!("{advice}");
                }
            }
            Err(why) => {
                shared.joining.wants(None);
                if logged.len() < REASONS && !logged.contains(&why) {
                    tracing::info!(%why, "no seed belongs to a cluster that this server could join; looking again");
                    logged.insert(why);
                }
            }
        }
        sleep(Duration::from_millis(JOIN_AGAIN_MS)).await;
    }
}

/// Asks the seeds in order until one member accepts the request. One is enough: the members together know all new servers.
async fn ask_any_seed(shared: &Shared) -> Result<Hello, String> {
    let mut last = String::new();
    for seed in &shared.settings.seeds {
        let places = match resolve(seed).await {
            Ok(places) => places,
            Err(error) => {
                last = format!("{seed}: {error}");
                continue;
            }
        };
        for place in places {
            match timeout(Duration::from_millis(HANDSHAKE_MS), announce(place, shared)).await {
                Ok(Ok(member)) => return Ok(member),
                Ok(Err(why)) => last = format!("{seed}: {why}"),
                Err(_) => last = format!("{seed}: no answer in {HANDSHAKE_MS} ms"),
            }
        }
    }
    Err(last)
}

async fn announce(place: SocketAddr, shared: &Shared) -> Result<Hello, Refusal> {
    let stream = TcpStream::connect(place).await?;
    Channel::dial(shared, stream, async |channel| handshake::ask_to_join(channel, shared).await).await
}
