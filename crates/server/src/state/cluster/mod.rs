//! What this server knows about the cluster, and about its own place in it.

pub(crate) mod addresses;
pub(crate) mod book;
pub(crate) mod encryption;
pub(crate) mod identity;
pub(crate) mod joining;
mod layouts;
pub(crate) mod link_claims;
pub(crate) mod map_fetches;
pub(crate) mod map_history;
mod membership;
pub(crate) mod policy;
pub(crate) mod resolve;
pub(crate) mod scaling;
pub(crate) mod sentinel;
pub(crate) mod stop_turn;
mod topology;
mod unfit;

pub(crate) use book::{
    CLUSTERS_DIFFER, DialTarget, RESTART_TOGETHER, Refusals, SECRETS_DIFFER, VERSIONS_DIFFER,
};
pub(crate) use identity::{Judged, StartState};
pub(crate) use layouts::Layouts;
pub(crate) use membership::MembershipView;
pub(crate) use resolve::resolve;
pub(crate) use topology::{MapUpdater, Topology};
pub(crate) use unfit::UnfitMembers;
