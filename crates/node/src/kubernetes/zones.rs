//! The zones of the pods behind a headless service.
//!
//! Kubernetes copies the zone of each pod's node into the service's EndpointSlices. Reading those takes a right in one
//! namespace, while reading the nodes would take a right in the whole Kubernetes cluster.

use super::{api::check_name, connection::Connection};
use crate::out::CommandResult;
use serde_json::Value;
use std::{collections::BTreeMap, thread::sleep, time::Duration};

/// How many seconds a new pod waits until its service lists it.
const LISTED_WAITS: usize = 60;

/// The host name of each pod, with its zone. A node may lack one.
#[derive(Default)]
pub struct Zones(BTreeMap<String, Option<String>>);

impl Zones {
    /// Asks the API server. `domain` is the DNS name of a service in this pod's namespace.
    pub fn read(domain: &str) -> CommandResult<Zones> {
        check_name(domain)?;
        let (connection, service) = (Connection::of_pod()?, domain.split('.').next().unwrap_or(domain));
        let path = format!(
            "/apis/discovery.k8s.io/v1/namespaces/{}/endpointslices?labelSelector=kubernetes.io/service-name%3D{service}",
            connection.namespace
        );
        let slices = connection.send("GET", &path, None);
        Ok(Zones::from_slices(
            &slices.map_err(|why| format!("the zones of the pods are unknown: {why}"))?,
            domain,
        ))
    }

    /// The zone of the pod that advertises this `HOST:PORT`, once the service lists that pod.
    pub fn await_pod(
        domain: &str,
        address: &str,
        is_stopping: impl Fn() -> bool,
    ) -> CommandResult<Option<String>> {
        let mut why = String::new();
        for _ in (0..LISTED_WAITS).take_while(|_| !is_stopping()) {
            why = match Zones::read(domain).map(|mut zones| zones.0.remove(&host(address))) {
                Ok(Some(zone)) => return Ok(zone),
                Ok(None) => {
                    format!("the zone is unknown, because {address} is no pod of the service {domain}")
                }
                Err(error) => error.to_string(),
            };
            sleep(Duration::from_secs(1));
        }
        if is_stopping() { Ok(None) } else { Err(why.into()) }
    }

    /// The zone of the pod that advertises this `HOST:PORT`.
    pub fn of(&self, address: &str) -> Option<String> {
        self.0.get(&host(address)).cloned().flatten()
    }

    fn from_slices(slices: &Value, domain: &str) -> Zones {
        let slices = slices["items"].as_array().into_iter().flatten();
        let endpoints = slices.filter_map(|slice| slice["endpoints"].as_array()).flatten();
        // The next pod of that name may get another node.
        let staying = endpoints.filter(|endpoint| endpoint["conditions"]["terminating"] != true);
        let zone = |endpoint: &Value| {
            let host = format!("{}.{domain}", endpoint["hostname"].as_str()?).to_lowercase();
            Some((host, endpoint["zone"].as_str().filter(|zone| !zone.is_empty()).map(str::to_owned)))
        };
        Zones(staying.filter_map(zone).collect())
    }
}

fn host(address: &str) -> String {
    address.rsplit_once(':').map_or(address, |(host, _)| host).to_lowercase()
}

#[cfg(test)]
mod tests {
    use super::Zones;
    use serde_json::json;

    #[test]
    fn only_a_staying_pod_of_the_service_on_a_labelled_node_has_a_zone() {
        let slices = json!({ "items": [
            { "endpoints": [{ "hostname": "db-0", "zone": "a" }, { "hostname": "db-1" }, { "hostname": "db-2", "zone": "" }] },
            { "endpoints": null },
            { "endpoints": [
                { "hostname": "db-3", "zone": "b", "conditions": { "terminating": false } },
                { "hostname": "db-3", "zone": "c", "conditions": { "terminating": true } },
            ] },
        ] });
        let zones = Zones::from_slices(&slices, "db.shop.svc");
        let found = [0, 1, 2, 3, 4].map(|pod| zones.of(&format!("db-{pod}.db.shop.svc:7001")));
        assert_eq!(found.each_ref().map(Option::as_deref), [Some("a"), None, None, Some("b"), None]);
        assert_eq!(zones.of("db-0.db.other.svc:7001"), None);
    }
}
