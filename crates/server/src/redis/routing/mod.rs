//! What a server knows about the routing maps of its cluster clients.
//!
//! Any server accepts any key, so a client with an old map is served, and nothing makes it fetch a new one. A server that has
//! joined or come back (a *newcomer*) would then get no requests, and commands that clients send to every server would miss
//! its keys. Clients fetch the map on one connection and send commands on others, so their map must be inferred:
//!
//! | module | |
//! |---|---|
//! | `state::cluster::map_history` | the maps that this server has had, and since when each master is named |
//! | `state::cluster::map_fetches` | which map each library on each host has fetched here |
//! | [`evidence`] | which of these maps the keys of a connection fit |
//! | [`client_map`] | the oldest map that the client of a connection may have |
//! | [`moved`] | `MOVED`, so that the client fetches the map |
//! | [`part`] | the slots of `SCAN`, `KEYS`, `DBSIZE`, `RANDOMKEY` and `FLUSHALL` |
//! | [`scan`] | the slots of a scan whose map may have changed since it began |

mod client_map;
mod evidence;
mod moved;
mod part;
mod scan;

pub(super) use client_map::{ClientMap, RoutedClient};
pub(super) use part::KeylessCommand;
pub(super) use scan::slots_of;
