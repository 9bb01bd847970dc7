//! The provider of automatic scaling for a StatefulSet. Every request may be repeated, also after it has failed halfway.
//!
//! The ordinals of its pods have no gap, so new servers follow the last member, and only the last pods can be stopped. A stop
//! deletes the claims before the pods: a pod that is left is listed and stopped again, but a claim with data and without a pod
//! is never deleted unasked. Members outside the StatefulSet, such as the pods of the chart's own, are left alone.

use super::{
    api::{Claim, FORBIDDEN, StatefulSet},
    connection::ApiError,
};
use clockwise_core::limits::SCALE_HELD;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// How many seconds a start waits for the pod of an earlier stop to end.
const CLAIM_WAITS: usize = 180;

/// A request of the scaler: `docs/operate/autoscale-provider.md`.
#[derive(Deserialize, Default)]
#[serde(default)]
pub(super) struct Request {
    action: String,
    host: String,
    members: Vec<String>,
    count: u32,
    dcs: Vec<Value>,
    /// The data centre of the caller.
    dc: String,
    candidate: String,
    servers: Vec<String>,
    message: String,
    warning: bool,
}

impl Request {
    /// The answer if the request cannot be carried out. A failure of `may-stop` for every candidate would count as consent.
    pub(super) fn refuse(&self, why: ApiError) -> Result<Value, ApiError> {
        if self.action == "may-stop" {
            Ok(json!({ "allowed": false, "reason": why.message }))
        } else {
            Err(why)
        }
    }
}

/// Answers one request.
pub(super) struct Provider<'a> {
    set: &'a dyn StatefulSet,
    name: &'a str,
    request: Request,
}

