//! What operators and clients learn about the cluster and its keys, in the same form through Redis and HTTP.

pub(crate) mod cluster;
pub(crate) mod collection_view;
pub(crate) mod keys;
pub(crate) mod status;
pub(crate) mod version_view;
