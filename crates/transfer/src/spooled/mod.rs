//! Collections and inputs that are too large for memory. They wait in temporary files.
//!
//! | file | owns |
//! |---|---|
//! | `file` | blocks of bytes in a temporary file |
//! | `collection` | a collection in such blocks |
//! | `input` | a pipe's bytes in such blocks |
//! | `sort` | an external merge sort of a collection's items |

mod collection;
mod file;
mod input;
mod sort;

pub use collection::SpooledCollection;
pub(crate) use collection::{ItemSpooler, regroup};
pub(crate) use file::{Spool, lack_of_space};
pub use input::SpooledInput;
pub(crate) use sort::{duplicate, sorted, sorted_with_repeats, sorted_without_repeats};
