//! Encoding and decoding of everything that Clockwise sends and receives, as functions over bytes.
//!
//! Nothing here owns a socket, a clock or a thread. No function panics on its input or allocates memory for a length
//! prefix alone. The result does not depend on how the network split the input.
//!
//! | module | contents |
//! |---|---|
//! | [`resp`] | the Redis protocol, versions 2 and 3, for servers and clients |
//! | [`peer`] | messages and handshake between servers |
//! | [`context`] | the text form of a context token |
//! | [`glob`] | patterns as in `CONFIG GET max*` |
//! | [`namespace`] | the names of namespaces |
//! | [`decimal`] | integers as text |
//! | [`text`] | which bytes are text |
//! | [`error`] | errors, by what the caller must do |
//! | [`limits`] | all limits, with the relations between them |
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;
#[cfg(test)]
extern crate std;

pub mod context;
pub mod decimal;
pub mod error;
pub mod glob;
pub mod limits;
pub mod namespace;
pub mod peer;
pub mod resp;
pub mod text;
