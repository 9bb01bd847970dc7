//! Keeps open links tied to the current cluster secrets.
//!
//! Each end proves all its secrets when the link is new, and again whenever they change. The proofs cover the transcript of
//! the handshake, so they are as good as a new handshake, and no message in flight is lost. A link whose peer has proven none
//! of the current secrets is closed.

use super::{Links, trust::Comparison};
use crate::{driver::Driver, state::cluster::encryption::LinkReport};
use clockwise_core::base::ids::MemberNumber;

/// Sends the proofs that are due, closes expired links, and reports the others. To be called once a second. Adds links
/// with new output to `dirty`.
pub(crate) fn check_links(links: &mut Links, driver: &mut Driver, dirty: &mut Vec<(MemberNumber, u16)>) {
    let (secrets, cluster_tag) = (driver.shared.secrets.current(), links.cluster_tag());
    let mut reports = Vec::new();
    for (peer, shard, link) in links.connected() {
        let Some(trust) = &mut link.trust else { continue };
        let Comparison { has_any, has_extra, has_other } = trust.compare(&secrets);
        let is_encrypted = trust.handshake.transcript.exporter.is_some();
        if trust.has_expired(has_any, driver.reading.now.mono_ms) {
            tracing::warn!(%peer, why = "the peer has none of the cluster secrets", "a link is closed");
            link.output().shut_down();
            continue;
        }
        reports.push(LinkReport {
            peer,
            is_encrypted,
            has_extra_secret: has_extra,
            has_other_secret: has_other,
        });
        if let Some(proofs) = trust.unsent_proofs(&secrets) {
            proofs.encode(cluster_tag, link.output().buffer());
            if link.mark() {
                dirty.push((peer, shard));
            }
            driver.flush.schedule();
        }
    }
    driver.shared.encryption.report(driver.id, reports);
}