impl<'a> Provider<'a> {
    pub(super) fn new(set: &'a dyn StatefulSet, name: &'a str, request: Request) -> Provider<'a> {
        Provider { set, name, request }
    }

    pub(super) fn answer(&self) -> Result<Value, ApiError> {
        let Request { action, host, message, warning, .. } = &self.request;
        match action.as_str() {
            "start" => self.start(),
            "may-stop" => {
                self.may_stop().map(|()| json!({ "allowed": true })).or_else(|why| self.request.refuse(why))
            }
            "stop" => self.stop().map(|()| json!({})),
            "reconcile" => self.reconcile(),
            "event" => self
                .set
                .record_event(host.split('.').next().unwrap_or(host), message, *warning)
                .map(|()| json!({})),
            _ => Err(format!("unknown action {action:?}").into()),
        }
    }

    /// The ordinal in the address of a pod, and the rest: its domain and port.
    fn split<'b>(&self, address: &'b str) -> Option<(u32, &'b str)> {
        let (pod, rest) = split_at_domain(address);
        Some((pod.strip_prefix(self.name)?.strip_prefix('-')?.parse().ok()?, rest))
    }

    /// What follows the pod's name in the caller's own address. A StatefulSet of another namespace may have the same name.
    fn domain(&self) -> Result<String, String> {
        let host = &self.request.host;
        let own = format!("{host}:");
        let domain = split_at_domain(&own).1;
        match self.split(&own).is_some() || domain.split(['.', ':']).nth(1) == Some(self.set.service()) {
            true => Ok(domain.to_owned()),
            false => Err(format!(
                "this server advertises {host}, which is no pod of the StatefulSet {} or its service",
                self.name
            )),
        }
    }

    fn ordinal(&self, address: &str) -> Result<u32, String> {
        let domain = self.domain()?;
        let pod = self
            .split(address)
            .filter(|(ordinal, rest)| rest.starts_with(&domain) && *ordinal >= self.set.first());
        pod.map(|(ordinal, _)| ordinal)
            .ok_or_else(|| format!("{address} is no pod of the StatefulSet {}", self.name))
    }

    /// The ordinal after the last member, and the address of any pod.
    fn after_members(&self) -> Result<(u32, impl Fn(u32) -> String), String> {
        let (domain, members) = (self.domain()?, &self.request.members);
        let rest = members.iter().map(|it| split_at_domain(it).1).find(|rest| rest.starts_with(&domain));
        let rest = rest.ok_or_else(|| format!("no member has the domain of {}", self.request.host))?;
        let last = members.iter().filter_map(|it| self.ordinal(it).ok()).max();
        Ok((last.map_or(self.set.first(), |last| last + 1), move |ordinal| {
            format!("{}-{ordinal}{rest}", self.name)
        }))
    }

    fn start(&self) -> Result<Value, ApiError> {
        let Request { dc, dcs, .. } = &self.request;
        if let Some(other) = dcs.iter().find(|it| it["dc"] != *dc) {
            return Err(format!(
                "the StatefulSet {} is in {dc}, and servers are wanted in {}",
                self.name, other["dc"]
            )
            .into());
        }
        let (first, address) = self.after_members()?;
        let new = first..first + self.request.count;
        for ordinal in new.clone() {
            self.finish_stop(ordinal)?;
        }
        // The scheduler takes pods of the same moment in any order. If there are too few nodes, the last pods must stay pending.
        for ordinal in new.clone() {
            self.set.grow_to(ordinal + 1)?;
            self.set.pause();
        }
        Ok(json!({ "servers": Vec::from_iter(new.map(address)) }))
    }

    /// A new member must not get a volume that goes when its pod restarts.
    fn finish_stop(&self, ordinal: u32) -> Result<(), ApiError> {
        let pod = format!("{}-{ordinal}", self.name);
        for _ in 0..CLAIM_WAITS {
            match self.set.claim(ordinal)? {
                Claim::Deleted => _ = self.set.scale(&|end| Ok(end.min(ordinal)))?,
                Claim::Forbidden => {
                    // Names the cause, if the account has lost all its rights.
                    self.set.end()?;
                    return Err(format!(
                        "this server has no right to the volume claim of {pod}: see the chart's autoscale.max"
                    )
                    .into());
                }
                _ => return Ok(()),
            }
            self.set.pause();
        }
        Err(format!("the volume claim of {pod} is still being deleted").into())
    }

    fn may_stop(&self) -> Result<(), ApiError> {
        let (ordinal, end) = (self.ordinal(&self.request.candidate)?, self.set.end()?);
        if ordinal + 1 != end {
            return Err(format!(
                "{}-{} is the last pod, and must go first",
                self.name,
                end.saturating_sub(1)
            )
            .into());
        }
        match self.set.claim(ordinal)? {
            Claim::Forbidden => {
                Err("this server has no right to its volume claim: see the chart's autoscale.max"
                    .to_owned()
                    .into())
            }
            _ => Ok(()),
        }
    }

    fn stop(&self) -> Result<(), ApiError> {
        let named: BTreeSet<u32> =
            self.request.servers.iter().map(|it| self.ordinal(it)).collect::<Result<_, _>>()?;
        let Some(&first) = named.first() else { return Ok(()) };
        let members = self.request.members.iter().filter_map(|it| self.ordinal(it).ok());
        let lowered =
            |end: u32| match members.clone().chain((first..end).filter(|it| !named.contains(it))).max() {
                Some(other) if other >= first => {
                    Err(format!("{0}-{first} cannot go while {0}-{other} stays", self.name))
                }
                _ => Ok(end.min(first)),
            };
        lowered(self.set.end()?)?;
        for ordinal in named.iter().rev() {
            match self.set.delete_claim(*ordinal) {
                // A pod beyond the chart's bounds must not stay for that. The second attempt names its claim.
                Err(error) if error.status == FORBIDDEN => {}
                result => result?,
            }
        }
        self.set.scale(&lowered)?;
        // Kubernetes creates the claim of a pending pod again.
        self.set.pause();
        named.iter().try_for_each(|ordinal| self.set.delete_claim(*ordinal))
    }

    /// Gives every member a pod, and lists the other pods. An operator who has stopped all pods is not overruled.
    fn reconcile(&self) -> Result<Value, ApiError> {
        let (first, address) = self.after_members()?;
        let kept = |end: u32| Ok(if end == self.set.first() { end } else { end.max(first) });
        let mut end = self.set.scale(&kept)?.max(first);
        while ((end - first) as usize) < SCALE_HELD && self.set.claim(end)? == Claim::Unbound {
            end += 1;
        }
        let listed = (first..end).take(SCALE_HELD);
        let obstacles = Vec::from_iter(listed.clone().filter_map(|ordinal| self.set.obstacle(ordinal)));
        Ok(json!({ "servers": Vec::from_iter(listed.map(address)), "obstacles": obstacles }))
    }
}

