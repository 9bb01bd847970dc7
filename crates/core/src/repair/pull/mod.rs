//! The one way in which an owner gets the records of another. Anti-entropy, resyncs, GC rounds, layout changes and rebuilds only choose
//! the [filter](crate::protocol::message::Filter). Every transfer is [audited](crate::local::audit), and its pace follows the
//! [link](crate::local::replica::Questions).
//!
//! | file | owns |
//! |---|---|
//! | `fetch` | the asking side: compares a slot, pulls pages, and joins their records |
//! | `descent` | finding the ranges in which large slots differ |
//! | `serve` | the answering side: who is answered when |
//! | `page` | filling one page under its audit |
//! | `read_ahead` | reading a page before it is requested |
//! | `undecided` | when open proposals keep a slot from being sent |

mod descent;
mod fetch;
mod page;
mod read_ahead;
mod serve;
mod undecided;

pub(crate) use fetch::{Fetch, FetchResult, Fetches, Progress};
pub(crate) use serve::{Asked, PullServer};
