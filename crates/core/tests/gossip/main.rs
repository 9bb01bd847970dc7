//! Gossip in virtual time: how fast servers learn from each other, and when they consider a member down.

mod world;

mod contents;
mod detection;
mod input;
mod partitions;
mod size;
mod witness;
