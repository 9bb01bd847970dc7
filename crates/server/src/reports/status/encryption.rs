//! The status of encryption between servers, and of a rotation of the cluster secret.

use crate::state::Shared;
use clockwise_admin::view::{EncryptionView, LinksView};
use clockwise_core::base::small_sort::SmallSort;

pub(super) fn encryption(shared: &Shared) -> EncryptionView {
    let mut links = shared.encryption.links();
    links.small_sort_by_key(|link| link.peer);
    let members = links.chunk_by(|one, next| one.peer == next.peer).map(|links| LinksView {
        member: links[0].peer.to_string(),
        encrypted: links.iter().filter(|link| link.is_encrypted).count() as u64,
        plain: links.iter().filter(|link| !link.is_encrypted).count() as u64,
        has_extra_secret: links.iter().all(|link| link.has_extra_secret),
        has_other_secret: links.iter().any(|link| link.has_other_secret),
    });
    let file = shared.settings.cluster_secret_file.as_ref();
    EncryptionView {
        required: shared.encryption.is_required,
        links: members.collect(),
        has_extra_secret: shared.secrets.current().extra.is_some(),
        lacks_secret_file: file.is_none_or(|file| file.metadata().is_ok_and(|it| !it.is_file())),
        secret_problems: shared.secrets.problems(),
    }
}
