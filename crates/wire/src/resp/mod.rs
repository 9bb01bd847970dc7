//! The Redis serialization protocol, versions 2 and 3.
//!
//! [`RequestParser`] and [`ReplyWriter`] are for servers, [`encode_command`] and [`ReplyParser`] for clients. Parsers
//! remember where they stopped, so that no byte is scanned twice if a command arrives in many pieces. Streamed strings
//! and aggregates of RESP3 (`$?`, `*?`) are deliberately not supported, because Redis never sends them.

mod args;
mod dropped;
mod header;
mod inline;
mod peek;
mod reply;
mod reply_parser;
mod request;
mod writer;

#[cfg(test)]
mod tests;

pub use args::Args;
pub use peek::{peek_expire, peek_keys};
pub use reply::Reply;
pub use reply_parser::ReplyParser;
pub use request::RequestParser;
pub use writer::{Protocol, ReplyWriter, encode_command};
