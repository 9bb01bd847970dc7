//! Restarts the pods of another peer protocol together, which a rolling update cannot do.
//!
//! The pods get the new image in place, so they keep their addresses. New pods would not find each other until DNS caches expire.
//!
//! Before a stop, each pod waits until it is safe to stop, and serves meanwhile. If all began that wait at once, some would find it
//! safe, and the rest would hold out without a quorum. So one pod goes ahead. While it lacks a quorum, no other is safe to stop, and
//! their waits all time out at the same moment.

use super::{
    api::{Api, StatefulSet},
    connection::ApiError,
};
use crate::out::{self, CommandResult};
use clockwise_wire::peer::PEER_VERSION;
use serde_json::Value;
use std::{thread::sleep, time::Duration};

/// The chart gives its pods this annotation. Those of releases before 0.7 lack it.
const PROTOCOL: &str = "clockwise/peer-protocol";
/// The name of the server's container.
const CONTAINER: &str = "clockwise";
/// A program that refuses the settings of its pod has ended after this time.
const TRIAL: Duration = Duration::from_secs(5);

struct Pod {
    ordinal: u32,
    name: String,
    has_image: bool,
    has_protocol: bool,
    /// Changes with each start of the container.
    container_id: Value,
    is_running: bool,
    is_ready: bool,
}

impl Pod {
    fn read(api: &Api, ordinal: u32, image: &str) -> Result<Option<Pod>, ApiError> {
        let Some(pod) = api.pod(ordinal)? else { return Ok(None) };
        let status = server_in(&pod["status"]["containerStatuses"]);
        Ok(Some(Pod {
            ordinal,
            name: pod["metadata"]["name"].as_str().unwrap_or_default().to_owned(),
            has_image: server_in(&pod["spec"]["containers"])["image"] == image,
            has_protocol: pod["metadata"]["annotations"][PROTOCOL].as_str()
                == Some(&PEER_VERSION.to_string()),
            container_id: status["containerID"].clone(),
            is_running: status["state"]["running"].is_object(),
            is_ready: status["ready"] == true,
        }))
    }

    /// Waits until the pod has another container, of which `holds` is true.
    fn await_restart(&self, api: &Api, image: &str, holds: fn(&Pod) -> bool) -> Result<(), ApiError> {
        let is_done = |now: Pod| now.container_id != self.container_id && holds(&now);
        while !Pod::read(api, self.ordinal, image)?.is_some_and(is_done) {
            api.pause();
        }
        Ok(())
    }
}

/// Other containers may have been injected.
fn server_in(containers: &Value) -> Value {
    containers
        .as_array()
        .into_iter()
        .flatten()
        .find(|it| it["name"] == CONTAINER)
        .cloned()
        .unwrap_or_default()
}

fn read_pods(api: &Api, image: &str) -> Result<Vec<Pod>, ApiError> {
    (0..api.replicas()?).filter_map(|ordinal| Pod::read(api, ordinal, image).transpose()).collect()
}

/// Returns when the pods that were ready are ready again.
pub(super) fn restart(api: &Api, image: &str) -> CommandResult<String> {
    let pods = read_pods(api, image)?;
    let old = Vec::from_iter(pods.iter().filter(|pod| !pod.has_protocol && !pod.has_image));
    let Some(first) = old.last() else { return Ok("no pod needs a restart".to_owned()) };
    // If a pod is down already, another one would cost the quorum.
    if pods.iter().all(|pod| pod.is_ready) {
        out::line(format!("{} restarts first, with {image}", first.name))?;
        api.set_image(first.ordinal, CONTAINER, image)?;
        first.await_restart(api, image, |_| true)?;
        sleep(TRIAL);
    }
    if let Some(pod) = read_pods(api, image)?.iter().find(|pod| pod.has_image && !pod.is_running) {
        let name = &pod.name;
        return Err(format!(
            "{image} does not run in the pod {name}, so the other pods stay as they are. `kubectl logs {name}` says why, and \
             `kubectl delete pod {name}` brings back the image of the StatefulSet"
        )
        .into());
    }
    out::line("the other pods restart when their wait before a stop has timed out, and serve until then")?;
    old.iter().try_for_each(|pod| api.set_image(pod.ordinal, CONTAINER, image))?;
    for pod in old.iter().filter(|pod| pod.is_ready) {
        pod.await_restart(api, image, |now| now.is_ready)?;
    }
    Ok(format!("{} pods have restarted with {image}", old.len()))
}
