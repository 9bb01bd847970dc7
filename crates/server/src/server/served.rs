//! What the HTTP listener gets from a server.

use super::ServerHandle;
use crate::{
    http::{self, Check, Family, Keys, Later, Served},
    settings::Settings,
    shared::Held,
};
use clockwise_core::{
    ids::MemberNumber,
    layout::Layout,
    request::{Level, Outcome, Request},
};
use std::{
    os::fd::RawFd,
    sync::{Arc, OnceLock},
};

/// The listener opens before the server has read its data: until then the server is alive, but not ready.
impl Served for OnceLock<ServerHandle> {
    fn check(&self, check: Check) -> Result<(), String> {
        match self.get() {
            Some(server) => server.check(check),
            None if check == Check::Live => Ok(()),
            None => Err(RECOVERING.to_owned()),
        }
    }

    fn disk_full(&self) -> bool {
        self.get().is_some_and(ServerHandle::disk_full)
    }

    fn families(&self) -> Vec<Family> {
        self.get().map(Served::families).unwrap_or_default()
    }

    fn count_slow_client(&self) {
        if let Some(server) = self.get() {
            Served::count_slow_client(server);
        }
    }

    fn keys(&self) -> Result<&dyn Keys, String> {
        Ok(self.get().ok_or(RECOVERING)?)
    }
}

const RECOVERING: &str = "this server is reading its data";

impl Served for ServerHandle {
    fn check(&self, check: Check) -> Result<(), String> {
        match check {
            Check::Live => self.live(),
            Check::Ready => self.ready(),
            Check::Quorum => self.quorum(),
            Check::WriteQuorum => self.write_quorum(),
            Check::SafeToStop => self.safe_to_stop(),
        }
    }

    fn disk_full(&self) -> bool {
        ServerHandle::disk_full(self)
    }

    fn families(&self) -> Vec<Family> {
        http::families(&self.status(), &self.change(), &self.scaling(), &self.settings().data_dir)
    }

    fn count_slow_client(&self) {
        self.count_slow_http_client();
    }

    fn keys(&self) -> Result<&dyn Keys, String> {
        Ok(self)
    }
}

impl Keys for ServerHandle {
    fn settings(&self) -> &Settings {
        ServerHandle::settings(self)
    }

    fn layout(&self) -> Option<Arc<Layout>> {
        ServerHandle::layout(self)
    }

    fn wall_ms(&self) -> u64 {
        ServerHandle::wall_ms(self)
    }

    fn lacks_level(&self, level: Level) -> Option<MemberNumber> {
        ServerHandle::lacks_level(self, level)
    }

    fn count_client(&self, socket: RawFd) -> Option<Held> {
        Some(Box::new(ServerHandle::count_client(self, socket)?))
    }

    fn hold(&self, bytes: usize) -> Later<'_, Held> {
        Box::pin(async move { Box::new(ServerHandle::hold(self, bytes).await) as Held })
    }

    fn request(&self, request: Request, deadline_ms: Option<u64>, held: Option<Held>) -> Later<'_, Outcome> {
        Box::pin(self.request_by(request, deadline_ms, held))
    }
}
