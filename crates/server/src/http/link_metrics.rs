//! The metrics of encryption between servers, and of the cluster secrets.

use super::{Family, Sample, SampleValue};
use clockwise_admin::view::StatusView;

pub(super) fn families(status: &StatusView) -> Vec<Family> {
    let view = &status.encryption;
    let gauge = |value: u64| SampleValue::Gauge(value as f64);
    let (encrypted, plain) = view.totals();
    let links = [("tls", encrypted), ("none", plain)];
    let links = links.map(|(encryption, count)| Sample::new([("encryption", encryption)], gauge(count)));
    let others = status.members.iter().filter(|member| !member.own && view.has_extra_secret);
    let lacking = others.filter(|member| !view.shares_extra_secret(&member.member)).count();
    let singles = [
        (
            "peer_encryption_wanted",
            "1 if links to other servers should be encrypted",
            u64::from(view.required),
        ),
        ("peer_encryption_required", "1 if links in plain text are refused", u64::from(view.required)),
        (
            "cluster_secrets",
            "Cluster secrets of this server: 2 during a rotation",
            1 + u64::from(view.has_extra_secret),
        ),
        (
            "members_without_extra_secret",
            "Members that have not proven this server's extra secret",
            lacking as u64,
        ),
        (
            "ignored_secret_files",
            "Files with a cluster secret that cannot be used",
            view.secret_problems.len() as u64,
        ),
    ];
    let mut families = vec![Family::new("peer_links", "Open links to other servers, by encryption", links)];
    families.extend(singles.map(|(name, help, value)| Family::one(name, help, gauge(value))));
    families
}
