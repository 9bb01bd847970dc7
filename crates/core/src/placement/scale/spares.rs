//! The servers that a scaler answers for and that are no members: those to add, and those to stop.

use crate::limits::{SCALE_HELD, SCALE_KEEP_MS};
use alloc::{string::String, vec::Vec};
use core::mem::take;

/// Servers that run at the provider and are no members.
#[derive(Clone, Debug, Default)]
pub(super) struct Spares {
    /// Servers to add, in the order in which the provider has named them.
    held: Vec<String>,
    /// Since when the cluster does not need the servers in `held`.
    unneeded_ms: Option<u64>,
    /// Servers that the provider is to stop.
    unwanted: Vec<String>,
}

impl Spares {
    pub(super) fn held(&self) -> &[String] {
        &self.held
    }

    pub(super) fn unwanted(&self) -> &[String] {
        &self.unwanted
    }

    pub(super) fn is_empty(&self) -> bool {
        self.held.is_empty() && self.unwanted.is_empty()
    }

    pub(super) fn contains(&self, name: &String) -> bool {
        self.held.contains(name) || self.unwanted.contains(name)
    }

    /// Keeps these servers for adding. The provider may name a server twice, even one that was to be stopped.
    pub(super) fn hold(&mut self, names: Vec<String>) {
        for name in names {
            if self.held.len() < SCALE_HELD && !self.held.contains(&name) {
                self.unwanted.retain(|unwanted| *unwanted != name);
                self.held.push(name);
            }
        }
    }

    pub(super) fn rename(&mut self, given: &str, advertised: String) {
        self.held.retain(|name| name != given);
        self.hold([advertised].into());
    }

    /// Has these servers stopped.
    pub(super) fn discard(&mut self, names: Vec<String>) {
        let headroom = SCALE_HELD.saturating_sub(self.unwanted.len());
        self.unwanted.extend(names.into_iter().take(headroom));
    }

    /// Has the held servers stopped that have failed, and returns them. `is_ordinal`: the provider can stop only its last
    /// servers, so all after a failed one go too.
    pub(super) fn discard_failed(
        &mut self,
        has_failed: impl Fn(&String) -> bool,
        is_ordinal: bool,
    ) -> Vec<String> {
        let (failed, others): (Vec<String>, Vec<String>) = self.held.iter().cloned().partition(&has_failed);
        let discarded = match self.held.iter().position(has_failed) {
            Some(first) if is_ordinal => self.held.split_off(first),
            _ => {
                self.held = others;
                failed.clone()
            }
        };
        self.discard(discarded);
        failed
    }

    /// `listed`: the servers of an ordinal provider, which can stop none before those after it.
    pub(super) fn discard_after_unwanted(&mut self, listed: &[String]) {
        let later = listed.iter().skip_while(|name| !self.unwanted.contains(name));
        self.discard(later.filter(|name| !self.contains(name)).cloned().collect());
    }

    /// An operator or another member may have added a server, even one that was to be stopped.
    pub(super) fn forget_members(&mut self, members: &[String]) {
        self.held.retain(|name| !members.contains(name));
        self.unwanted.retain(|name| !members.contains(name));
    }

    /// Ends the attempts to stop servers, and returns these servers.
    pub(super) fn take_unwanted(&mut self) -> Vec<String> {
        take(&mut self.unwanted)
    }

    /// Servers that nobody has needed for a while go back to the provider.
    pub(super) fn give_back(&mut self, are_unneeded: bool, now_ms: u64) {
        if !are_unneeded || self.held.is_empty() {
            self.unneeded_ms = None;
        } else if now_ms >= *self.unneeded_ms.get_or_insert(now_ms) + SCALE_KEEP_MS {
            let held = take(&mut self.held);
            self.discard(held);
        }
    }
}
