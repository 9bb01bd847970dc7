//! The requests to Kubernetes for one StatefulSet, its pods and its volume claims.

use super::connection::{ApiError, Connection};
use serde_json::{Value, json};
use std::{thread::sleep, time::Duration};

/// The field manager of these requests.
const MANAGER: &str = "clockwise";
/// How often a change is tried while others change the StatefulSet, as its controller does with the status.
const ATTEMPTS: usize = 8;
pub(super) const CONFLICT: Option<u16> = Some(409);
pub(super) const FORBIDDEN: Option<u16> = Some(403);
const NOT_FOUND: Option<u16> = Some(404);

/// The state of a pod's volume claim. Of several claims, the one that comes last here counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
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
    /// The ordinal of the first pod.
    fn first(&self) -> u32;

    /// The headless service that names the pods.
    fn service(&self) -> &str;

    /// The ordinal after the last pod.
    fn end(&self) -> Result<u32, ApiError>;

    /// Replaces the [end](StatefulSet::end) by what `change` makes of it, unless it has changed in between. Returns the new end.
    fn scale(&self, change: &dyn Fn(u32) -> Result<u32, String>) -> Result<u32, ApiError>;

    fn claim(&self, ordinal: u32) -> Result<Claim, ApiError>;

    fn delete_claim(&self, ordinal: u32) -> Result<(), ApiError>;

    /// Why a pod does not start, if Kubernetes knows that.
    fn obstacle(&self, ordinal: u32) -> Option<String>;

    fn record_event(&self, pod: &str, message: &str, is_warning: bool) -> Result<(), ApiError>;

    fn pause(&self);

    fn grow_to(&self, least_end: u32) -> Result<u32, ApiError> {
        self.scale(&|end| Ok(end.max(least_end)))
    }
}

/// Names become parts of a URL.
pub(super) fn check_name(name: &str) -> Result<(), String> {
    let is_valid = !name.is_empty() && name.bytes().all(|c| c.is_ascii_alphanumeric() || b"-.".contains(&c));
    if is_valid { Ok(()) } else { Err(format!("{name:?} is no name of Kubernetes")) }
}

pub(super) struct Api<'a> {
    connection: &'a Connection,
    pub(super) name: String,
    first: u32,
    service: String,
    /// The names of the templates for volume claims.
    volumes: Vec<String>,
}

