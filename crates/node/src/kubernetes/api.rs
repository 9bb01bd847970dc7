//! The requests to Kubernetes for one StatefulSet, its pods and its volume claims.

use super::connection::{ApiError, Connection};
use serde_json::{Value, json};
use std::{thread::sleep, time::Duration};

/// The field manager of these requests.
const MANAGER: &str = "clockwise";
/// The chart sets this annotation on a StatefulSet whose manifest has no `replicas`.
const LEFT_OUT: &str = "clockwise/replicas-left-out";
/// How often a change is tried while others change the StatefulSet, as its controller does with the status.
const ATTEMPTS: usize = 8;
const CONFLICT: Option<u16> = Some(409);
pub(super) const FORBIDDEN: Option<u16> = Some(403);
const NOT_FOUND: Option<u16> = Some(404);

/// The state of a pod's volume claim.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Claim {
    Absent,
    /// It has never had a volume, and so has no data.
    Unbound,
    Bound,
    /// It goes as soon as no pod uses it.
    Deleted,
    /// The service account has no right to it.
    Forbidden,
}

/// A StatefulSet. Pods and claims are named by their ordinals.
pub(super) trait StatefulSet {
    fn replicas(&self) -> Result<u32, ApiError>;

    /// Replaces the number of pods by what `change` makes of it, unless it has changed in between. Returns the new number.
    fn scale(&self, change: &dyn Fn(u32) -> Result<u32, String>) -> Result<u32, ApiError>;

    fn claim(&self, ordinal: u32) -> Result<Claim, ApiError>;

    fn delete_claim(&self, ordinal: u32) -> Result<(), ApiError>;

    /// Why a pod does not start, if Kubernetes knows that.
    fn obstacle(&self, ordinal: u32) -> Option<String>;

    fn record_event(&self, pod: &str, message: &str, is_warning: bool) -> Result<(), ApiError>;

    fn pause(&self);

    fn grow_to(&self, least: u32) -> Result<u32, ApiError> {
        self.scale(&|replicas| Ok(replicas.max(least)))
    }
}

/// Names become parts of a URL.
pub(super) fn check_name(name: &str) -> Result<(), String> {
    let is_valid = !name.is_empty() && name.bytes().all(|c| c.is_ascii_alphanumeric() || b"-.".contains(&c));
    if is_valid { Ok(()) } else { Err(format!("{name:?} is no name of Kubernetes")) }
}

pub(super) struct Api {
    connection: Connection,
    name: String,
    volume: String,
}

impl Api {
    pub(super) fn of_pod(name: &str, volume: &str) -> Result<Api, String> {
        [name, volume].into_iter().try_for_each(check_name)?;
        Ok(Api { connection: Connection::of_pod()?, name: name.to_owned(), volume: volume.to_owned() })
    }

    /// When a field leaves a manifest, Kubernetes resets it, which means one pod. With server-side apply a second manager
    /// prevents that. With client-side apply nothing does, so this fails.
    pub(super) fn take_over_replicas(&self) -> Result<String, ApiError> {
        let name = &self.name;
        for _ in 0..ATTEMPTS {
            let Some(set) =
                self.find(&self.set_path(""))?.filter(|it| it["metadata"]["annotations"][LEFT_OUT].is_null())
            else {
                return Ok(format!("no manifest sets the number of pods of {name}"));
            };
            let mut managers = set["metadata"]["managedFields"].as_array().into_iter().flatten();
            if !managers.any(|it| it["operation"] == "Apply" && it["manager"] != MANAGER) {
                let advice = "use `helm upgrade --set autoscale.enabled=true` instead, or first apply the present manifest server-side";
                return Err(format!(
                    "{name} was applied client-side, so this change would leave it one pod: {advice}"
                )
                .into());
            }
            let replicas = &set["spec"]["replicas"];
            let metadata = json!({ "name": name, "resourceVersion": set["metadata"]["resourceVersion"] });
            let scale = json!({ "apiVersion": "autoscaling/v1", "kind": "Scale", "metadata": metadata, "spec": { "replicas": replicas } });
            let path = self.set_path(&format!("/scale?fieldManager={MANAGER}&force=true"));
            match self.connection.send("PATCH", &path, Some(("application/apply-patch+yaml", scale))) {
                Err(error) if error.status == CONFLICT => {}
                result => return result.map(|_| format!("{name} keeps its {replicas} pods")),
            }
        }
        Err(self.keeps_changing())
    }

    pub(super) fn pod(&self, ordinal: u32) -> Result<Option<Value>, ApiError> {
        self.find(&self.pod_path(ordinal))
    }

    /// Kubernetes then restarts that container, and keeps the pod.
    pub(super) fn set_image(&self, ordinal: u32, container: &str, image: &str) -> Result<(), ApiError> {
        let patch = json!({ "spec": { "containers": [{ "name": container, "image": image }] } });
        let body = Some(("application/strategic-merge-patch+json", patch));
        self.connection.send("PATCH", &self.pod_path(ordinal), body).map(drop)
    }

