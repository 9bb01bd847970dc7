//! The marker of a running backup. It tells `prune` which chain the backup builds on, and that the backup is alive.
//!
//! There is no lock. A backup writes its marker and its first object, and only then looks for the newest chain. `prune` reads
//! the catalog, and only then looks for markers. So either `prune` sees the marker, or the backup sees all that `prune` saw and
//! chooses a chain that `prune` keeps.

use super::{catalog::RUNNING, error::Result};
use crate::{entry::now_ms, storage::Storage};
use serde::{Deserialize, Serialize};

/// A backup that has written nothing for this long counts as killed.
pub(super) const ABANDONED_MS: u64 = 3_600_000;
const RENEW_MS: u64 = 60_000;
const CLAIM_BYTES: u64 = 4_096;

/// The content of the marker.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Claim {
    /// `None` stands for every cluster.
    pub(super) cluster: Option<String>,
    /// The id of the chain's full backup. `None` until the backup has chosen, which stands for every chain.
    pub(super) chain: Option<String>,
}

impl Claim {
    /// A marker that cannot be read claims everything.
    pub(super) fn read(storage: &dyn Storage, id: &str) -> Result<Option<Claim>> {
        Ok(storage
            .get(id, RUNNING, CLAIM_BYTES)?
            .map(|bytes| serde_json::from_slice(&bytes).unwrap_or_default()))
    }

    fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("a claim has no map")
    }

    pub(super) fn covers(&self, cluster: &str, chain: &str) -> bool {
        self.cluster.as_deref().is_none_or(|own| own == cluster)
            && self.chain.as_deref().is_none_or(|own| own == chain)
    }
}

/// The claim of this process.
pub(super) struct Lease<'a> {
    storage: &'a dyn Storage,
    id: &'a str,
    claim: Claim,
    /// By the wall clock, which also counts the time while the machine sleeps.
    renewed_ms: u64,
    /// A write-once bucket lets no marker be replaced. Then the first one goes on claiming every chain, and this many numbered ones
    /// show that the backup is alive.
    numbered: u64,
}

impl<'a> Lease<'a> {
    pub(super) fn take(storage: &'a dyn Storage, id: &'a str, cluster: &str) -> Result<Lease<'a>> {
        let claim = Claim { cluster: Some(cluster.to_owned()), chain: None };
        let lease = Lease { storage, id, claim, renewed_ms: now_ms(), numbered: 0 };
        storage.put_new(id, RUNNING, &lease.claim.encode())?;
        Ok(lease)
    }

    pub(super) fn narrow_to(&mut self, chain: &str) -> Result<()> {
        self.claim.chain = Some(chain.to_owned());
        self.renew()
    }

    pub(super) fn renew_if_due(&mut self) -> Result<()> {
        if now_ms().abs_diff(self.renewed_ms) < RENEW_MS { Ok(()) } else { self.renew() }
    }

    fn renew(&mut self) -> Result<()> {
        let now_ms = now_ms();
        // The other half is for the difference between the clocks of the storage and of `prune`.
        if now_ms.saturating_sub(self.renewed_ms) > ABANDONED_MS / 2 {
            return Err("the backup stood still for half an hour, so it may have been pruned: run it again"
                .to_owned()
                .into());
        }
        self.renewed_ms = now_ms;
        let claim = self.claim.encode();
        if self.numbered > 0 || self.storage.put(self.id, RUNNING, &claim).is_err() {
            self.numbered += 1;
            self.storage.put_new(self.id, &format!("{RUNNING}-{}", self.numbered), &claim)?;
        }
        Ok(())
    }

    /// A marker that stays beside a manifest has no meaning.
    pub(super) fn release(self) {
        let _ = self.storage.delete(self.id, RUNNING);
    }
}
