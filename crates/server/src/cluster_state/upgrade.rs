//! Runs the [upgrade](clockwise_core::membership::upgrade) of this server, and tells all threads what it allows.

use super::membership::MembershipView;
use crate::{sync::Mutex, threads::Control, threads::ControlQueue};
use clockwise_core::{
    bug::Bug,
    membership::upgrade::{FormatVersion, Upgrade},
    protocol::message::ProtocolLevel,
};
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering::Relaxed};

/// The state of the upgrade, as all threads see it.
#[derive(Debug)]
pub(crate) struct UpgradeBoard {
    state: Mutex<Upgrade>,
    /// The highest format that the control thread was asked for.
    requested: AtomicU8,
    /// A copy from `state`, so that commands take no lock.
    allows_hidden_keys: AtomicBool,
}

impl Default for UpgradeBoard {
    fn default() -> UpgradeBoard {
        let state = Mutex::new(Upgrade::new(FormatVersion::V1, Bug::None));
        UpgradeBoard { state, requested: AtomicU8::new(0), allows_hidden_keys: AtomicBool::new(false) }
    }
}

impl UpgradeBoard {
    /// Sets the format that the folder has at the start.
    pub(crate) fn start(&self, format: FormatVersion) {
        self.update(|state| *state = Upgrade::new(format, Bug::None));
    }

    /// Notes that a format is durable.
    pub(crate) fn note_raised(&self, format: FormatVersion) {
        self.update(|state| state.note_raised(format));
    }

    /// The number of the folder's format.
    pub(crate) fn format(&self) -> u8 {
        self.state.lock().format() as u8
    }

    /// The level that this server announces.
    pub(crate) fn own_level(&self) -> ProtocolLevel {
        self.state.lock().own_level()
    }

    fn update<T>(&self, change: impl FnOnce(&mut Upgrade) -> T) -> T {
        let mut state = self.state.lock();
        let result = change(&mut state);
        self.allows_hidden_keys.store(state.allows_hidden_keys(), Relaxed);
        result
    }

    /// Takes the next step of the upgrade if the levels of the members allow it, and gives the view the effective level.
    pub(crate) fn follow(&self, view: &mut MembershipView, control: &ControlQueue) {
        if let Some(next) = self.update(|state| state.follow(view.heard()))
            && self.requested.load(Relaxed) < next as u8
            && control.send(Control::RaiseFormat(next))
        {
            self.requested.store(next as u8, Relaxed);
        }
        view.set_protocol(self.state.lock().effective(view.heard()));
    }

    /// Whether other databases than 0, and the policy, may be used.
    #[inline]
    pub(crate) fn allows_hidden_keys(&self) -> bool {
        self.allows_hidden_keys.load(Relaxed)
    }
}
