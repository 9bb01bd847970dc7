//! Keeps clients away from a restarted server while DNS may still give them its old address (rule R116).

use crate::{settings::Settings, state::Shared};
use std::{
    io,
    net::{ToSocketAddrs, UdpSocket},
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

const POLL: Duration = Duration::from_millis(200);
/// The advertised name may never lead to an address of this machine, as behind NAT.
const GIVE_UP_AFTER: Duration = Duration::from_secs(600);

/// The wait of a process until its name leads to it.
#[derive(Debug)]
struct NameWait {
    address: String,
    cache: Duration,
}

impl NameWait {
    /// `None`: nothing is to be waited for. Clients have never looked up the name of a server without a cluster.
    fn of(settings: &Settings, is_member: bool) -> Option<NameWait> {
        let (address, cache) =
            (settings.advertise.cluster.clone(), Duration::from_millis(settings.dns_cache_ms));
        let is_name = address.parse::<std::net::SocketAddr>().is_err();
        (is_member && is_name && !cache.is_zero()).then_some(NameWait { address, cache })
    }

    /// The time covers the caches of clients. The lookup covers name servers that cache for longer, or are updated late.
    fn run(&self, is_stopping: impl Fn() -> bool) {
        let began = Instant::now();
        while !is_stopping() && (began.elapsed() < self.cache || !self.leads_here(began.elapsed())) {
            if began.elapsed() > self.cache + GIVE_UP_AFTER {
                let name = &self.address;
                return tracing::warn!(
                    "{name} does not lead to an address of this machine: see --dns-cache-ms"
                );
            }
            thread::sleep(POLL);
        }
    }

    /// A pod has its own name in `/etc/hosts`. A final dot takes the lookup past that file. DNS may not know the name in this
    /// form at all, so the usual lookup counts after twice the time of the caches.
    fn leads_here(&self, waited: Duration) -> bool {
        let (host, port) = self.address.rsplit_once(':').expect("an address has a port");
        let host = host.trim_end_matches('.');
        let found = match host.contains('.').then(|| format!("{host}.:{port}").to_socket_addrs()) {
            Some(Err(_)) if waited < 2 * self.cache => return false,
            Some(Ok(found)) => Ok(found),
            _ => self.address.to_socket_addrs(),
        };
        found.is_ok_and(|mut all| all.any(|address| UdpSocket::bind((address.ip(), 0)).is_ok()))
    }
}

/// Has the server count as behind until its name leads to it.
pub(crate) fn hold_clients_back(shared: &Arc<Shared>) -> io::Result<()> {
    let Some(wait) = NameWait::of(&shared.settings, shared.record().is_some()) else { return Ok(()) };
    shared.health.set_awaits_dns(true);
    let shared = Arc::clone(shared);
    let run = move || {
        wait.run(|| shared.lifecycle.stopping());
        shared.health.set_awaits_dns(false);
    };
    thread::Builder::new().name("dns".to_owned()).spawn(run).map(drop)
}
