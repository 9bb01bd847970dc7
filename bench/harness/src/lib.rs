//! What the benchmarks share. Nothing here depends on the code of Clockwise, so it can drive any build, and Redis too.

pub mod client;
pub mod launcher;
pub mod machine;
pub mod output;
pub mod process;
pub mod replies;
pub mod stats;
pub mod svg;
pub mod time_plot;
