//! Starts and stops the threads of a server, and gives the rest of the process a handle on them.
//!
//! | thread | owns |
//! |---|---|
//! | `shard-N` | cells, client connections, links (`shard`) |
//! | `log` | the commit log (`disk`) |
//! | `read-N`, `compaction` | nothing; they run jobs (`disk`) |
//! | `control` | the data folder's records (`control`) |
//! | `supervisor` | the order in which all of them end (`start`) |

mod handle;
mod http_memory;
mod reload;
mod served;
mod start;

pub use crate::{
    shard::Listeners,
    shared::{Exit, InstallError, check_files},
};
pub use handle::ServerHandle;
pub use start::{Server, StartError};
