//! Automatic scaling: what is decided for single situations, and how a modelled cluster follows its load.

mod acting;
mod curves;
mod decisions;
mod disks;
mod late;
mod leaving;
mod load;
mod model;
mod namespaces;
mod stateful_set;
mod world;