/// The first label of an address, and the rest.
fn split_at_domain(address: &str) -> (&str, &str) {
    address.split_at(address.find(['.', ':']).unwrap_or(address.len()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{
        cell::{Cell, RefCell},
        collections::BTreeMap,
    };

    /// Answers so many requests, and refuses the later ones.
    struct Fake {
        replicas: Cell<u32>,
        claims: RefCell<BTreeMap<u32, Claim>>,
        answers: Cell<usize>,
    }

    impl Fake {
        fn new(replicas: u32) -> Fake {
            let claims = RefCell::new((0..replicas).map(|it| (it, Claim::Bound)).collect());
            Fake { replicas: replicas.into(), claims, answers: usize::MAX.into() }
        }

        fn admit(&self) -> Result<(), ApiError> {
            self.answers.set(self.answers.get().checked_sub(1).ok_or("refused".to_owned())?);
            Ok(())
        }

        /// `members`: how many of the first pods are members.
        fn ask(&self, members: u32, mut request: Value) -> Result<Value, String> {
            request["members"] = pods(0..members);
            request["host"] = json!("db-0.db.shop.svc");
            Provider::new(self, "db", serde_json::from_value(request).unwrap())
                .answer()
                .map_err(|it| it.message)
        }

        /// The number of pods, and the claims, once Kubernetes has done its part.
        fn state(&self) -> (u32, Vec<Claim>) {
            self.pause();
            (self.replicas.get(), self.claims.borrow().values().copied().collect())
        }
    }

    impl StatefulSet for Fake {
        fn first(&self) -> u32 {
            0
        }

        fn service(&self) -> &str {
            "db"
        }

        fn end(&self) -> Result<u32, ApiError> {
            self.admit().map(|()| self.replicas.get())
        }

        fn scale(&self, change: &dyn Fn(u32) -> Result<u32, String>) -> Result<u32, ApiError> {
            self.replicas.set(change(self.end()?)?);
            (0..self.replicas.get())
                .for_each(|it| _ = self.claims.borrow_mut().entry(it).or_insert(Claim::Bound));
            Ok(self.replicas.get())
        }

        fn claim(&self, ordinal: u32) -> Result<Claim, ApiError> {
            self.admit().map(|()| self.claims.borrow().get(&ordinal).copied().unwrap_or(Claim::Absent))
        }

        fn delete_claim(&self, ordinal: u32) -> Result<(), ApiError> {
            self.admit().map(|()| _ = self.claims.borrow_mut().insert(ordinal, Claim::Deleted))
        }

        fn obstacle(&self, _: u32) -> Option<String> {
            None
        }

        fn record_event(&self, _: &str, _: &str, _: bool) -> Result<(), ApiError> {
            self.admit()
        }

        fn pause(&self) {
            self.claims
                .borrow_mut()
                .retain(|it, claim| *claim != Claim::Deleted || *it < self.replicas.get());
        }
    }

    fn pods(ordinals: std::ops::Range<u32>) -> Value {
        ordinals.map(|it| format!("db-{it}.db.shop.svc:7001")).collect()
    }

    #[test]
    fn a_repeated_start_names_the_same_pods() {
        let set = Fake::new(3);
        for count in [2, 2, 1] {
            let answer = set.ask(3, json!({ "action": "start", "count": count }));
            assert_eq!((answer, set.replicas.get()), (Ok(json!({ "servers": pods(3..3 + count) })), 5));
        }
    }

    #[test]
    fn a_second_stateful_set_grows_from_nothing_and_the_first_stays() {
        let set = Fake::new(0);
        let ask = |host: &str, mut request: Value| {
            (request["host"], request["members"]) = (json!(host), pods(0..3));
            Provider::new(&set, "db-extra", serde_json::from_value(request).unwrap())
                .answer()
                .map_err(|it| it.message)
        };
        let (own, start) = ("db-1.db.shop.svc", json!({ "action": "start", "count": 1 }));
        assert!(ask("db-1.other.shop.svc", start.clone()).unwrap_err().contains("or its service"));
        let new = json!(["db-extra-0.db.shop.svc:7001"]);
        assert_eq!((ask(own, start), set.replicas.get()), (Ok(json!({ "servers": new })), 1));
        let allows = |it: &Value| {
            ask(own, json!({ "action": "may-stop", "candidate": it[0] })).unwrap()["allowed"] == true
        };
        assert_eq!([&pods(0..1), &new].map(allows), [false, true]);
        assert!(ask(own, json!({ "action": "stop", "servers": pods(0..1) })).is_err());
        ask(own, json!({ "action": "stop", "servers": new })).unwrap();
        assert_eq!(set.state(), (0, Vec::new()));
    }

    #[test]
    fn servers_for_another_data_centre_are_refused() {
        let start = |dc| {
            Fake::new(3).ask(3, json!({ "action": "start", "count": 1, "dc": "west", "dcs": [{ "dc": dc }] }))
        };
        assert!(start("west").is_ok() && start("east").unwrap_err().contains("is in west"));
    }

    #[test]
    fn a_stop_that_fails_at_any_step_is_finished_by_the_next_stop_or_start() {
        let stop = || json!({ "action": "stop", "servers": pods(3..5) });
        for (answers, next, size) in
            (0..6).flat_map(|it| [(it, stop(), 3), (it, json!({ "action": "start", "count": 2 }), 5)])
        {
            let set = Fake::new(5);
            set.answers.set(answers);
            assert_eq!(set.ask(3, stop()), Err("refused".to_owned()));
            set.answers.set(usize::MAX);
            let listed = set.ask(3, json!({ "action": "reconcile" })).unwrap();
            if listed["servers"] == pods(3..5) || size == 5 {
                set.ask(3, next).unwrap();
            }
            assert_eq!(set.state(), (size, vec![Claim::Bound; size as usize]), "after {answers} requests");
        }
    }

    #[test]
    fn only_the_last_pods_go_and_never_a_member() {
        let set = Fake::new(5);
        let stop =
            |members, servers| set.ask(members, json!({ "action": "stop", "servers": servers })).unwrap_err();
        assert_eq!(stop(3, pods(3..4)), "db-3 cannot go while db-4 stays");
        assert_eq!(stop(4, pods(3..5)), "db-3 cannot go while db-3 stays");
        assert!(stop(3, json!(["db-4.db.other.svc:7001"])).contains("is no pod of"));
        assert_eq!(set.state(), (5, vec![Claim::Bound; 5]));
        let allows = |it: u32| {
            set.ask(5, json!({ "action": "may-stop", "candidate": pods(it..it + 1)[0] })).unwrap()["allowed"]
                == true
        };
        assert_eq!([3, 4].map(allows), [false, true]);
        set.answers.set(0);
        assert!(!allows(4));
    }

    #[test]
    fn members_get_their_pods_back_and_only_claims_without_data_are_listed() {
        let set = Fake::new(3);
        set.claims.borrow_mut().extend([(4, Claim::Unbound), (5, Claim::Bound)]);
        assert_eq!(set.ask(4, json!({ "action": "reconcile" })).unwrap()["servers"], pods(4..5));
        assert_eq!(set.replicas.replace(0), 4);
        set.ask(4, json!({ "action": "reconcile" })).unwrap();
        assert_eq!(set.replicas.get(), 0);
    }
}
