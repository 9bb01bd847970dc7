//! Restarts the pods of another peer protocol together, which a rolling update cannot do.
//!
//! The pods get the new image in place, so they keep their addresses. New pods would not find each other until DNS caches expire.
//!
//! Before a stop, each pod waits until it is safe to stop, and serves meanwhile. If all began that wait at once, some would find it
//! safe, and the rest would hold out without a quorum. So one pod goes ahead. While it lacks a quorum, no other is safe to stop, and
//! their waits all time out at the same moment.

use super::{
    api::{Api, StatefulSet},
    connection::{ApiError, Connection},
    extra,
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

struct Pod<'a> {
    api: &'a Api<'a>,
    ordinal: u32,
    name: String,
    has_image: bool,
    has_protocol: bool,
    /// Changes with each start of the container.
    container_id: Value,
    is_running: bool,
    is_ready: bool,
}

impl<'a> Pod<'a> {
    fn read(api: &'a Api, ordinal: u32, image: &str) -> Result<Option<Pod<'a>>, ApiError> {
        let Some(pod) = api.pod(ordinal)? else { return Ok(None) };
        let status = server_in(&pod["status"]["containerStatuses"]);
        Ok(Some(Pod {
            api,
            ordinal,
            name: pod["metadata"]["name"].as_str().unwrap_or_default().to_owned(),
            has_image: server_in(&pod["spec"]["containers"])["image"] == image,
            has_protocol: has_protocol(&pod),
            container_id: status["containerID"].clone(),
            is_running: status["state"]["running"].is_object(),
            is_ready: status["ready"] == true,
        }))
    }

    /// Waits until the pod has another container, of which `holds` is true.
    fn await_restart(&self, image: &str, holds: fn(&Pod) -> bool) -> Result<(), ApiError> {
        let is_done = |now: Pod| now.container_id != self.container_id && holds(&now);
        while !Pod::read(self.api, self.ordinal, image)?.is_some_and(is_done) {
            self.api.pause();
        }
        Ok(())
    }
}

fn has_protocol(pod: &Value) -> bool {
    pod["metadata"]["annotations"][PROTOCOL].as_str() == Some(&PEER_VERSION.to_string())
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

fn read_pods<'a>(sets: &'a [Api], image: &str) -> Result<Vec<Pod<'a>>, ApiError> {
    let mut pods = Vec::new();
    for api in sets {
        for ordinal in 0..api.find()?.as_ref().map_or(0, extra::replicas) {
            pods.extend(Pod::read(api, ordinal, image)?);
        }
    }
    Ok(pods)
}

/// The guard cannot ask servers of another peer protocol for their members, so no pod may go with this upgrade.
fn check_size(name: &str, set: &Value, servers: Option<u32>) -> Result<(), String> {
    let pods = extra::replicas(set);
    match servers.filter(|servers| *servers < pods && !has_protocol(&set["spec"]["template"])) {
        Some(servers) => Err(format!(
            "{name} has {pods} pods, and this upgrade would leave {servers}: set servers={pods}, and lower it afterwards"
        )),
        None => Ok(()),
    }
}

/// Returns when the pods that were ready are ready again. `servers`: the pods of the chart's StatefulSet after the upgrade.
pub(super) fn restart(
    connection: &Connection,
    name: &str,
    image: &str,
    servers: Option<u32>,
) -> CommandResult<String> {
    let set = |name: &str| Api::like(connection, name, &Value::Null);
    let sets = [set(name)?, set(&extra::name_of(name))?];
    check_size(name, &sets[0].find()?.unwrap_or_default(), servers)?;
    let pods = read_pods(&sets, image)?;
    let old = Vec::from_iter(pods.iter().filter(|pod| !pod.has_protocol && !pod.has_image));
    let Some(first) = old.last() else { return Ok("no pod needs a restart".to_owned()) };
    // If a pod is down already, another one would cost the quorum.
    if pods.iter().all(|pod| pod.is_ready) {
        out::line(format!("{} restarts first, with {image}", first.name))?;
        first.api.set_image(first.ordinal, CONTAINER, image)?;
        first.await_restart(image, |_| true)?;
        sleep(TRIAL);
    }
    if let Some(pod) = read_pods(&sets, image)?.iter().find(|pod| pod.has_image && !pod.is_running) {
        let name = &pod.name;
        return Err(format!(
            "{image} does not run in the pod {name}, so the other pods stay as they are. `kubectl logs {name}` says why, and \
             `kubectl delete pod {name}` brings back the image of the StatefulSet"
        )
        .into());
    }
    out::line("the other pods restart when their wait before a stop has timed out, and serve until then")?;
    old.iter().try_for_each(|pod| pod.api.set_image(pod.ordinal, CONTAINER, image))?;
    for pod in old.iter().filter(|pod| pod.is_ready) {
        pod.await_restart(image, |now| now.is_ready)?;
    }
    Ok(format!("{} pods have restarted with {image}", old.len()))
}
