//! The commands on streams; see `docs/internals/streams.md`. `stream_form` has the stored form.
//!
//! Many errors depend on the key, so a command ends its [trial](crate::Draft::is_trial) as soon as Redis would look at the key.

mod arguments;
pub(crate) mod claims;
mod group;
pub(crate) mod group_admin;
pub(crate) mod info;
mod open;
pub(crate) mod pending;
pub(crate) mod reads;
mod replies;
pub(crate) mod writes;

#[cfg(test)]
pub(crate) mod tests;
