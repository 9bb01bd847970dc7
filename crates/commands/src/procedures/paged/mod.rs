//! Procedures for collections that are too large for one atomic change: whole reads, loads and searches.

mod load;
mod read;
mod search;
mod whole;

#[cfg(test)]
mod tests;

pub(crate) use load::StoreWhole;
pub(crate) use read::ReadWhole;
pub(crate) use search::LongSearch;
pub use whole::{ReadProgress, WholeRead};