    fn keeps_changing(&self) -> ApiError {
        format!("others keep changing the StatefulSet {}", self.name).into()
    }

    fn find(&self, path: &str) -> Result<Option<Value>, ApiError> {
        match self.connection.send("GET", path, None) {
            Err(error) if error.status == NOT_FOUND => Ok(None),
            result => result.map(Some),
        }
    }

    /// The number of pods, and the metadata of the StatefulSet.
    fn read_scale(&self) -> Result<(u32, Value), ApiError> {
        let mut scale = self.connection.send("GET", &self.set_path("/scale"), None)?;
        // Kubernetes leaves a zero out.
        Ok((scale["spec"]["replicas"].as_u64().unwrap_or(0) as u32, scale["metadata"].take()))
    }

    fn set_path(&self, rest: &str) -> String {
        format!("/apis/apps/v1/namespaces/{}/statefulsets/{}{rest}", self.connection.namespace, self.name)
    }

    fn core_path(&self, rest: &str) -> String {
        format!("/api/v1/namespaces/{}/{rest}", self.connection.namespace)
    }

    fn pod_path(&self, ordinal: u32) -> String {
        self.core_path(&format!("pods/{}-{ordinal}", self.name))
    }

    fn claim_path(&self, ordinal: u32) -> String {
        self.core_path(&format!("persistentvolumeclaims/{}-{}-{ordinal}", self.volume, self.name))
    }
}

impl StatefulSet for Api {
    fn replicas(&self) -> Result<u32, ApiError> {
        Ok(self.read_scale()?.0)
    }

    fn scale(&self, change: &dyn Fn(u32) -> Result<u32, String>) -> Result<u32, ApiError> {
        for _ in 0..ATTEMPTS {
            let (before, metadata) = self.read_scale()?;
            let replicas = change(before)?;
            if replicas == before {
                return Ok(replicas);
            }
            let patch = json!({ "metadata": { "resourceVersion": metadata["resourceVersion"] }, "spec": { "replicas": replicas } });
            let path = self.set_path(&format!("/scale?fieldManager={MANAGER}"));
            match self.connection.send("PATCH", &path, Some(("application/merge-patch+json", patch))) {
                Err(error) if error.status == CONFLICT => {}
                result => return result.map(|_| replicas),
            }
        }
        Err(self.keeps_changing())
    }

    fn claim(&self, ordinal: u32) -> Result<Claim, ApiError> {
        Ok(match self.find(&self.claim_path(ordinal)) {
            Err(error) if error.status == FORBIDDEN => Claim::Forbidden,
            Err(error) => return Err(error),
            Ok(None) => Claim::Absent,
            Ok(Some(claim)) if claim["metadata"]["deletionTimestamp"].is_string() => Claim::Deleted,
            Ok(Some(claim)) if claim["spec"]["volumeName"].is_null() => Claim::Unbound,
            Ok(Some(_)) => Claim::Bound,
        })
    }

    fn delete_claim(&self, ordinal: u32) -> Result<(), ApiError> {
        match self.connection.send("DELETE", &self.claim_path(ordinal), None) {
            Err(error) if error.status != NOT_FOUND => Err(error),
            _ => Ok(()),
        }
    }

    fn obstacle(&self, ordinal: u32) -> Option<String> {
        let name = format!("{}-{ordinal}", self.name);
        let status = self.pod(ordinal).ok()??["status"].take();
        let mut conditions = status["conditions"].as_array()?.iter();
        let unscheduled = conditions.find(|it| it["type"] == "PodScheduled" && it["status"] == "False");
        let why =
            unscheduled.unwrap_or(&status["containerStatuses"][0]["state"]["waiting"])["message"].as_str()?;
        (status["phase"] == "Pending").then(|| format!("the pod {name} is pending: {why}"))
    }

    fn record_event(&self, pod: &str, message: &str, is_warning: bool) -> Result<(), ApiError> {
        let set = json!({
            "apiVersion": "apps/v1", "kind": "StatefulSet", "namespace": self.connection.namespace, "name": self.name,
            "uid": self.read_scale()?.1["uid"],
        });
        let now = clockwise_tls::format_time(clockwise_tls::now_s());
        let event = json!({
            "metadata": { "generateName": format!("{}-", self.name) }, "involvedObject": set, "source": { "component": pod },
            "type": if is_warning { "Warning" } else { "Normal" }, "reason": if is_warning { "AutoscaleFailed" } else { "Autoscale" },
            "message": message, "firstTimestamp": now, "lastTimestamp": now, "count": 1,
        });
        self.connection.send("POST", &self.core_path("events"), Some(("application/json", event))).map(drop)
    }

    fn pause(&self) {
        sleep(Duration::from_secs(1));
    }
}
