//! Starts and stops the threads of a server, and gives the rest of the process a handle on them.
//!
//! | thread | owns |
//! |---|---|
//! | `shard-N` | cells, client connections, links (`shard`) |
//! | `log` | the commit log (`disk`) |
//! | `read-N`, `compaction` | nothing; they run jobs (`disk`) |
//! | `control` | the data folder's records (`control`) |
//! | `supervisor` | the order in which all of them end (`start`) |

pub mod autoscale;
mod handle;
mod http_memory;
mod reload;
mod scaling_view;
mod served;
pub mod service_manager;
mod start;

pub use crate::{access::budgets::check_files, shard::Listeners, state::queues::Exit};
pub use handle::ServerHandle;
pub use start::{Server, StartError};
