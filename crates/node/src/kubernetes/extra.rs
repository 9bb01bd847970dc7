//! The second StatefulSet of the chart, which has the pods that automatic scaling adds.
//!
//! No manifest has this StatefulSet, so no tool that applies the chart resets its number of pods. And the scaler never changes the
//! chart's own. A job of each revision makes the second one a copy of the first, which owns it: it goes when the release goes, and
//! tools that prune leave it alone. The job does that instead of the servers, because whoever may write a StatefulSet may run any pod.

use super::{
    api::{Api, CONFLICT, Claim, FORBIDDEN, StatefulSet},
    connection::{ApiError, Connection},
};
use crate::out::{self, CommandResult};
use serde_json::{Value, json};

/// The pods have all labels of the chart's pods, so that services and the disruption budget cover them, and this one.
const LABEL: &str = "clockwise/extra";
/// How many seconds a change is tried while its rights are too new, or others change the StatefulSet.
const ATTEMPTS: usize = 60;

pub(super) fn name_of(chart: &str) -> String {
    format!("{chart}-extra")
}

/// Brings the copy up to date, and raises the number of pods of both StatefulSets together to `least`.
pub(super) fn grow(connection: &Connection, name: &str, least: u32) -> CommandResult<String> {
    let mut attempts = 1..ATTEMPTS;
    loop {
        let chart = Api::open(connection, name)?;
        match update(connection, &chart, least) {
            Err(error) if [CONFLICT, FORBIDDEN].contains(&error.status) && attempts.next().is_some() => {
                chart.pause()
            }
            result => return Ok(format!("{} has {} pods", name_of(name), result?)),
        }
    }
}

fn update(connection: &Connection, chart: &Api, least: u32) -> Result<u32, ApiError> {
    let source = chart.read()?;
    let extra = Api::like(connection, &name_of(&chart.name), &source)?;
    let least = least.saturating_sub(replicas(&source));
    let grow = || extra.grow_to(least.max(pods_with_data(&extra)?));
    let restarts = extra.find()?.is_some_and(|live| replicas(&live) > 0 && !has_pods_of(&live, &source));
    if restarts {
        // New pods of the chart are not ready before `init` has run, and that waits for all pods.
        grow()?;
        // Two StatefulSets would each restart a pod at the same time.
        await_rollout(chart)?;
    }
    let (source, mut live) = (chart.read()?, extra.find()?);
    let pods = live.as_ref().map_or(0, replicas);
    // The templates of claims cannot be changed. The pods go on running meanwhile.
    if live
        .as_ref()
        .is_some_and(|it| it["spec"]["volumeClaimTemplates"] != source["spec"]["volumeClaimTemplates"])
    {
        extra.delete_without_pods()?;
        live = extra.find()?;
    }
    while live.as_ref().is_some_and(|it| it["metadata"]["deletionTimestamp"].is_string()) {
        extra.pause();
        live = extra.find()?;
    }
    let mut copy = copy_of(&source, &extra.name, pods.max(pods_with_data(&extra)?));
    let is_current = live.as_ref().is_some_and(|live| {
        has_pods_of(live, &source)
            && live["metadata"]["ownerReferences"] == copy["metadata"]["ownerReferences"]
    });
    if !is_current {
        if let Some(live) = &live {
            // The scaler may change the number of pods at any time.
            copy["metadata"]["resourceVersion"] = live["metadata"]["resourceVersion"].clone();
        }
        extra.apply(copy)?;
    }
    let pods = grow()?;
    if restarts {
        await_rollout(&extra)?;
    }
    Ok(pods)
}

/// Claims outlive their StatefulSet, and the scaler deletes those of servers that have left. So each of them may be a member's.
fn pods_with_data(extra: &Api) -> Result<u32, ApiError> {
    let mut pods = 0;
    for ordinal in 0.. {
        match extra.claim(ordinal)? {
            Claim::Bound => pods = ordinal + 1,
            Claim::Unbound | Claim::Deleted => {}
            Claim::Absent | Claim::Forbidden => break,
        }
    }
    Ok(pods)
}

fn await_rollout(set: &Api) -> Result<(), ApiError> {
    // A closed output must not end the rollout.
    let _ = out::line(format!("waiting until all pods of {} are up to date and ready", set.name));
    while !is_rolled_out(&set.read()?) {
        set.pause();
    }
    Ok(())
}

fn is_rolled_out(set: &Value) -> bool {
    let status = |field: &str| set["status"][field].as_u64().unwrap_or(0);
    Some(status("observedGeneration")) == set["metadata"]["generation"].as_u64()
        && ["replicas", "updatedReplicas", "availableReplicas"].map(status) == [u64::from(replicas(set)); 3]
}

pub(super) fn replicas(set: &Value) -> u32 {
    set["spec"]["replicas"].as_u64().unwrap_or(0) as u32
}

fn has_pods_of(copy: &Value, source: &Value) -> bool {
    let parts = |set: &Value| {
        ["/spec/template/spec", "/spec/template/metadata/annotations"].map(|it| set.pointer(it).cloned())
    };
    let labels = |set: &Value| {
        let mut labels =
            set["spec"]["template"]["metadata"]["labels"].as_object().cloned().unwrap_or_default();
        labels.remove(LABEL);
        labels
    };
    parts(copy) == parts(source) && labels(copy) == labels(source)
}

/// The copy lacks the labels of its source, by which Argo CD would take it for a part of the application.
fn copy_of(source: &Value, name: &str, replicas: u32) -> Value {
    let (metadata, mut spec) = (&source["metadata"], source["spec"].clone());
    spec["replicas"] = json!(replicas);
    spec["selector"]["matchLabels"][LABEL] = json!("true");
    spec["template"]["metadata"]["labels"][LABEL] = json!("true");
    let owner = json!({ "apiVersion": "apps/v1", "kind": "StatefulSet", "name": metadata["name"], "uid": metadata["uid"] });
    json!({
        "apiVersion": "apps/v1", "kind": "StatefulSet",
        "metadata": { "name": name, "labels": { LABEL: "true" }, "ownerReferences": [owner] },
        "spec": spec,
    })
}
