//! Gossip in virtual time: how fast servers learn from each other, and when they consider a member down.

mod world;

mod detection;
mod input;
mod older;
mod partitions;
mod size;
mod witness;
