//! Closes connections when the server is full, cut off or unfit.

use super::table::Clients;
use crate::{
    driver::Driver,
    limits::UNAUTHENTICATED_KEEP_MS,
    redis::{
        connection::{Connection, TOO_MANY},
        requests::blocking,
    },
    state::queues::Port,
    system::clock::wall_ms,
};
use clockwise_core::records::key::Namespace;
use std::{
    collections::BTreeSet,
    sync::{Arc, atomic::Ordering::Relaxed},
};

/// How long a spare connection stays open while it waits for no reply.
const KEEP_MS: u64 = 5_000;

impl Clients {
    /// Sends clients to other servers. Subscribers of the Sentinel port would miss a switch, and are closed once.
    pub(crate) fn on_cut_off(&mut self, driver: &mut Driver, is_new: bool) {
        // Only a server that closes connections when it is cut off gets this input.
        let closed = driver.shared.sentinel.cut_off.get();
        let leaves = |client: &Connection| {
            !client.lifecycle.is_disconnected()
                && (client.must_leave(&closed)
                    || is_new && client.port == Port::Sentinel && client.is_subscribed())
        };
        self.with_each(driver, leaves, |handler| handler.close_cut_off());
    }

    /// Sends the clients of these keyspaces to other servers. Commands that have begun still get their replies.
    pub(crate) fn on_unfit(&mut self, driver: &mut Driver, keyspaces: Arc<BTreeSet<Option<Namespace>>>) {
        let leaves = |client: &Connection| !client.lifecycle.is_closing() && client.must_leave(&keyspaces);
        self.with_each(driver, leaves, |handler| {
            handler.driver.metrics.cut_off_clients.one();
            blocking::send_away(handler);
        });
        driver.flush.schedule();
    }

    /// Called once a second. If clients were refused since the last call, ends the connections of this shard that have
    /// not authenticated for a while.
    pub(super) fn evict_unauthenticated(&mut self, driver: &mut Driver) {
        let refused = driver.shared.metrics.refused_clients.load(Relaxed);
        if std::mem::replace(&mut self.refusals_seen, refused) == refused {
            return;
        }
        let now_ms = crate::system::clock::wall_ms();
        let is_stale = |client: &Connection| {
            !client.session.login.is_authenticated() && client.connected_ms + UNAUTHENTICATED_KEEP_MS < now_ms
        };
        let text = "NOAUTH the server is full, and this connection did not say the password";
        self.with_each(driver, is_stale, |handler| handler.close_with_error(text));
    }

    /// Closes the newest connections of this shard if the server needs their file descriptors.
    pub(super) fn shed_connections(&mut self, driver: &mut Driver) {
        let lacking = driver.shared.files.lacking().div_ceil(u64::from(driver.shared.shards));
        if lacking == 0 {
            return;
        }
        let mut newest: Vec<_> = self.iter().map(|(connection, client)| (client.id, connection)).collect();
        newest.sort_unstable_by(|(a, _), (b, _)| b.cmp(a));
        for (_, connection) in newest.into_iter().take(usize::try_from(lacking).unwrap_or(usize::MAX)) {
            driver.shared.metrics.refused_clients.fetch_add(1, Relaxed);
            self.with(driver, connection, |handler| handler.close_with_error(TOO_MANY));
        }
    }

    /// Called once a second: ends the spare connections of this shard whose time is up.
    pub(super) fn expire_spares(&mut self, driver: &mut Driver) {
        if !driver.shared.clients.has_spares() {
            return;
        }
        let is_spare = |client: &Connection| client.is_spare;
        self.with_each(driver, is_spare, |handler| {
            let shared = &handler.driver.shared;
            if shared.clients.promote(shared.run_time.client_limit()) {
                handler.client.is_spare = false;
            } else if handler.client.connected_ms + KEEP_MS < wall_ms() && handler.client.barrier.is_none() {
                handler.driver.shared.metrics.refused_clients.fetch_add(1, Relaxed);
                handler.close_with_error(TOO_MANY);
            }
        });
    }
}
