//! Load that new servers cannot share, because one namespace causes it.

use super::{
    load::{Resource, ResourceLoad, Usage},
    policy::Policy,
    situation::{NamespaceShare, Situation},
};
use crate::limits::SCALE_AIM_PERMILLE;
use alloc::vec::Vec;

/// From this share of a server's load on, moving all else away is not worth a new server.
const DOMINANT_PERMILLE: u32 = 750;

/// The namespaces that would need a whole server each, and the situation as if their servers were at most at the target.
pub(super) fn set_aside(policy: &Policy, situation: &Situation) -> (Vec<NamespaceShare>, Situation) {
    let mut rest = situation.clone();
    let mut limiting = core::mem::take(&mut rest.largest_namespaces);
    limiting.retain(|share| cap(policy, share, &mut rest).is_some());
    (limiting, rest)
}

/// `None` if the namespace is not the limit of its server.
fn cap(policy: &Policy, share: &NamespaceShare, situation: &mut Situation) -> Option<()> {
    let server = situation.servers.iter_mut().find(|it| it.number == share.server)?;
    let (load, target) = (server.report.load?, policy.target(share.resource)?);
    let alone = u64::from(load.of(share.resource).soon) * u64::from(share.permille);
    if share.permille < DOMINANT_PERMILLE || alone < u64::from(target) * u64::from(SCALE_AIM_PERMILLE) {
        return None;
    }
    server.report.load = Some(ResourceLoad::new(|resource: Resource| match load.of(resource) {
        usage if resource == share.resource => Usage { soon: usage.soon.min(target), ..usage },
        usage => usage,
    }));
    Some(())
}