impl<'a> Api<'a> {
    /// Reads how the StatefulSet names its pods and claims.
    pub(super) fn open(connection: &'a Connection, name: &str) -> Result<Api<'a>, ApiError> {
        Api::like(connection, name, &Api::like(connection, name, &Value::Null)?.read()?)
    }

    /// For a StatefulSet that names its pods and claims as `set` does. It need not exist.
    pub(super) fn like(connection: &'a Connection, name: &str, set: &Value) -> Result<Api<'a>, ApiError> {
        let (spec, text) = (&set["spec"], |value: &Value| value.as_str().unwrap_or_default().to_owned());
        let templates = spec["volumeClaimTemplates"].as_array().into_iter().flatten();
        let volumes = Vec::from_iter(templates.map(|it| text(&it["metadata"]["name"])));
        volumes.iter().map(String::as_str).chain([name]).try_for_each(check_name)?;
        let first = spec["ordinals"]["start"].as_u64().unwrap_or(0) as u32;
        Ok(Api { connection, name: name.to_owned(), first, service: text(&spec["serviceName"]), volumes })
    }

    pub(super) fn read(&self) -> Result<Value, ApiError> {
        self.connection.send("GET", &self.set_path(""), None)
    }

    pub(super) fn find(&self) -> Result<Option<Value>, ApiError> {
        self.get(&self.set_path(""))
    }

    /// Creates or changes the StatefulSet. Unlike a `POST`, this request can be allowed for one name alone.
    pub(super) fn apply(&self, set: Value) -> Result<(), ApiError> {
        let path = self.set_path(&format!("?fieldManager={MANAGER}&force=true"));
        self.connection.send("PATCH", &path, Some(("application/apply-patch+yaml", set))).map(drop)
    }

    pub(super) fn delete_without_pods(&self) -> Result<(), ApiError> {
        self.connection.send("DELETE", &self.set_path("?propagationPolicy=Orphan"), None).map(drop)
    }

    pub(super) fn pod(&self, ordinal: u32) -> Result<Option<Value>, ApiError> {
        self.get(&self.pod_path(ordinal))
    }

    /// Kubernetes then restarts that container, and keeps the pod.
    pub(super) fn set_image(&self, ordinal: u32, container: &str, image: &str) -> Result<(), ApiError> {
        let patch = json!({ "spec": { "containers": [{ "name": container, "image": image }] } });
        let body = Some(("application/strategic-merge-patch+json", patch));
        self.connection.send("PATCH", &self.pod_path(ordinal), body).map(drop)
    }

    fn get(&self, path: &str) -> Result<Option<Value>, ApiError> {
        match self.connection.send("GET", path, None) {
            Err(error) if error.status == NOT_FOUND => Ok(None),
            result => result.map(Some),
        }
    }

    /// The ordinal after the last pod, and the metadata of the StatefulSet.
    fn read_scale(&self) -> Result<(u32, Value), ApiError> {
        let mut scale = self.connection.send("GET", &self.set_path("/scale"), None)?;
        // Kubernetes leaves a zero out.
        Ok((self.first + scale["spec"]["replicas"].as_u64().unwrap_or(0) as u32, scale["metadata"].take()))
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

    fn claim_paths(&self, ordinal: u32) -> impl Iterator<Item = String> {
        let path =
            move |volume| self.core_path(&format!("persistentvolumeclaims/{volume}-{}-{ordinal}", self.name));
        self.volumes.iter().map(path)
    }
}

impl StatefulSet for Api<'_> {
    fn first(&self) -> u32 {
        self.first
    }

    fn service(&self) -> &str {
        &self.service
    }

    fn end(&self) -> Result<u32, ApiError> {
        Ok(self.read_scale()?.0)
    }

    fn scale(&self, change: &dyn Fn(u32) -> Result<u32, String>) -> Result<u32, ApiError> {
        for _ in 0..ATTEMPTS {
            let (before, metadata) = self.read_scale()?;
            let end = change(before)?;
            if end == before {
                return Ok(end);
            }
            let replicas = end.saturating_sub(self.first);
            let patch = json!({ "metadata": { "resourceVersion": metadata["resourceVersion"] }, "spec": { "replicas": replicas } });
            let path = self.set_path(&format!("/scale?fieldManager={MANAGER}"));
            match self.connection.send("PATCH", &path, Some(("application/merge-patch+json", patch))) {
                Err(error) if error.status == CONFLICT => {}
                result => return result.map(|_| end),
            }
        }
        Err(format!("others keep changing the StatefulSet {}", self.name).into())
    }

    fn claim(&self, ordinal: u32) -> Result<Claim, ApiError> {
        let state = |path: String| match self.get(&path) {
            Err(error) if error.status == FORBIDDEN => Ok(Claim::Forbidden),
            Err(error) => Err(error),
            Ok(None) => Ok(Claim::Absent),
            Ok(Some(claim)) if claim["metadata"]["deletionTimestamp"].is_string() => Ok(Claim::Deleted),
            Ok(Some(claim)) if claim["spec"]["volumeName"].is_null() => Ok(Claim::Unbound),
            Ok(Some(_)) => Ok(Claim::Bound),
        };
        self.claim_paths(ordinal).try_fold(Claim::Absent, |all, path| Ok(all.max(state(path)?)))
    }

    fn delete_claim(&self, ordinal: u32) -> Result<(), ApiError> {
        self.claim_paths(ordinal).try_for_each(|path| match self.connection.send("DELETE", &path, None) {
            Err(error) if error.status != NOT_FOUND => Err(error),
            _ => Ok(()),
        })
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
        // Operators look at the chart's own StatefulSet.
        let metadata = self.read()?["metadata"].take();
        let owner = Some(&metadata["ownerReferences"][0])
            .filter(|it| it["kind"] == "StatefulSet")
            .unwrap_or(&metadata);
        let set = json!({
            "apiVersion": "apps/v1", "kind": "StatefulSet", "namespace": self.connection.namespace, "name": owner["name"],
            "uid": owner["uid"],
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
