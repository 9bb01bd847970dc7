//! Links between servers.
//!
//! A link is one TCP connection between a shard of this server and a shard of another one. It is used in both
//! directions, and the server with the lower node id dials it ([`dial`]). Before the first frame both sides prove that
//! they know the cluster's secret ([`handshake`]). Messages are collected in the link's output and written by the
//! shard's flush. A link that is down or full refuses messages immediately; nothing here retries them. Large frames wait
//! separately and enter the output one by one, the longest in fragments, so that a small message waits behind at most one. Published messages
//! wait separately too, and come last.
//!
//! **Encryption.** A link is inside TLS unless both servers are on loopback or one is too old ([`channel`]). It outlasts a
//! change of the secret ([`rotation`]).
//!
//! **Which links exist** ([`pairs`]). Two servers have a link for each pair of their shards that share a cell: at most
//! 16, and one per shard if both have the same number. In a large cluster these may be too many. If such links to every
//! peer would exceed [`LINKS`](crate::limits::LINKS) = 64, a second form is used if it needs fewer links: each shard of
//! the server with more shards has one link to the other *server*, from shard `i` to shard `i` modulo the other's
//! number of shards. Both ends compute the same result from the numbers of shards in the two hellos and the number of
//! members in the layout. The form is chosen for each pair of servers, so a server that comes back with another number
//! of shards only changes its own links.
//!
//! 64 is the point where the form changes, not a hard limit: a shard always has its own link to each peer, so that a
//! message crosses between shards at most once, on the receiving server.
//!
//! **A message for another shard** than the one that received it crosses to that shard in a batch through its mailbox
//! ([`receive`] and [`Crossing`](crate::state::queues::Crossing)), in both forms. The message names its slot, and the answer finds the shard that
//! asked in the same way. When a link that carries such messages is lost, all shards are informed, because answers for
//! any of them may be lost too.
//!
//! **When the form changes** while links are connected, because a new layout has more or fewer members, links that are
//! no longer needed take no new messages and close some seconds later, so that messages under way arrive. For a moment
//! the two ends may have different layouts. Then they share the links of the second form, which always exist in the
//! first form too, and a message without its own link takes one of these.
//!
//! **Data centres on one machine.** With `--delay-ms`, links to other data centres are read with a delay ([`mod@delay`]).
//!
//! There are deliberately no separate links for bulk transfers.

mod accept;
mod channel;
mod delay;
mod dial;
mod handshake;
mod join;
mod large_frames;
mod link;
mod links;
mod pairs;
mod receive;
mod refusal;
mod rotation;
mod signing;
mod socket;
mod trust;

pub(crate) use accept::accept;
pub(crate) use dial::follow;
pub(crate) use join::wait_to_be_added;
pub(crate) use link::Unsent;
pub(crate) use links::{Links, LinksRef};
pub(crate) use receive::take_over;
pub(crate) use rotation::check_links;
