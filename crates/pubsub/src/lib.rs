//! Multicast of a keyspace's messages, without I/O (rules R47 and R98 to R100 in `docs/internals/message-order.md`).
//!
//! Each server has a [`Bus`] for the keyspace. In a namespace, one of them is the *sequencer*: all messages pass it, and it sends them on in one order.
//! In the sharded keyspace, each server is the sequencer of its own messages.
//!
//! | module | owns |
//! |---|---|
//! | [`limits`], `view` | the limits; the inputs and outputs of a bus |
//! | `batch` | messages with their ids, and the detection of duplicates |
//! | `interest` | the subscriptions of a server |
//! | `frame` | what servers send each other |
//! | `session` | a reliable, ordered stream to one peer |
//! | `peers` | the sessions, and what is known about their peers |
//! | `publisher` | this server's messages, until a sequencer has them |
//! | `subscriber` | this server's subscriptions, and the messages and gaps for them |
//! | `election` | which server is the sequencer |
//! | `sequencer` | the messages that this server puts in order |
//! | `bus` | passes each input to these parts |
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod batch;
mod bus;
mod election;
mod frame;
mod interest;
pub mod limits;
mod peers;
mod publisher;
mod sequencer;
mod session;
mod subscriber;
mod view;

pub use batch::messages;
pub use bus::Bus;
pub use interest::{PREFIX_BYTES, prefix_length};
pub use view::{Bug, Effect, View};
